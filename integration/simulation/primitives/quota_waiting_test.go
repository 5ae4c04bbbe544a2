package primitives

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rquota"
)

// rarely keeps the waiters of a story of hours from sending thousands of commands.
var rarely = []holdfast.Option{holdfast.WithPollFallback(10 * time.Minute), holdfast.WithoutReports()}

func tokens(n int64) rquota.Amount { return rquota.Cost("tokens", n) }

// crowd starts n calls of Acquire, which work with their grant. They end with ctx, and wait blocks until they have.
func crowd(ctx context.Context, q *rquota.Quota, n int, work func(*rquota.Grant), costs ...rquota.Amount) (passed *atomic.Int64, wait func()) {
	var calls sync.WaitGroup
	passed = new(atomic.Int64)
	for range n {
		calls.Go(func() {
			if grant, err := q.Acquire(ctx, costs...); err == nil {
				passed.Add(1)
				work(grant)
			}
		})
	}
	return passed, calls.Wait
}

func ignoreGrant(*rquota.Grant) {}

// useUp charges a quota until it refuses, and returns how often it didn't.
func useUp(s scene, q *rquota.Quota, costs ...rquota.Amount) (n int) {
	for must(q.Allow(s.Ctx, costs...)).Allowed {
		n++
	}
	return n
}

func TestRestartsDoNotWasteAQuota(t *testing.T) {
	play(t, func(s scene) {
		limit := rquota.Rate("calls", 100, time.Hour).Burst(1)
		for range 4 {
			c := s.Connect(rarely...)
			passed, wait := crowd(s.Ctx, c.Quota(name, limit), 200, ignoreGrant)
			time.Sleep(30*time.Minute - time.Second)
			require.NoError(s, c.Shutdown(s.Ctx))
			wait()
			require.EqualValues(s, 50, passed.Load())
			time.Sleep(time.Second)
		}
	})
}

func TestCallersThatGiveUpBeforeMidnightCostNothing(t *testing.T) {
	play(t, func(s scene) {
		q := s.Connect().Quota(name, rquota.Day("day", 10, time.UTC))
		time.Sleep(24*time.Hour - time.Minute - time.Since(time.Now().Truncate(24*time.Hour)))
		s.Ctx = s.Context()
		useUp(s, q)
		ctx, cancel := context.WithCancel(s.Ctx)
		time.AfterFunc(59*time.Second, cancel)
		_, wait := crowd(ctx, q, 150, ignoreGrant)
		wait()
		time.Sleep(time.Second)
		require.Equal(s, 10, useUp(s, q))
	})
}

func TestLateRefundsDoNotAddToTheBurst(t *testing.T) {
	playPermits(t, func(s scene) {
		q := s.Connect().Quota(name, rquota.Rate("tokens", 40_000, time.Minute).Burst(4000))
		var hung []*rquota.Grant
		for range 5 {
			hung = append(hung, must(q.Acquire(s.Ctx, tokens(4000))))
		}
		time.Sleep(time.Minute)
		passed := useUp(s, q, tokens(4000))
		for _, grant := range hung {
			require.NoError(s, grant.Settle(s.Ctx, tokens(0)))
			passed += useUp(s, q, tokens(4000))
		}
		require.Equal(s, 1, passed)
	})
}

func TestNoWaiterPassesOnceSettledUsageReachesTheLimit(t *testing.T) {
	playPermits(t, func(s scene) {
		q := s.Connect().Quota(name, rquota.Window("tokens", 100_000, 24*time.Hour), rquota.Rate("calls", 1, time.Second))
		ctx, cancel := context.WithCancel(s.Ctx)
		time.AfterFunc(2*time.Minute, cancel)
		passed, wait := crowd(ctx, q, 200, func(g *rquota.Grant) { assert.NoError(s, g.Settle(s.Ctx, tokens(2000))) }, tokens(500))
		wait()
		require.EqualValues(s, 50, passed.Load())
	})
}

func TestRefundsOfHighEstimatesGoToWaiters(t *testing.T) {
	playPermits(t, func(s scene) {
		const rate, used = 40_000, 800
		q := s.Connect().Quota(name, rquota.Rate("tokens", rate, time.Minute))
		ctx, cancel := context.WithCancel(s.Ctx)
		passed, wait := crowd(ctx, q, 300, func(g *rquota.Grant) {
			time.Sleep(2 * time.Second)
			assert.NoError(s, g.Settle(s.Ctx, tokens(used)))
		}, tokens(4000))
		time.Sleep(time.Minute)
		before := passed.Load()
		time.Sleep(2 * time.Minute)
		cancel()
		wait()
		require.InEpsilon(s, 2*rate, (passed.Load()-before)*used, 0.03)
	})
}

func TestRefundOrResetWakesAWaiter(t *testing.T) {
	limit := rquota.Window("tokens", 100, 24*time.Hour)
	for how, makeRoom := range map[string]func(scene, *holdfast.Client, *rquota.Grant) (time.Duration, error){
		"refund": func(s scene, _ *holdfast.Client, g *rquota.Grant) (time.Duration, error) {
			return 0, g.Settle(s.Ctx, tokens(10))
		},
		"reset": func(s scene, c *holdfast.Client, _ *rquota.Grant) (time.Duration, error) {
			return 0, c.Quota(name, limit).Reset(s.Ctx)
		},
		"reset under other limits": func(s scene, c *holdfast.Client, _ *rquota.Grant) (time.Duration, error) {
			return limiterPoll - settle, c.Quota(name, rquota.Rate("other", 1, time.Second)).Reset(s.Ctx)
		},
	} {
		t.Run(how, func(t *testing.T) {
			playPermits(t, func(s scene) {
				c, other := s.Connect(), s.Connect().Quota(name, limit)
				grant := must(c.Quota(name, limit).Acquire(s.Ctx, tokens(100)))
				done := blocked(s.Context(), s, func(ctx context.Context) error { return bubble.ErrOf(other.Acquire(ctx, tokens(50))) })
				start := time.Now()
				want, err := makeRoom(s, c, grant)
				require.NoError(s, err)
				require.NoError(s, <-done)
				s.RequireElapsed(start, want, 2*connecting+5, "the waiter passed")
			})
		})
	}
}

func TestPauseCostsWaitersNothing(t *testing.T) {
	playPermits(t, func(s scene) {
		q := s.Connect().Quota(name, rquota.Rate("second", 1, time.Second), rquota.Day("day", 100, time.UTC))
		passed, wait := crowd(s.Ctx, q, 90, ignoreGrant)
		time.Sleep(5500 * time.Millisecond)
		require.NoError(s, q.Pause(s.Ctx, time.Minute))
		wait()
		require.EqualValues(s, 90, passed.Load())
	})
}

func TestRaisedPlanPassesTheWaitersOfTheOldOne(t *testing.T) {
	playPermits(t, func(s scene) {
		c := s.Connect()
		ctx, cancel := context.WithCancel(s.Context())
		_, wait := crowd(ctx, c.Quota(name, rquota.Rate("calls", 1, time.Minute).Burst(5)), 100, ignoreGrant)
		defer wait()
		defer cancel()
		time.Sleep(time.Second)
		raised, start := c.Quota(name, rquota.Rate("calls", 10, time.Second).Burst(50)), time.Now()
		require.True(s, must(raised.Allow(s.Ctx)).Allowed)
		require.NoError(s, bubble.ErrOf(raised.Acquire(s.Ctx)))
		s.RequireElapsed(start, 0, 2+connecting, "both passed")
	})
}

func TestCallersOfAClientPassAQuotaInOrder(t *testing.T) {
	play(t, func(s scene) {
		q, start := s.Connect(rarely...).Quota(name, rquota.Window("hour", 2, time.Hour)), time.Now()
		var calls sync.WaitGroup
		for i := range 30 {
			calls.Go(func() {
				assert.NoError(s, bubble.ErrOf(q.Acquire(s.Ctx)))
				assert.EqualValues(s, i/2, time.Since(start)/time.Hour)
			})
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
	})
}

func TestCallThatCannotBeServedInTimeFailsAsBusy(t *testing.T) {
	playPermits(t, func(s scene) {
		limit := rquota.Rate("tokens", 100, time.Minute)
		q, other := s.Connect().Quota(name, limit), s.Connect().Quota(name, limit)
		useUp(s, other, tokens(100))
		requireTooLate := func(q *rquota.Quota, cost int64, timeout, after time.Duration) {
			s.Helper()
			start := time.Now()
			_, err := q.Acquire(s.timeout(timeout), tokens(cost))
			require.ErrorIs(s, err, context.DeadlineExceeded)
			require.ErrorAs(s, err, new(*holdfast.NotAcquiredError))
			s.RequireElapsed(start, after, 3+connecting, "the call failed")
		}
		requireTooLate(q, 50, 10*time.Second, 0)
		blocker := blocked(s.Ctx, s, func(ctx context.Context) error { return bubble.ErrOf(q.Acquire(ctx, tokens(50))) })
		requireTooLate(q, 1, 10*time.Second, 0)
		requireTooLate(other, 1, 10*time.Second, 0)
		require.NoError(s, <-blocker)

		_, wait := crowd(s.timeout(20*time.Second), q, 100, ignoreGrant)
		defer wait()
		time.Sleep(settle)
		// Each of the calls ahead might leave, so it is certain only when the next token is due after the deadline.
		const asksEarly = 6 * time.Millisecond
		requireTooLate(q, 1, 5*time.Second, 8*time.Minute/100-settle-asksEarly)
	})
}

func TestExtraChargeIsRefundedInItsOwnWindow(t *testing.T) {
	playPermits(t, func(s scene) {
		q := s.Connect().Quota(name, rquota.Window("tokens", 100, time.Minute))
		grant := must(q.Acquire(s.Ctx, tokens(10)))
		time.Sleep(time.Minute)
		require.NoError(s, bubble.ErrOf(q.Acquire(s.Ctx, tokens(5))))
		for _, step := range [][2]int64{{90, 85}, {10, 5}, {0, 5}} {
			require.NoError(s, grant.Settle(s.Ctx, tokens(step[0])))
			require.Equal(s, step[1], must(q.Usage(s.Ctx)).Limits[0].Used)
		}
	})
}

func TestDelayedDuplicateOfAResetErasesNothing(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		q, arrives := c.Quota(name, rquota.Window("tokens", 100, time.Hour)), make(chan struct{})
		require.NoError(s, q.Reset(s.Ctx)) // learns the server's time
		held := p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.HoldRequest(arrives)})
		go func() {
			<-held.Done()
			p.Cut()
		}()
		require.NoError(s, q.Reset(s.Ctx))
		useUp(s, q, tokens(100))
		close(arrives)
		time.Sleep(settle)
		require.Zero(s, useUp(s, q))
	})
}

func TestCallsThatAreChargedAheadDoNotBlockARaisedPlan(t *testing.T) {
	playPermits(t, func(s scene) {
		_, wait := crowd(s.timeout(time.Second), s.Connect().Quota(name, rquota.Rate("a", 200, time.Second).Burst(5)), 300, ignoreGrant)
		defer wait()
		raised := s.Connect().Quota(name, rquota.Rate("a", 100_000, time.Second))
		for range 20 {
			time.Sleep(37 * time.Millisecond)
			require.True(s, must(raised.Allow(s.Ctx)).Allowed)
		}
	})
}

func TestRefundsOfARateNeedNoOrder(t *testing.T) {
	playPermits(t, func(s scene) {
		q := s.Connect().Quota(name, rquota.Rate("tokens", 100, 24*time.Hour))
		first, second := must(q.Acquire(s.Ctx, tokens(50))), must(q.Acquire(s.Ctx, tokens(50)))
		require.NoError(s, second.Settle(s.Ctx, tokens(0)))
		require.NoError(s, first.Settle(s.Ctx, tokens(0)))
		time.Sleep(time.Second)
		require.Zero(s, must(q.Usage(s.Ctx)).Limits[0].Used)
	})
}

func TestSettlementUnderAnOldPlanKeepsTheUsageOfTheNewOne(t *testing.T) {
	playPermits(t, func(s scene) {
		c := s.Connect()
		grant := must(c.Quota(name, rquota.Window("tokens", 100, time.Minute)).Acquire(s.Ctx, tokens(10)))
		monthly := c.Quota(name, rquota.Month("tokens", 1000, time.UTC))
		require.True(s, must(monthly.Allow(s.Ctx, tokens(500))).Allowed)
		time.Sleep(2 * time.Minute)
		require.NoError(s, grant.Settle(s.Ctx, tokens(11)))
		time.Sleep(2 * time.Minute)
		require.EqualValues(s, 511, must(monthly.Usage(s.Ctx)).Limits[0].Used)
	})
}
