package load

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

// quotaLimit is a Rate, or a Window if burst is 0. The limit "tokens" costs what the caller says, and others cost 1.
type quotaLimit struct {
	name     string
	n, burst int64
	period   time.Duration
}

func (l quotaLimit) cost(p quotaPass) float64 {
	if l.name == "tokens" {
		return float64(p.tokens)
	}
	return 1
}

func (l quotaLimit) in(d time.Duration) float64 {
	return float64(l.n) * d.Seconds() / l.period.Seconds()
}

// quotaPass is a call that has passed, as its caller saw it.
type quotaPass struct {
	at     time.Duration // since the start, at which all windows begin
	tokens int64
}

// quotaWorld is the clients of one quota, and what has passed it.
type quotaWorld struct {
	*world
	t       *testing.T
	start   time.Time
	limits  []quotaLimit
	clients []*holdfast.Client
	callers sync.WaitGroup

	mu     sync.Mutex
	passes []quotaPass
}

func playQuota(t *testing.T, limits []quotaLimit, f func(w *quotaWorld)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &quotaWorld{world: newWorld(t, 1), t: t, start: time.Now(), limits: limits}
		defer w.callers.Wait()
		f(w)
	})
}

func (w *quotaWorld) connect(clients int, roundTrip time.Duration) {
	for range clients {
		w.clients = append(w.clients, w.process(roundTrip)[0])
	}
}

func (w *quotaWorld) elapsed() time.Duration { return time.Since(w.start) }

func (w *quotaWorld) quota(caller int) *rquota.Quota {
	var limits []rquota.Limit
	for _, l := range w.limits {
		if l.burst == 0 {
			limits = append(limits, rquota.Window(l.name, l.n, l.period))
		} else {
			limits = append(limits, rquota.Rate(l.name, l.n, l.period).Burst(l.burst))
		}
	}
	return w.clients[caller%len(w.clients)].Quota("q", limits...)
}

func (w *quotaWorld) acquire(ctx context.Context, caller int, tokens int64) (*rquota.Grant, error) {
	var costs []rquota.Amount
	if slices.ContainsFunc(w.limits, func(l quotaLimit) bool { return l.name == "tokens" }) {
		costs = append(costs, rquota.Cost("tokens", tokens))
	}
	grant, err := w.quota(caller).Acquire(ctx, costs...)
	if err == nil {
		w.record(tokens)
	}
	return grant, err
}

func (w *quotaWorld) record(tokens int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.passes = append(w.passes, quotaPass{w.elapsed(), tokens})
}

// saturate starts callers that acquire again and again, without a deadline. They begin no call after the time until.
func (w *quotaWorld) saturate(callers int, until time.Duration) {
	for i := range callers {
		w.callers.Go(func() {
			for n := i; w.elapsed() < until; n++ {
				ctx, cancel := context.WithCancel(w.t.Context())
				stop := time.AfterFunc(until+time.Minute-w.elapsed(), cancel) // a call that starves fails instead
				_, err := w.acquire(ctx, i, tokensOf(n))
				stop.Stop()
				cancel()
				assert.NoError(w.t, err)
			}
		})
	}
}

// tokensOf returns a cost between 1 and 19.
func tokensOf(call int) int64 { return int64(1 + call*7%19) }

// use returns the share of its most used limit that has passed between two times.
func (w *quotaWorld) use(from, to time.Duration) (share float64) {
	for _, l := range w.limits {
		sum := 0.0
		for _, p := range w.passes {
			if from <= p.at && p.at < to {
				sum += l.cost(p)
			}
		}
		share = max(share, sum/l.in(to-from))
	}
	return share
}

// requireWithinLimits waits for the callers. It fails if more has passed than the limits allow, given that a caller
// may see its grant up to delay late.
func (w *quotaWorld) requireWithinLimits(delay time.Duration) {
	w.t.Helper()
	w.callers.Wait()
	for _, l := range w.limits {
		var level float64
		var last time.Duration
		windows := make(map[time.Duration]float64)
		for _, p := range w.passes {
			cost := l.cost(p)
			if l.burst > 0 {
				level, last = max(level-l.in(p.at-last), 0)+cost, p.at
				require.LessOrEqual(w.t, level, float64(l.burst)+l.in(delay), "%+v at %v", l, p.at)
				continue
			}
			for i := max(p.at-delay, 0) / l.period; i <= p.at/l.period; i++ {
				part := min(cost, float64(l.n)-windows[i])
				windows[i], cost = windows[i]+part, cost-part
			}
			require.Zero(w.t, cost, "%+v at %v", l, p.at)
		}
	}
}
