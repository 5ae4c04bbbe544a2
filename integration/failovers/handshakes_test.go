//go:build verify

package failovers

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
)

// When the sentinels announce a new primary, go-redis closes the connections that are in their handshake, and returns
// redis.ErrClosed for them.
func TestFailoversDuringHandshakesEndNoLoop(t *testing.T) {
	const clients, failovers, permits = 30, 4, 10
	ctx, top := t.Context(), topology.Run(t, topology.Sentinel, quiet)
	_, err := newParty(t, top.Client(), noTimeout).Semaphore("permits").TrySetPermits(ctx, permits)
	require.NoError(t, err)

	var relay redistest.HandshakeRelay
	f := newFleet(t, clients)
	for i := range clients {
		o := &redis.FailoverOptions{
			MasterName: top.Endpoint().MasterName, SentinelAddrs: top.Endpoint().Addrs, Dialer: relay.Dial, ContextTimeoutEnabled: true,
			ConnMaxLifetime: 500 * time.Millisecond, // so there are always handshakes
		}
		if i%2 == 0 {
			o.PipelinePoolSize = -1 // that pool hides one failed handshake
		}
		f.start(newParty(t, redis.NewFailoverClient(o), noTimeout, holdfast.WithLease(redistest.Never)).Client, i)
	}
	t.Cleanup(f.stop) // before the clients are closed
	f.requireProgress()

	for range failovers {
		old, err := top.Owner(ctx, "")
		require.NoError(t, err)
		closedBefore, release := relay.Closed(), relay.Hold(old.Addr())
		t.Cleanup(release)
		redistest.Eventually(t, func() bool { return relay.Held() >= clients }, "handshakes are held back")
		failOverWithPause(t, top, old, func() {
			redistest.Eventually(t, func() bool { return relay.Closed()-closedBefore >= clients/2 }, "go-redis closes them")
			release()
		})
		f.requireProgress()
	}

	f.stop()
	free, err := newParty(t, top.Client(), noTimeout).Semaphore("permits").Available(ctx)
	require.NoError(t, err)
	require.EqualValues(t, permits, free)
	t.Logf("go-redis has closed %d connections during their handshake", relay.Closed())
}

var replicationOffset = regexp.MustCompile(`master_repl_offset:\d+`)

// failOverWithPause replaces a primary without losing a write. It calls switched before the old primary becomes a replica.
func failOverWithPause(t *testing.T, top *topology.Topology, old *topology.Node, switched func()) {
	ctx := t.Context()
	offsetOf := func(n *topology.Node) string {
		return replicationOffset.FindString(n.Admin().Info(ctx, "replication").Val())
	}
	require.NoError(t, old.Admin().Do(ctx, "client", "pause", (10*time.Minute).Milliseconds(), "write").Err())
	for _, n := range top.Nodes() {
		redistest.Eventually(t, func() bool { return offsetOf(n) != "" && offsetOf(n) == offsetOf(old) }, "the replicas have caught up")
	}
	_, err := top.Failover(ctx, old)
	require.NoError(t, err)
	switched()
	require.NoError(t, old.Admin().Do(ctx, "replicaof", "127.0.0.1", portOf(t, top)).Err())
	require.NoError(t, old.Admin().Do(ctx, "client", "unpause").Err())
	require.NoError(t, top.Await(ctx))
}

// fleet runs every kind of loop on each of its clients, and counts their rounds.
type fleet struct {
	t      *testing.T
	ctx    context.Context // ends when the loops are to stop
	stop   func()          // ends ctx, and waits for the loops
	loops  sync.WaitGroup
	shards []string

	mu     sync.Mutex
	rounds map[string]int // by what must keep running

	hasEnded atomic.Bool // a loop has returned early
}

// roundTime is the length of a term, of a shard's run and of the pause between calls. Their ends keep every loop sending commands.
const roundTime = 100 * time.Millisecond

func newFleet(t *testing.T, shards int) *fleet {
	ctx, cancel := context.WithCancel(context.Background())
	f := &fleet{t: t, ctx: ctx, rounds: map[string]int{"a leader": 0, "the job": 0}}
	f.stop = func() {
		cancel()
		f.loops.Wait()
	}
	for i := range shards {
		f.shards = append(f.shards, fmt.Sprint("shard ", i))
		f.rounds[f.shards[i]] = 0
	}
	return f
}

// round counts a round, and blocks for roundTime.
func (f *fleet) round(ctx context.Context, what string) error {
	f.mu.Lock()
	f.rounds[what]++
	f.mu.Unlock()
	task.Sleep(roundTime, ctx.Done())
	return nil
}

// run starts a loop, which must not return before the fleet stops.
func (f *fleet) run(what string, loop func() error) {
	f.loops.Go(func() {
		if err := loop(); f.ctx.Err() == nil || errors.Is(err, holdfast.ErrClosed) {
			f.t.Errorf("%s has ended: %v", what, err)
			f.hasEnded.Store(true)
		}
	})
}

// repeat starts a loop of calls, none of which may fail. A stop doesn't cancel a call.
func (f *fleet) repeat(what string, call func(context.Context) error) {
	f.run(what, func() (err error) {
		for err == nil && f.ctx.Err() == nil {
			err = errors.Join(call(context.WithoutCancel(f.ctx)), f.round(f.ctx, what))
		}
		return err
	})
}

func (f *fleet) start(c *holdfast.Client, i int) {
	of := fmt.Sprint(" of client ", i)
	f.mu.Lock()
	for _, what := range []string{"the watch", "the locks", "the permits"} {
		f.rounds[what+of] = 0
	}
	f.mu.Unlock()
	f.run("the election"+of, func() error {
		return c.Election("leader").Run(f.ctx, func(ctx context.Context, _ relection.Term) error { return f.round(ctx, "a leader") })
	})
	f.run("the watch"+of, func() (last error) {
		for _, last = range c.Election("leader").Watch(f.ctx) {
			if last == nil {
				last = f.round(f.ctx, "the watch"+of)
			}
		}
		return last
	})
	f.run("the job"+of, func() error {
		return c.RunJob(f.ctx, "job", holdfast.Job{
			Next: func(after time.Time) time.Time { return after.Truncate(time.Second).Add(time.Second) },
			Func: func(ctx context.Context, _ time.Time) error { return f.round(ctx, "the job") },
		})
	})
	f.run("the member"+of, func() error {
		return c.Group("group").Serve(f.ctx, f.shards, func(ctx context.Context, s rgroup.Shard) error { return f.round(ctx, s.Name) })
	})
	f.repeat("the locks"+of, func(ctx context.Context) error { return c.Lock(fmt.Sprint("lock ", i%10)).Do(ctx, nothing) })
	f.repeat("the permits"+of, func(ctx context.Context) error {
		if err := c.Semaphore("permits").Acquire(ctx, 1); err != nil {
			return err
		}
		return c.Semaphore("permits").Release(ctx, 1)
	})
}

// requireProgress waits until a leader, the job, every shard, and each client's watch and calls have run again.
func (f *fleet) requireProgress() {
	f.t.Helper()
	f.mu.Lock()
	for what := range f.rounds {
		f.rounds[what] = 0
	}
	f.mu.Unlock()
	ctx, cancel := context.WithTimeout(f.ctx, redistest.Hang)
	defer cancel()
	require.NoError(f.t, redistest.Retry(ctx, func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		for what, rounds := range f.rounds {
			if rounds == 0 && !f.hasEnded.Load() {
				return fmt.Errorf("%s doesn't run", what)
			}
		}
		return nil
	}))
	require.False(f.t, f.hasEnded.Load(), "a loop has ended")
}
