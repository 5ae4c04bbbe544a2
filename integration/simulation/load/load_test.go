package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlock"
)

// shape is the course of the load over time.
type shape string

const (
	steady   shape = "steady"   // less than the primitive can serve
	blip     shape = "blip"     // the same, but once nothing is granted for blipLength
	overload shape = "overload" // overloadFactor times what it can serve
)

const (
	blipStart      = 100 * time.Millisecond
	blipLength     = 400 * time.Millisecond
	recoveryTime   = time.Second // from the end of the blip to the measuring window
	overloadFactor = 3

	loopback      = 100 * time.Microsecond // the round trip that is named 0
	referenceTrip = 2 * time.Millisecond   // the round trip with the strictest thresholds
)

// scenario is one combination of conditions.
type scenario struct {
	shape     shape
	roundTrip time.Duration
	limit     load.Limit
	clients   int
}

// primitive describes how to put one primitive under load.
type primitive struct {
	name    string
	servers int // zero means one
	// demand returns the load of a scenario and what must be served of it.
	demand func(s scenario) demand
	// prepare, if not nil, runs before the first request.
	prepare func(ctx context.Context, admin process, s scenario) error
	// target returns the function that serves the requests of one process. Timeouts and refusals may be returned.
	target func(p process, s scenario) load.Target
	// block keeps requests from being granted until unblock is called.
	block func(ctx context.Context, admin process, s scenario) (unblock func() error, err error)
	// stalls makes a blip silence the links of all processes instead.
	stalls bool
}

// demand is the load of one scenario, and its threshold.
type demand struct {
	work    time.Duration
	holders int     // that may work at once; zero means any number
	rate    float64 // offered per second, by all clients together
	// capacity is the rate that can be served, if that is less than the offered rate. Otherwise it is zero.
	capacity float64
	// share is the fraction that must be served: of capacity, or of the offered rate if that is zero.
	share float64
	// window is the length of the measuring window. Zero means half a second.
	window time.Duration
}

// served returns the demand for a rate below capacity, nearly all of which must be served.
func served(work time.Duration, holders int, rate float64) demand {
	return demand{work: work, holders: holders, rate: rate, share: 0.97}
}

// overloaded returns the demand for overloadFactor times the capacity, of which a share must be served.
func overloaded(work time.Duration, holders int, capacity, share float64) demand {
	return demand{work: work, holders: holders, rate: overloadFactor * capacity, capacity: capacity, share: share}
}

// perSecond returns the rate of events that take d each.
func perSecond(d time.Duration) float64 { return 1 / d.Seconds() }

func TestLoad(t *testing.T) {
	t.Parallel()
	for _, p := range slices.Concat(locks, composites, permits) {
		for _, s := range scenarios() {
			name := fmt.Sprintf("%s/%s/rtt=%dms/%s/clients=%d", p.name, s.shape, s.roundTrip.Milliseconds(), s.limit, s.clients)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { p.test(t, s) })
			})
		}
	}
}

// scenarios returns the conditions for each primitive. The reference round trip has every kind of caller. At the others,
// one client and four clients take turns with the limits. A blip ends in a steady load, which therefore needs only
// one scenario of its own.
func scenarios() []scenario {
	all := []scenario{{steady, referenceTrip, load.Deadline, 1}}
	for i, shape := range []shape{blip, overload} {
		for j, roundTrip := range []time.Duration{referenceTrip, loopback, 5 * time.Millisecond, 20 * time.Millisecond} {
			for k, limit := range []load.Limit{load.Deadline, load.Wait} {
				for l, clients := range []int{1, 4} {
					if roundTrip == referenceTrip || (i+j+k+l)%2 == 1 {
						all = append(all, scenario{shape, roundTrip, limit, clients})
					}
				}
			}
		}
	}
	return all
}

// test runs one scenario in the caller's bubble.
func (p primitive) test(t *testing.T, s scenario) {
	w := newWorld(t, max(p.servers, 1))
	admin := w.process(time.Microsecond) // so near that a blip starts and ends on time
	if p.prepare != nil {
		require.NoError(t, p.prepare(t.Context(), admin, s))
	}
	targets := make([]load.Target, s.clients)
	processes := make([]process, s.clients)
	for i := range targets {
		processes[i] = w.process(s.roundTrip)
		targets[i] = p.target(processes[i], s)
	}
	if p.stalls {
		p.block = func(context.Context, process, scenario) (func() error, error) { return w.stall(processes), nil }
	}

	d := p.demand(s)
	plan := load.Plan{
		Seed: 1, Rate: d.rate, Work: d.work, Limit: s.limit, Holders: d.holders,
		Warmup: 2 * load.Timeout, // connections are open, and a queue has reached its full length
		Window: cmp.Or(d.window, 500*time.Millisecond),
	}
	var blocker sync.WaitGroup
	if s.shape == blip {
		plan.Warmup = blipStart + blipLength + recoveryTime
		blocker.Go(func() { assert.NoError(t, p.blip(t.Context(), admin, s)) })
	}
	result, err := load.Run(t.Context(), plan, func(ctx context.Context, r load.Request) error {
		return unexpected(ctx, targets[r.Index%len(targets)](ctx, r))
	})
	blocker.Wait()
	assert.NoError(t, err)

	report, got := result.String(), result.Share()
	if d.capacity > 0 {
		got = result.Served / d.capacity
		report += fmt.Sprintf(", %.1f%% of a capacity of %.0f", 100*got, d.capacity)
	}
	if got < d.share {
		t.Errorf("%s; want at least %.0f%%", report, 100*d.share)
	} else {
		t.Log(report)
	}
}

// blip blocks the primitive once. Blocking may itself have to wait, which shortens the time for recovery.
func (p primitive) blip(ctx context.Context, admin process, s scenario) error {
	time.Sleep(blipStart)
	ctx, cancel := context.WithTimeout(ctx, blipLength+recoveryTime)
	defer cancel()
	unblock, err := p.block(ctx, admin, s)
	if err != nil {
		return fmt.Errorf("start the blip: %w", err)
	}
	time.Sleep(blipLength)
	return unblock()
}

// unexpected returns err unless it says that the request was refused or ran out of time.
func unexpected(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, holdfast.ErrLost):
		return err
	case errors.Is(err, holdfast.ErrNotAcquired), errors.Is(err, context.DeadlineExceeded):
		return nil
	case errors.Is(err, holdfast.ErrUncertain) && ctx.Err() != nil: // the release continues in the background
		return nil
	}
	return err
}

// locker is what locks, multi locks and quorums have in common.
type locker interface {
	Lock(ctx context.Context, opts ...rlock.Option) (*rlock.Hold, error)
	Do(ctx context.Context, fn func(context.Context) error, opts ...rlock.Option) error
}

// doing returns a primitive's target that works under the lock.
func doing(lock func(process) locker) func(process, scenario) load.Target {
	return func(p process, _ scenario) load.Target {
		l := lock(p)
		return func(ctx context.Context, r load.Request) error {
			if r.Wait > 0 {
				return l.Do(ctx, r.Work, holdfast.Wait(r.Wait))
			}
			return l.Do(ctx, r.Work)
		}
	}
}

// holding returns a primitive's block function that holds the lock.
func holding(lock func(process) locker) func(context.Context, process, scenario) (func() error, error) {
	return func(ctx context.Context, admin process, _ scenario) (func() error, error) {
		h, err := lock(admin).Lock(ctx)
		if err != nil {
			return nil, err
		}
		return func() error { return h.Unlock(context.WithoutCancel(ctx)) }, nil
	}
}

// workAt returns the time for which a request holds a lock. It is longer away from the reference round trip, so
// that those scenarios need fewer requests.
func workAt(roundTrip time.Duration) time.Duration {
	if roundTrip == referenceTrip {
		return time.Millisecond
	}
	return 5 * time.Millisecond
}
