package primitives

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sort"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/rquota"
)

var quotaSeeds = flag.Uint64("quota-seeds", 20, "number of random histories of a quota")

// modelLimit is a limit in exact arithmetic. Times are microseconds, and usage is multiplied by the period.
type modelLimit struct {
	name             string
	isWindow         bool
	n, burst, period int64

	used, at     int64
	storedN      int64 // n of the last charge
	epoch, count int64 // the charges since the usage began
}

func (l *modelLimit) limit() rquota.Limit {
	if l.isWindow {
		return rquota.Window(l.name, l.n, time.Duration(l.period)*time.Microsecond)
	}
	return rquota.Rate(l.name, l.n, time.Duration(l.period)*time.Microsecond).Burst(l.burst)
}

func (l *modelLimit) resize(r *rand.Rand) {
	l.n = 1 + r.Int64N(40)
	if l.burst = l.n; !l.isWindow {
		l.burst = 1 + r.Int64N(2*l.n)
	}
}

func (l *modelLimit) usedAt(t int64) int64 {
	switch {
	case l.isWindow && t/l.period == l.at/l.period:
		return l.used
	case l.isWindow, l.used <= (t-l.at)*l.storedN:
		return 0
	}
	return max(l.used-(t-l.at)*l.n, 0)
}

func (l *modelLimit) isGone(now, t int64) bool {
	if l.isWindow {
		return l.usedAt(t) == 0
	}
	return l.used <= (now-l.at)*l.storedN
}

func (l *modelLimit) add(now, t, cost int64) {
	if l.epoch == 0 || l.isGone(now, t) {
		l.epoch, l.count = t, 0
	}
	l.count += max(cost, 0)
	l.used, l.at, l.storedN = max(l.usedAt(t)+cost*l.period, 0), t, l.n
}

// modelGrant is a call of Acquire that the model has charged.
type modelGrant struct {
	*rquota.Grant
	limits  []modelLimit    // the arguments of its quota
	charges [][]modelCharge // by limit
}

type modelCharge struct{ amount, epoch, count, at int64 }

// quotaModel makes random calls on a quota, and compares each result with its own.
type quotaModel struct {
	scene
	rand        *rand.Rand
	clients     []*holdfast.Client
	limits      []*modelLimit
	pausedUntil int64
	grants      []*modelGrant
}

// rounding is by how many microseconds the times of the scripts, which use floating point, may differ.
const rounding = 5

func (m *quotaModel) quota() *rquota.Quota {
	var limits []rquota.Limit
	for _, l := range m.limits {
		limits = append(limits, l.limit())
	}
	return m.clients[m.rand.IntN(len(m.clients))].Quota("q", limits...)
}

func (m *quotaModel) drawCosts() (costs []int64, charges []rquota.Amount) {
	for _, l := range m.limits {
		cost := m.rand.Int64N(1 + l.burst>>m.rand.IntN(3))
		costs, charges = append(costs, cost), append(charges, rquota.Cost(l.name, cost))
	}
	return costs, charges
}

// firstFit searches for the first time at which costs fit, after all earlier calls.
func (m *quotaModel) firstFit(now int64, costs []int64) int64 {
	from := max(now, m.pausedUntil)
	return from + int64(sort.Search(int(time.Hour.Microseconds()), func(wait int) bool {
		for i, l := range m.limits {
			if t := from + int64(wait); t < l.at || l.usedAt(t)+costs[i]*l.period > l.burst*l.period {
				return false
			}
		}
		return true
	}))
}

func (m *quotaModel) charge(now, t int64, costs []int64) {
	for i, l := range m.limits {
		l.add(now, t, costs[i])
	}
}

func (m *quotaModel) allow(now int64) {
	costs, charges := m.drawCosts()
	at := m.firstFit(now, costs)
	d, err := m.quota().Allow(m.Ctx, charges...)
	require.NoError(m, err)
	require.Equal(m, at == now, d.Allowed)
	require.InDelta(m, at-now, d.RetryAfter.Microseconds(), rounding)
	if d.Allowed {
		m.charge(now, now, costs)
	}
	for i, l := range m.limits {
		room := l.burst*l.period - l.usedAt(max(now, l.at))
		require.InDelta(m, float64(max(room, 0))/float64(l.period)-0.5, d.Limits[i].Remaining, 0.501, "rounded down: %+v", l)
	}
}

// acquire makes a call that passes, fails at once, or is canceled while it waits. Only the first costs anything.
func (m *quotaModel) acquire(now int64) {
	const lead = 10_000
	costs, charges := m.drawCosts()
	q, at, timeout := m.quota(), m.firstFit(now, costs), 2*lead+m.rand.Int64N(3e6)
	ctx, cancel := context.WithTimeout(m.Ctx, time.Duration(timeout)*time.Microsecond)
	defer cancel()
	isCanceled := at-now > 2*lead && at-now < timeout && m.rand.IntN(3) == 0
	if isCanceled {
		time.AfterFunc(time.Duration(m.rand.Int64N(at-now-lead))*time.Microsecond, cancel)
	}
	grant, err := q.Acquire(ctx, charges...)
	defer time.Sleep(time.Microsecond) // the client leaves the queue
	switch {
	case isCanceled:
		require.ErrorIs(m, err, context.Canceled)
	case at-now >= timeout:
		var refusal *holdfast.NotAcquiredError
		require.ErrorAs(m, err, &refusal)
		require.InDelta(m, at-now, refusal.Remaining.Microseconds(), rounding)
		require.Equal(m, now, time.Now().UnixMicro())
	default:
		require.NoError(m, err)
		require.InDelta(m, at, time.Now().UnixMicro(), rounding)
		m.charge(max(now, at-lead/5), at, costs) // a waiter asks about 2 ms early
		g := &modelGrant{Grant: grant}
		for i, l := range m.limits {
			g.limits, g.charges = append(g.limits, *l), append(g.charges, []modelCharge{{costs[i], l.epoch, l.count, l.at}})
		}
		m.grants = append(m.grants, g)
	}
}

func (m *quotaModel) settle(now int64) {
	if len(m.grants) == 0 {
		return
	}
	g, i := m.grants[max(len(m.grants)-1-m.rand.IntN(6), 0)], m.rand.IntN(len(m.limits))
	var charged int64
	for _, c := range g.charges[i] {
		charged += c.amount
	}
	l, cost := m.limits[i], m.rand.Int64N(charged*3/2+2)
	require.NoError(m, g.Settle(m.Ctx, rquota.Cost(l.name, cost)))
	n := l.n
	defer func() { l.n = n }()
	if l.n = l.storedN; l.isGone(now, now) {
		l.n = g.limits[i].n
	}
	if cost > charged {
		l.add(now, now, cost-charged)
		g.charges[i] = append(g.charges[i], modelCharge{cost - charged, l.epoch, l.count, l.at})
	}
	for j := len(g.charges[i]) - 1; cost < charged; j-- {
		c := &g.charges[i][j]
		amount := min(c.amount, charged-cost)
		c.amount, charged = c.amount-amount, charged-amount
		refundable := l.usedAt(now)
		if !l.isWindow {
			refundable = max(refundable-(l.count-c.count)*l.period, min(amount*l.period-(now-c.at)*l.n, refundable))
		}
		if refund := min(amount*l.period, refundable); refund > 0 && c.epoch == l.epoch {
			l.used, l.at, l.storedN = l.usedAt(now)-refund, now, l.n
		}
	}
}

func (m *quotaModel) pause(now int64) {
	d := m.rand.Int64N(1e6)
	require.NoError(m, m.quota().Pause(m.Ctx, time.Duration(d)*time.Microsecond))
	m.pausedUntil = max(m.pausedUntil, now+d)
}

func TestQuotaAgreesWithAnExactModel(t *testing.T) {
	t.Parallel()
	for seed := range sized(*quotaSeeds, min(*quotaSeeds, 8)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			playSerially(t, func(s scene) {
				const instant = 2 * time.Nanosecond // a call ends in the microsecond in which it begins
				r := rand.New(rand.NewPCG(seed, 0))
				m := &quotaModel{scene: s, rand: r, clients: append(s.Process(instant), s.Process(instant)...)}
				for i := range 1 + r.IntN(3) {
					l := &modelLimit{name: fmt.Sprint("l", i), isWindow: r.IntN(3) == 0, period: 1e5 + r.Int64N(2e6), at: time.Now().UnixMicro()}
					l.resize(r)
					m.limits = append(m.limits, l)
				}
				for range 120 {
					now := time.Now().UnixMicro() + 1 + r.Int64N(1<<(10+r.IntN(12)))
					time.Sleep(time.Until(time.UnixMicro(now)))
					switch n := r.IntN(20); {
					case n < 7:
						m.allow(now)
					case n < 13:
						m.acquire(now)
					case n < 17:
						m.settle(now)
					case n < 18:
						m.pause(now)
					default:
						m.limits[r.IntN(len(m.limits))].resize(r)
					}
				}
				for _, l := range m.limits {
					l.n, l.burst = max(l.storedN, 1), 0
				}
				asNew := m.firstFit(time.Now().UnixMicro(), make([]int64, len(m.limits)))
				time.Sleep(time.Until(time.UnixMicro(asNew)) + 3*time.Millisecond)
				require.Zero(s, s.Redis(m.clients[0]).Exists(s.Ctx, "q").Val())
			})
		})
	}
}

func TestSlowRateRefillsBetweenFrequentFreeCalls(t *testing.T) {
	play(t, func(s scene) {
		q := s.client("a").Quota("q", rquota.Rate("exports", 1, 24*time.Hour))
		d, err := q.Allow(s.Ctx)
		require.NoError(s, err)
		start := time.Now()
		for range 200 {
			d, err = q.Allow(s.Ctx, rquota.Cost("exports", 0))
			require.NoError(s, err)
		}
		require.InDelta(s, 24*time.Hour-time.Since(start), d.Limits[0].Reset, float64(3*bubble.RoundTrip))
	})
}

func TestBriefStallDoesntCostAWaiterALongPeriod(t *testing.T) {
	t.Parallel()
	period := 5 * time.Minute
	for _, limit := range []rquota.Limit{rquota.Rate("a", 1, period), rquota.Window("a", 1, period)} {
		playSerially(t, func(s scene) {
			c, start := s.client("a"), time.Now()
			time.AfterFunc(period-time.Second, s.Link(c).Freeze)
			time.AfterFunc(period+time.Second, func() { s.Link(c).Speak(0) })
			for range 2 {
				_, err := c.Quota("q", limit).Acquire(s.Ctx)
				require.NoError(s, err)
			}
			require.Less(s, time.Since(start), period+2*time.Second)
		})
	}
}

func TestQuotaServesADistantClient(t *testing.T) {
	play(t, func(s scene) {
		q, start := s.Process(600 * time.Millisecond)[0].Quota("q", rquota.Rate("a", 1, time.Second)), time.Now()
		for range 20 {
			_, err := q.Acquire(s.Ctx)
			require.NoError(s, err)
		}
		require.Less(s, time.Since(start), 27*time.Second)
	})
}

func TestSettleRunsOnceDespiteFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(5) {
		playSerially(t, func(s scene) {
			var mu sync.Mutex
			var faults []link.Fate
			r := rand.New(rand.NewPCG(seed, 0))
			s.Fate = func([]byte) link.Fate {
				mu.Lock()
				defer mu.Unlock()
				if len(faults) == 0 || r.IntN(3) > 0 {
					return link.Fate{}
				}
				return faults[r.IntN(len(faults))]
			}
			setFaults := func(f ...link.Fate) {
				mu.Lock()
				defer mu.Unlock()
				faults = f
			}
			const total, calls = 10_000, 40
			q := s.client("a").Quota("q", rquota.Window("a", total, 24*time.Hour))
			var grants []*rquota.Grant
			for range calls {
				grant, err := q.Acquire(s.Ctx, rquota.Cost("a", 100))
				require.NoError(s, err)
				grants = append(grants, grant)
			}
			setFaults(link.Fate{Cut: link.Before}, link.Fate{Cut: link.After}, link.Fate{Late: time.Minute}, link.Fate{AnswerLate: time.Minute})
			for _, grant := range grants {
				for _, cost := range []int64{150, 30, 30} {
					if err := grant.Settle(s.Ctx, rquota.Cost("a", cost)); err != nil {
						require.ErrorIs(s, err, holdfast.ErrUnavailable)
					}
				}
			}
			setFaults()
			synctest.Sleep(2 * time.Minute)
			d, err := q.Usage(s.Ctx)
			require.NoError(s, err)
			require.EqualValues(s, total-30*calls, d.Limits[0].Remaining)
		})
	}
}
