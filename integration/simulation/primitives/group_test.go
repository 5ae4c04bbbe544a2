package primitives

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rgroup"
)

var groupSeeds = flag.Uint64("group-seeds", 3, "number of random histories of a group")

const (
	// orderly is how soon a group must be balanced after an orderly change.
	orderly = 2 * time.Second
	// stopTime is how long the function of a shard takes to return.
	stopTime = 50 * time.Millisecond
)

// groupFleet is the members of one group, and what they run.
type groupFleet struct {
	scene
	lease time.Duration
	runs  sync.WaitGroup

	mu      sync.Mutex
	running map[string]shardRun // the latest of each shard
	starts  int
}

// shardRun is one call of a member's function.
type shardRun struct {
	member   *groupMember
	ctx      context.Context
	token    int64
	returned bool
}

type groupMember struct {
	*holdfast.Client
	stop context.CancelFunc
}

func shardNames(from, to int) (names []string) {
	for i := from; i < to; i++ {
		names = append(names, fmt.Sprint("s", i))
	}
	return names
}

func (s scene) fleet(lease time.Duration) *groupFleet {
	f := &groupFleet{scene: s, lease: lease, running: make(map[string]shardRun)}
	s.Cleanup(f.runs.Wait) // after the test's context is canceled
	return f
}

func (f *groupFleet) join(shards []string) *groupMember {
	return f.joinAs(f.client("member", holdfast.WithLease(f.lease)), shards)
}

func (f *groupFleet) joinAs(c *holdfast.Client, shards []string) *groupMember {
	ctx, stop := context.WithCancel(f.Ctx)
	m := &groupMember{c, stop}
	f.runs.Go(func() {
		err := m.Group("g").Serve(ctx, shards, func(ctx context.Context, s rgroup.Shard) error {
			f.begin(s.Name, shardRun{member: m, ctx: ctx, token: s.Token()})
			<-ctx.Done()
			time.Sleep(stopTime)
			f.end(s.Name, s.Token())
			return ctx.Err()
		})
		assert.True(f, errors.Is(err, context.Canceled) || errors.Is(err, holdfast.ErrClosed), err)
	})
	return m
}

// begin checks that the previous run of a shard is over.
func (f *groupFleet) begin(shard string, run shardRun) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last, ok := f.running[shard]; ok {
		assert.Error(f, last.ctx.Err(), "%s has two live contexts", shard)
		assert.Greater(f, run.token, last.token)
		if cause := context.Cause(last.ctx); !errors.Is(cause, holdfast.ErrLost) && !errors.Is(cause, holdfast.ErrClosed) {
			assert.True(f, last.returned, "%s has moved before its function returned", shard)
		}
	}
	f.running[shard] = run
	f.starts++
}

func (f *groupFleet) end(shard string, token int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if run := f.running[shard]; run.token == token {
		run.returned = true
		f.running[shard] = run
	}
}

// owners returns who runs each shard, and how many runs have begun since the last call.
func (f *groupFleet) owners() (owners map[string]*groupMember, starts int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	owners = make(map[string]*groupMember)
	for shard, run := range f.running {
		if run.ctx.Err() == nil {
			owners[shard] = run.member
		}
	}
	starts, f.starts = f.starts, 0
	return owners, starts
}

// requireBalanced waits for d, and requires that the members run n shards in equal shares. It returns the number of starts.
func (f *groupFleet) requireBalanced(d time.Duration, n int, members ...*groupMember) int {
	f.Helper()
	time.Sleep(d)
	owners, starts := f.owners()
	require.Len(f, owners, n)
	counts := make([]int, len(members))
	for _, owner := range owners {
		require.Contains(f, members, owner)
		counts[slices.Index(members, owner)]++
	}
	require.LessOrEqual(f, slices.Max(counts)-slices.Min(counts), 1, counts)
	return starts
}

// Also covers two faults of hand-made versions: the first process keeps nearly everything, and rounding leaves a shard
// without an owner.
func TestEachJoinMovesOnlyTheNewcomersShare(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(30 * time.Second)
		var members []*groupMember
		for n := 1; n <= 8; n++ {
			members = append(members, f.join(shardNames(0, 64)))
			require.Equal(s, 64/n, f.requireBalanced(orderly/4, 64, members...))
		}
		require.Zero(s, f.requireBalanced(time.Minute, 64, members...), "a process takes back what it gave up")
		for len(members) > 1 {
			owners, _ := f.owners()
			members[0].stop()
			own := len(slices.DeleteFunc(slices.Collect(maps.Values(owners)), func(m *groupMember) bool { return m != members[0] }))
			members = members[1:]
			require.Equal(s, own, f.requireBalanced(orderly/4, 64, members...))
		}
	})
}

func TestRandomChangesOfAGroup(t *testing.T) {
	t.Parallel()
	for seed := range sized(*groupSeeds, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			playSerially(t, func(s scene) { s.fleet(6 * time.Second).changeAtRandom(rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func (f *groupFleet) changeAtRandom(r *rand.Rand) {
	var members []*groupMember
	for range 14 {
		time.Sleep(time.Duration(r.Int64N(int64(f.lease / 3))))
		change := r.IntN(7)
		if len(members) < 2 || change < 3 && len(members) < 8 {
			for range min(1+r.IntN(2), 8-len(members)) {
				members = append(members, f.join(shardNames(0, 64)))
			}
			f.requireBalanced(orderly, 64, members...)
			continue
		}
		r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		switch m, others := members[0], members[1:]; change {
		case 4:
			f.Kill(m.Client)
			members = others
			f.requireBalanced(f.lease+bubble.Moment, 64, members...)
		case 5, 6: // a pause of up to one and a half leases, after which its old commands arrive
			f.Link(m.Client).Silence()
			if pause := time.Duration(r.Int64N(int64(f.lease * 3 / 2))); pause > f.lease+bubble.Moment {
				f.requireBalanced(pause, 64, others...)
			} else {
				time.Sleep(pause)
			}
			f.Link(m.Client).Speak(0)
			f.requireBalanced(f.lease, 64, members...)
		default:
			m.stop()
			members = others
			f.requireBalanced(orderly, 64, members...)
		}
	}
}

func TestMembersDisagreeOnTheShardsDuringADeploy(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(30 * time.Second)
		before, after := shardNames(0, 12), shardNames(3, 18)
		a, b, c := f.join(before), f.join(before), f.join(after)
		f.requireBalanced(orderly, 18, a, b, c)
		owners, _ := f.owners()
		for _, shard := range shardNames(12, 18) {
			require.Same(s, c, owners[shard])
		}

		require.NoError(s, a.Group("g").SetShards(after))
		f.requireBalanced(orderly, 18, a, b, c)
		require.NoError(s, b.Group("g").SetShards(after))
		f.requireBalanced(orderly, 15, a, b, c)
	})
}

func TestGroupRecoversFromAnOutageAndALossOfData(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(6 * time.Second)
		members := []*groupMember{f.join(shardNames(0, 8)), f.join(shardNames(0, 8))}
		f.requireBalanced(orderly, 8, members...)
		for _, m := range members {
			s.Link(m.Client).Refuse(true)
			s.Link(m.Client).Cut(false)
		}
		require.Zero(s, f.requireBalanced(f.lease/2, 8, members...), "the shards keep running")
		f.requireBalanced(f.lease, 0, members...)
		for _, m := range members {
			s.Link(m.Client).Refuse(false)
		}
		f.requireBalanced(f.lease, 8, members...)

		require.True(s, s.Servers[0].DB().Del("g:holdfast:{g}:group"))
		f.requireBalanced(f.lease, 8, members...)
	})
}

func TestWatchSeesMembersComeAndGo(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(6 * time.Second)
		var first *groupMember
		steps := []struct {
			shares []int
			then   func()
		}{
			{nil, func() { first = f.join(shardNames(0, 4)) }},
			{[]int{4}, func() { f.join(shardNames(0, 4)) }},
			{[]int{2, 2}, func() { s.Kill(first.Client) }},
			{[]int{4}, func() {}},
		}
		for members, err := range s.client("watcher").Group("g").Watch(s.Ctx) {
			require.NoError(s, err)
			var shares []int
			for _, m := range members {
				shares = append(shares, len(m.Shards))
			}
			if slices.Equal(shares, steps[0].shares) {
				steps[0].then()
				if steps = steps[1:]; len(steps) == 0 {
					break
				}
			}
		}
	})
}

func TestErrorOfALostShardDoesNotEndRun(t *testing.T) {
	play(t, func(s scene) {
		g, calls := s.client("c").Group("g"), 0
		ctx, cancel := context.WithTimeout(s.Ctx, time.Minute)
		defer cancel()
		err := g.Run(ctx, []string{"a"}, func(ctx context.Context, _ rgroup.Shard) error {
			if calls++; calls == 1 {
				s.Servers[0].DB().Del("g:shard:a")
				return errors.New("the write was rejected")
			}
			assert.NoError(s, g.SetShards(nil))
			<-ctx.Done()
			return nil
		})
		require.ErrorIs(s, err, context.DeadlineExceeded)
	})
}

func TestShardIsDroppedWhileRedisIsDown(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(30 * time.Second)
		m := f.join(shardNames(0, 4))
		f.requireBalanced(orderly, 4, m)
		s.Link(m.Client).Refuse(true)
		s.Link(m.Client).Cut(false)
		require.NoError(s, m.Group("g").SetShards(shardNames(0, 1)))
		f.requireBalanced(orderly, 1, m)
	})
}
