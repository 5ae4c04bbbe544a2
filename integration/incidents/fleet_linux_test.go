//go:build verify

package incidents

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

var (
	fleetSize    = flag.Int("fleet", 400, "the clients of a large fleet")
	holdersEvery = flag.Int("holders-every", 5, "one in so many clients of a fleet keeps a renewed hold")
	hasQueries   = flag.Bool("queries", false, "each client of a fleet also makes a query once a second")
)

// A fleet is many processes with TLS, each of which takes a lock of its own once a second. Some also keep a renewed hold, every
// tenth takes turns with others at a shared lock, and every second one has a connection for pub/sub.
// The processes of a control only take their own locks.
type fleet struct {
	calls []func(context.Context) error
	holds []*holdfast.Hold
}

// fleetResult is what a fleet has seen of a stall.
type fleetResult struct {
	longestWait time.Duration // of a call, with its release and its repetitions after errors
	opened      int           // connections to the primary
	lost        int           // holds
}

func (r fleetResult) String() string {
	return fmt.Sprintf("longest wait %v, %d connections opened, %d lost holds", r.longestWait.Round(10*time.Millisecond), r.opened, r.lost)
}

// A stall blocks while it keeps the primary from serving locks.
type stall func(t *testing.T, d *deployment, length time.Duration)

func freeze(t *testing.T, d *deployment, length time.Duration) {
	require.NoError(t, d.primary.Pause())
	time.Sleep(length)
	require.NoError(t, d.primary.Resume())
}

func pauseWrites(t *testing.T, d *deployment, length time.Duration) {
	require.NoError(t, d.primary.Admin().Do(t.Context(), "client", "pause", length.Milliseconds(), "write").Err())
	time.Sleep(length)
}

// A fleet that closes its connections in a stall keeps Redis busy with handshakes afterwards.
func TestLargeFleetIsServedWhenAStallEnds(t *testing.T) {
	for _, length := range []time.Duration{2 * time.Second, 4 * time.Second} {
		t.Run(length.String(), func(t *testing.T) {
			plain := length // if -run omits the control
			t.Run(string(patientControl), func(t *testing.T) {
				plain = runFleet(t, topology.Single, patientControl, *fleetSize, freeze, length).longestWait
			})
			// A client of New must suspect a dead link, and so opens some connections.
			for s, later := range map[setup]time.Duration{opened: time.Second, patient: 3 * time.Second} {
				t.Run(string(s), func(t *testing.T) {
					got := runFleet(t, topology.Single, s, *fleetSize, freeze, length)
					assert.Zero(t, got.lost)
					assert.LessOrEqual(t, got.longestWait, plain+later)
				})
			}
		})
	}
}

// These pauses outlast the read timeout, so connections are closed.
func TestLargeFleetIsServedAfterAWritePause(t *testing.T) {
	for _, length := range []time.Duration{8 * time.Second, 15 * time.Second} {
		t.Run(length.String(), func(t *testing.T) {
			got := runFleet(t, topology.Single, opened, *fleetSize, pauseWrites, length)
			assert.Zero(t, got.lost)
			assert.LessOrEqual(t, got.longestWait, length+muchLater)
		})
	}
}

// A CLUSTER FAILOVER that fails pauses writes for this long, and its retry may follow at once.
func TestSmallFleetIsServedWhenAClustersWritePauseEnds(t *testing.T) {
	const clients, length = 24, 5 * time.Second
	got := runFleet(t, topology.Cluster, opened, clients, pauseWrites, length)
	assert.Zero(t, got.lost)
	assert.LessOrEqual(t, got.longestWait, length+time.Second)
}

func runFleet(t *testing.T, kind topology.Kind, s setup, clients int, strike stall, length time.Duration) (result fleetResult) {
	const warmUp, recovery = 4 * time.Second, 10 * time.Second
	d := deploy(t, kind, withTLS, redistest.Hang)
	require.NoError(t, d.primary.Admin().ConfigSet(t.Context(), "appendonly", "no").Err()) // the disk would add stalls of its own
	f := d.connectFleet(t, s, clients)

	ctx, stop := context.WithCancel(t.Context())
	waits := make([]time.Duration, len(f.calls))
	var working sync.WaitGroup
	t.Cleanup(working.Wait) // if the test fails early
	for i, call := range f.calls {
		working.Go(func() { waits[i] = callEverySecond(ctx, call) })
	}
	time.Sleep(warmUp)
	admin := d.primary.Server().Client(t) // unlike Admin, it waits for a busy server
	before := connectionsReceived(t, admin)
	strike(t, d, length)
	time.Sleep(recovery)
	stop()
	working.Wait()

	for _, wait := range waits {
		result.longestWait = max(result.longestWait, wait)
	}
	for _, hold := range f.holds {
		if hold.Context().Err() != nil {
			result.lost++
		}
	}
	result.opened = connectionsReceived(t, admin) - before
	t.Log(result)
	return result
}

// connectFleet starts the clients over one period of renewals, so that any stall meets its share of those.
func (d *deployment) connectFleet(t *testing.T, s setup, clients int) *fleet {
	const period = 10 * time.Second
	f := &fleet{}
	var all []*holdfast.Client
	next := time.Tick(period / time.Duration(clients))
	for i := range clients {
		<-next
		name := fmt.Sprint(tag, i)
		if s == patientControl {
			rdb := d.goRedis(t)
			f.add(t, setAndDelete(rdb, name))
			if *hasQueries {
				f.add(t, func(ctx context.Context) error { return rdb.Exists(ctx, name).Err() })
			}
			continue
		}
		c := d.holdfast(t, s, holdfast.WithPubSubIdleTimeout(time.Hour))
		all = append(all, c)
		if i%*holdersEvery == 0 {
			hold, err := c.Lock(name + ":kept").Lock(context.WithoutCancel(t.Context()))
			require.NoError(t, err)
			f.holds = append(f.holds, hold)
		}
		f.add(t, holdFor(c.Lock(name), 0))
		if *hasQueries {
			f.add(t, func(ctx context.Context) error { return errOf(c.Lock(name).IsLocked(ctx)) })
		}
		if i%10 == 0 {
			shared := c.Lock(fmt.Sprint(tag, "shared", i/40))
			f.add(t, holdFor(shared, 20*time.Millisecond))
		}
		if i%2 == 0 && i > 0 { // a wait opens the connection for pub/sub
			require.ErrorIs(t, errOf(c.Lock(f.holds[0].Name()).TryLock(t.Context(), holdfast.Wait(10*time.Millisecond))), holdfast.ErrNotAcquired)
		}
	}
	t.Cleanup(func() { // one by one, a fleet that hasn't recovered would take minutes
		var closing errgroup.Group
		for _, c := range all {
			closing.Go(c.Close)
		}
		assert.NoError(t, closing.Wait())
	})
	return f
}

func (f *fleet) add(t *testing.T, call func(context.Context) error) {
	require.NoError(t, call(t.Context()))
	f.calls = append(f.calls, call)
}

func holdFor(l holdfast.Locker, work time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		return clienttest.DoConfirmed(ctx, l, func(context.Context) error {
			time.Sleep(work)
			return nil
		})
	}
}

func setAndDelete(rdb redis.UniversalClient, name string) func(context.Context) error {
	return func(ctx context.Context) error {
		return errors.Join(rdb.SetNX(ctx, name, 1, 30*time.Second).Err(), rdb.Del(ctx, name).Err())
	}
}

// callEverySecond repeats each call until it succeeds, and returns the longest time that took when ctx ends.
func callEverySecond(ctx context.Context, call func(context.Context) error) (longest time.Duration) {
	for pause := rand.N(time.Second); task.Sleep(pause, ctx.Done()); pause = time.Second {
		start := time.Now()
		for call(ctx) != nil && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		longest = max(longest, time.Since(start))
	}
	return longest
}

func connectionsReceived(t *testing.T, admin *redis.Client) int {
	info := admin.InfoMap(t.Context(), "stats")
	require.NoError(t, info.Err())
	n, err := strconv.Atoi(info.Item("Stats", "total_connections_received"))
	require.NoError(t, err)
	return n
}
