package load

import (
	"context"
	"errors"
	"flag"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlimiter"
)

var largeFleets = flag.Bool("large-fleets", false, "run every fleet test at every size, up to 500 clients")

const (
	fleetTrip  = time.Millisecond                  // the round trip of a fleet's clients
	fleetGrace = 50*time.Millisecond + 2*fleetTrip // how long an offer waits for such a client
)

// family tells the primitives apart by what limits their grants.
type family int

const (
	lockFamily      family = iota // one holder
	semaphoreFamily               // a number of holders
	limiterFamily                 // a number of grants in an interval
)

// queued is a primitive whose waiting clients queue in Redis.
type queued struct {
	name   string
	family family
	target func(process, scenario) load.Target
	// block keeps requests from being granted until unblock is called. A limiter has none.
	block func(ctx context.Context, admin process, permits int64) (unblock func() error, err error)
}

var queuedKinds = []queued{
	{"plain", lockFamily, doing(plainLock), blockLock(plainLock)},
	{"fenced", lockFamily, doing(fencedLock), blockLock(fencedLock)},
	{"write", lockFamily, doing(writeLock), blockLock(writeLock)},
	{"semaphore", semaphoreFamily, semaphoreTarget, blockSemaphore},
	{"expirable", semaphoreFamily, expirableTarget, blockExpirable},
	{"limiter", limiterFamily, limiterTarget, nil},
}

func queuedOf(families ...family) []queued {
	return slices.DeleteFunc(slices.Clone(queuedKinds), func(k queued) bool { return !slices.Contains(families, k.family) })
}

// isTypical reports whether k stands for the others in tests that take long.
func (k queued) isTypical() bool { return k.name == "plain" || k.name == "expirable" }

// costly returns the kinds for a test that takes long.
func costly(kinds []queued) []queued {
	return slices.DeleteFunc(slices.Clone(kinds), func(k queued) bool { return !*largeFleets && !k.isTypical() })
}

func blockLock(lock func(process) locker) func(context.Context, process, int64) (func() error, error) {
	return func(ctx context.Context, admin process, _ int64) (func() error, error) {
		return holding(lock)(ctx, admin, scenario{})
	}
}

func blockSemaphore(ctx context.Context, admin process, permits int64) (func() error, error) {
	sem := admin[0].Semaphore("load")
	return func() error { return sem.AddPermits(ctx, permits) }, sem.AddPermits(ctx, -permits)
}

func blockExpirable(ctx context.Context, admin process, permits int64) (func() error, error) {
	sem := admin[0].ExpirableSemaphore("load")
	return func() error { return sem.SetPermits(ctx, permits) }, sem.SetPermits(ctx, 0)
}

// inBubble runs a subtest in fake time.
func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// clientFleet is many clients that share one primitive, each with connections of its own.
type clientFleet struct {
	*world
	t       *testing.T
	kind    queued
	permits int64         // grants at a time; for a limiter, in an interval
	work    time.Duration // under each grant; for a limiter, the interval
	admin   process
	members []process
	targets []load.Target // of the members

	ctx     context.Context // of all callers
	cancel  context.CancelFunc
	callers sync.WaitGroup

	mu       sync.Mutex
	commands map[string]int // by script or command
	order    []int          // the member of each grant
	waiting  int            // calls
	waited   time.Duration  // by all calls together, until waitedAt
	waitedAt time.Time
}

// newClientFleet sets up a primitive that serves the given number of permits, or one for a lock, in each period of work.
func newClientFleet(t *testing.T, kind queued, clients int, permits int64, work time.Duration) *clientFleet {
	f := &clientFleet{world: newWorld(t, 1), t: t, kind: kind, permits: permits, work: work, waitedAt: time.Now()}
	f.commands = make(map[string]int)
	f.ctx, f.cancel = context.WithCancel(t.Context())
	t.Cleanup(f.stop)
	f.admin = f.process(time.Microsecond)
	switch kind.family {
	case lockFamily:
		f.permits = 1
	case semaphoreFamily:
		require.NoError(t, f.admin[0].Semaphore("load").AddPermits(f.ctx, permits))
	case limiterFamily:
		require.NoError(t, f.admin[0].RateLimiter("load").SetRate(f.ctx, rlimiter.Overall, permits, work))
	}
	for range clients {
		p := f.process(fleetTrip)
		f.members, f.targets = append(f.members, p), append(f.targets, kind.target(p, scenario{}))
	}
	f.Servers[0].AfterCommand(func(command []string) {
		if server.IsScript(command) || command[0] == "SUBSCRIBE" || command[0] == "UNSUBSCRIBE" {
			name, _, _ := strings.Cut(server.Describe(command[:min(len(command), 3)]), " ")
			f.mu.Lock()
			defer f.mu.Unlock()
			f.commands[name]++
		}
	})
	return f
}

// stop cancels the callers and waits for them.
func (f *clientFleet) stop() {
	f.cancel()
	f.callers.Wait()
}

// grantInterval returns the mean time between two grants if no time is lost.
func (f *clientFleet) grantInterval() time.Duration { return f.work / time.Duration(f.permits) }

// call acquires for a member, works and releases. It reports whether the work ended before the context did.
func (f *clientFleet) call(ctx context.Context, member int) (served bool) {
	granted := false
	f.record(+1)
	err := f.targets[member](ctx, load.Request{Work: func(ctx context.Context) error {
		granted = true
		f.record(-1, member)
		served = f.kind.family == limiterFamily || pause(ctx, f.work)
		return nil
	}})
	if !granted {
		f.record(-1)
	}
	if f.ctx.Err() == nil && !errors.Is(err, holdfast.ErrClosed) { // a killed client is closed
		assert.NoError(f.t, unexpected(ctx, err))
	}
	return served
}

// loop starts a caller that calls until the fleet stops.
func (f *clientFleet) loop(member int) {
	f.callers.Go(func() {
		for f.ctx.Err() == nil && !f.t.Failed() {
			f.call(f.ctx, member)
		}
	})
}

// record changes the number of waiting calls, and notes grants.
func (f *clientFleet) record(waiting int, granted ...int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waited += time.Duration(f.waiting) * time.Since(f.waitedAt)
	f.waiting, f.waitedAt, f.order = f.waiting+waiting, time.Now(), append(f.order, granted...)
}

// grants returns the member of each grant so far.
func (f *clientFleet) grants() []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clip(f.order)
}

// awaitGrants returns once there have been n grants in all.
func (f *clientFleet) awaitGrants(n int) {
	deadline := time.Now().Add(time.Minute + 5*time.Duration(n)*f.work)
	for len(f.grants()) < n {
		require.True(f.t, time.Now().Before(deadline), "%d grants of %d", len(f.grants()), n)
		time.Sleep(f.grantInterval())
	}
}

// usage is what a fleet has used since its start, or in a period.
type usage struct {
	grants, commands, messages float64
	waited                     float64        // seconds, by all calls together
	byName                     map[string]int // the commands
}

func (f *clientFleet) usage() usage {
	f.record(0)
	f.mu.Lock()
	defer f.mu.Unlock()
	u := usage{float64(len(f.order)), 0, float64(f.Servers[0].Messages()), f.waited.Seconds(), maps.Clone(f.commands)}
	for _, n := range f.commands {
		u.commands += float64(n)
	}
	return u
}

func (f *clientFleet) usageSince(before usage) usage {
	u := f.usage()
	for name, n := range before.byName {
		u.byName[name] -= n
	}
	return usage{u.grants - before.grants, u.commands - before.commands, u.messages - before.messages, u.waited - before.waited, u.byName}
}

// pause sleeps for d, and reports whether ctx is still live.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
