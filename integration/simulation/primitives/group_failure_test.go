package primitives

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rgroup"
)

func TestServeRetriesOnlyTheFailingShard(t *testing.T) {
	t.Parallel()
	for cause, fail := range map[string]func() error{
		"bad record":     func() error { return errors.New("bad record") },
		"panic: bug":     func() error { panic("bug") },
		"runtime.Goexit": func() error { runtime.Goexit(); return nil },
	} {
		t.Run(cause, func(t *testing.T) {
			playSerially(t, func(s scene) {
				var running, starts, failures atomic.Int64
				var isFixed atomic.Bool
				var members sync.WaitGroup
				s.Cleanup(members.Wait)
				for range 3 {
					g := s.client("member").Group("g")
					members.Go(func() {
						assert.ErrorIs(s, g.Serve(s.Ctx, shardNames(0, 6), func(ctx context.Context, shard rgroup.Shard) error {
							if shard.Name == "s3" && !isFixed.Load() {
								failures.Add(1)
								return fail()
							}
							starts.Add(1)
							running.Add(1)
							defer running.Add(-1)
							<-ctx.Done()
							return nil
						}), context.Canceled)
					})
				}
				time.Sleep(orderly)
				starts.Store(0)
				time.Sleep(time.Minute)
				require.EqualValues(s, 5, running.Load())
				require.Zero(s, starts.Load())
				require.InDelta(s, 9, failures.Load(), 4)
				lines := s.logged("a shard failed, retrying")
				require.NotEmpty(s, lines)
				require.Contains(s, lines[0], "shard=s3")
				require.Contains(s, lines[0], cause)

				isFixed.Store(true)
				time.Sleep(30*time.Second + bubble.Moment)
				require.EqualValues(s, 6, running.Load())
			})
		})
	}
}

func TestServeOutlastsAShardWhoseKeyHoldsOtherData(t *testing.T) {
	play(t, func(s scene) {
		require.NoError(s, s.Servers[0].DB().Set("g:shard:s0", "other data"))
		f := s.fleet(30 * time.Second)
		m := f.join(shardNames(0, 3))
		f.requireBalanced(orderly, 2, m)
		require.NotEmpty(s, s.logged("a shard could not be acquired"))
		s.Servers[0].DB().Del("g:shard:s0")
		f.requireBalanced(5*time.Second, 3, m)
	})
}

func TestGoexitOfAShardEndsRun(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		ctx, cancel := context.WithTimeout(s.Ctx, time.Minute)
		defer cancel()
		err := c.Group("g").Run(ctx, []string{"a"}, func(context.Context, rgroup.Shard) error { runtime.Goexit(); return nil })
		require.ErrorContains(s, err, `shard "a" of group "g": runtime.Goexit`)
		require.Empty(s, c.Holds())
	})
}

func TestCrashLoopTakesNothingFromHealthyMembers(t *testing.T) {
	t.Parallel()
	for _, period := range []time.Duration{5 * time.Second, 25 * time.Second} {
		t.Run(fmt.Sprint(period), func(t *testing.T) {
			playSerially(t, func(s scene) {
				f, shards := s.fleet(30*time.Second), shardNames(0, 12)
				a, b, crashing := f.join(shards), f.join(shards), f.join(shards)
				f.requireBalanced(orderly, 12, a, b, crashing)
				healthy := 0
				for end := time.Now().Add(time.Minute); time.Now().Before(end); {
					s.Kill(crashing.Client)
					crashing = f.join(shards)
					for range period / time.Second {
						time.Sleep(time.Second)
						owners, _ := f.owners()
						healthy = 0
						for _, m := range owners {
							if m == a || m == b {
								healthy++
							}
						}
						require.GreaterOrEqual(s, healthy, 8)
					}
				}
				s.Logf("the healthy members run %d shards", healthy)
				f.requireBalanced(f.lease, 12, a, b, crashing)
			})
		})
	}
}

func TestNewMemberDoesNotWaitForADeadOneToRunFreeShards(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(30 * time.Second)
		a, dead := f.join(shardNames(0, 4)), f.join(shardNames(0, 4))
		f.requireBalanced(orderly, 4, a, dead)
		s.Kill(dead.Client)
		b := f.join(shardNames(0, 6))
		f.requireBalanced(orderly, 4, a, b) // b runs the two that only it lists

		a.stop()
		time.Sleep(orderly)
		members, err := b.Group("g").Members(s.Ctx)
		require.NoError(s, err)
		require.Len(s, members, 2)
		require.Len(s, members[0].Shards, 3, "b is admitted when no live member is left")
	})
}

func TestMemberThatStopsInAShortOutageLeavesItsGroup(t *testing.T) {
	play(t, func(s scene) {
		f := s.fleet(lease)
		stays, leaves := f.join(shardNames(0, 8)), f.join(shardNames(0, 8))
		f.requireBalanced(orderly, 8, stays, leaves)
		s.disconnect(leaves.Client)
		leaves.stop()
		time.Sleep(300 * time.Millisecond)
		s.Link(leaves.Client).Refuse(false)
		f.requireBalanced(commandTimeout, 8, stays)
	})
}
