package primitives

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rgroup"
)

// leavers return a context that ends after a second.
var leavers = map[string]func(s scene) context.Context{
	"a deadline": func(s scene) context.Context { return s.timeout(time.Second) },
	"a cancellation": func(s scene) context.Context {
		ctx, cancel := context.WithCancel(s.Ctx)
		time.AfterFunc(time.Second, cancel)
		return ctx
	},
}

func TestChargeOutlastsItsCaller(t *testing.T) {
	playEach(t, 1, leavers, func(s scene, leaving func(scene) context.Context) {
		c, charges := s.client("app"), 0
		charge := func(ctx context.Context) ([]byte, error) {
			charges++
			return []byte("paid"), errors.Join(chargeFor(ctx, 5*time.Second), c.Lock("payment").Do(ctx, nothing), c.Lock("ledger").Do(ctx, nothing))
		}
		require.False(s, must(c.Idempotent(leaving(s), "payment", time.Hour, charge)).Replayed)
		require.True(s, must(c.Idempotent(s.Ctx, "payment", time.Hour, charge)).Replayed)
		require.Equal(s, 1, charges)
	})
}

func TestFunctionOfIdempotentEndsTenSecondsAfterItsCaller(t *testing.T) {
	playEach(t, 1, leavers, func(s scene, leaving func(scene) context.Context) {
		ctx, start := leaving(s), time.Now()
		err := graceful["Idempotent"](ctx, s.clients("app"), func(inner context.Context) error {
			callers, _ := ctx.Deadline()
			own, _ := inner.Deadline()
			require.Equal(s, graceTime, own.Sub(callers))
			return awaitCancel(inner)
		})
		require.ErrorIs(s, err, ctx.Err())
		s.RequireElapsed(start, time.Second+graceTime, 2, "Idempotent returns")
		require.Empty(s, s.holders("g"))
	})
}

func TestWaitOfIdempotentEndsWithItsCaller(t *testing.T) {
	playEach(t, 1, leavers, func(s scene, leaving func(scene) context.Context) {
		take(s, s.Ctx, s.client("other").Lock("g"))
		ctx, start := leaving(s), time.Now()
		_, err := s.client("app").Idempotent(ctx, "g", time.Hour, func(context.Context) ([]byte, error) { return nil, nil }, holdfast.Wait(time.Minute))
		require.ErrorIs(s, err, ctx.Err())
		s.RequireElapsed(start, time.Second, 0, "Idempotent returns")
	})
}

func TestEndOfAHoldCancelsIdempotentAtOnce(t *testing.T) {
	t.Parallel()
	type ending struct {
		end   func(s scene, c *holdfast.Client, outer *holdfast.Hold)
		cause error
	}
	endings := map[string]ending{
		"its own is lost":       {func(s scene, c *holdfast.Client, _ *holdfast.Hold) { must(c.Lock("g").ForceUnlock(s.Ctx)) }, holdfast.ErrLost},
		"the outer is lost":     {func(s scene, c *holdfast.Client, _ *holdfast.Hold) { must(c.Lock("outer").ForceUnlock(s.Ctx)) }, holdfast.ErrLost},
		"the outer is released": {func(s scene, _ *holdfast.Client, outer *holdfast.Hold) { s.unlock(outer) }, holdfast.ErrReleased},
	}
	for name, e := range endings {
		for when, delay := range map[string]time.Duration{"before its caller leaves": 0, "after": 2 * time.Second} {
			playAs(t, name+"/"+when, func(s scene) {
				p := s.clients("app")
				outer := take(s, s.timeout(time.Second), p[0].Lock("outer"))
				err := graceful["Idempotent"](outer.Context(), p, func(ctx context.Context) error {
					require.NoError(s, chargeFor(ctx, delay))
					e.end(s, p[0], outer)
					require.Error(s, ctx.Err())
					return context.Cause(ctx)
				})
				require.ErrorIs(s, err, e.cause)
			})
		}
	}
}

func TestChargeOutlastsAHoldFromWhichItIsSeparated(t *testing.T) {
	play(t, func(s scene) {
		p := s.clients("app")
		outer := take(s, s.Ctx, p[0].Lock("outer"))
		ctx, cancel := context.WithTimeout(context.WithoutCancel(outer.Context()), time.Second)
		defer cancel()
		require.NoError(s, graceful["Idempotent"](ctx, p, func(ctx context.Context) error {
			s.unlock(outer)
			return chargeFor(ctx, 5*time.Second)
		}))
	})
}

// lateTimer is a context that is canceled only some time after its deadline, as on a busy machine.
type lateTimer struct {
	context.Context
	deadline time.Time
}

func (c lateTimer) Deadline() (time.Time, bool) { return c.deadline, true }

// Behind http.TimeoutHandler, the context of Idempotency has a timer of its own for the deadline at which the lock is released.
func TestReleaseAtTheDeadlineCancelsIdempotent(t *testing.T) {
	play(t, func(s scene) {
		p, deadline := s.clients("app"), time.Now().Add(time.Second)
		var charge <-chan bubble.Result
		require.NoError(s, runners["plain"](s.Ctx, p, func(ctx context.Context) error {
			ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(time.Second))
			s.Cleanup(cancel)
			charge = s.running(func() error { return graceful["Idempotent"](lateTimer{ctx, deadline}, p, awaitCancel) })
			time.Sleep(time.Until(deadline))
			return nil
		}))
		time.Sleep(time.Until(deadline.Add(time.Second)))
		require.Error(s, bubble.ErrOf(s.soon(charge)))
	})
}

func TestIdempotentDoesNotBeginAfterADeadlineWhoseTimerIsLate(t *testing.T) {
	play(t, func(s scene) {
		p := s.clients("app")
		require.NoError(s, runners["plain"](s.Ctx, p, func(context.Context) error { return nil })) // connects
		afterTheAcquire := time.Now().Add(bubble.RoundTrip * 3 / 2)
		err := graceful["Idempotent"](lateTimer{s.Ctx, afterTheAcquire}, p, func(context.Context) error {
			s.Error("the function has begun")
			return nil
		})
		require.ErrorIs(s, err, context.DeadlineExceeded)
	})
}

func TestReleaseRightAfterACancellationCancelsIdempotent(t *testing.T) {
	play(t, func(s scene) {
		p := s.clients("app")
		var charge <-chan bubble.Result
		require.NoError(s, runners["plain"](s.Ctx, p, func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			charge = s.running(func() error { return graceful["Idempotent"](ctx, p, awaitCancel) })
			time.Sleep(settle)
			return nil
		}))
		require.ErrorIs(s, bubble.ErrOf(s.soon(charge)), context.Canceled)
	})
}

func TestNestedChargeOutlastsTheOuterFunctionButNotItsHold(t *testing.T) {
	t.Parallel()
	for name, leaving := range leavers {
		for _, isLost := range []bool{false, true} {
			playAs(t, fmt.Sprint(name, "/", isLost), func(s scene) {
				p := s.clients("app")
				require.NoError(s, graceful["Idempotent"](leaving(s), p, func(ctx context.Context) error {
					time.Sleep(graceTime)
					return bubble.ErrOf(p[0].Idempotent(ctx, "step", time.Hour, func(ctx context.Context) ([]byte, error) {
						require.NoError(s, chargeFor(ctx, 5*time.Second))
						if isLost {
							must(p[0].Lock("g").ForceUnlock(context.WithoutCancel(ctx)))
							require.ErrorIs(s, s.ended(ctx), holdfast.ErrLost)
						}
						return nil, nil
					}))
				}))
			})
		}
	}
}

func TestShardThatMovesLetsItsChargeFinish(t *testing.T) {
	play(t, func(s scene) {
		charges, shards := make(chan error, 2), []string{"1", "2"}
		serve := func(c *holdfast.Client) <-chan bubble.Result {
			return asyncErr(func() error {
				return c.Group("g").Serve(s.timeout(time.Minute), shards, func(ctx context.Context, shard rgroup.Shard) error {
					_, err := c.Idempotent(ctx, "order"+shard.Name, time.Hour, func(ctx context.Context) ([]byte, error) {
						err := chargeFor(ctx, 8*time.Second)
						charges <- err
						return nil, err
					})
					return errors.Join(err, awaitCancel(ctx))
				})
			})
		}
		first := serve(s.client("first"))
		time.Sleep(2 * time.Second)
		second := serve(s.client("second"))
		require.NoError(s, errors.Join(<-charges, <-charges))
		_, _ = <-first, <-second
		require.Empty(s, charges, "a charge was repeated")
	})
}

func TestIdempotentInsideItsOwnNameIsInvalid(t *testing.T) {
	playEach(t, 1, map[string]runner{
		"Idempotent": graceful["Idempotent"],
		"Lock":       lockOf(func(p process) holdfast.Locker { return p[0].Lock("g") }),
		"an owner's Lock": func(ctx context.Context, p process, fn func(context.Context) error) error {
			ctx = holdfast.WithOwner(ctx)
			return p[0].Lock("g").Do(ctx, func(context.Context) error { return fn(ctx) })
		},
	}, func(s scene, around runner) {
		p := s.clients("app")
		err := around(s.Ctx, p, func(ctx context.Context) error { return graceful["Idempotent"](ctx, p, nothing) })
		require.ErrorIs(s, err, holdfast.ErrInvalid)
		require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		require.ErrorContains(s, err, "a name of its own")
	})
}

func TestCreationEndsTenMinutesAfterItsCaller(t *testing.T) {
	type row struct {
		opts []holdfast.LockOption
		ends time.Duration
	}
	playEach(t, 1, map[string]row{
		"by default": {nil, time.Second + 10*time.Minute},
		"AtMost":     {[]holdfast.LockOption{holdfast.AtMost(time.Hour)}, time.Hour},
	}, func(s scene, r row) {
		p, start, ended := s.clients("app"), time.Now(), make(chan struct{})
		load := func(context.Context) (int, bool, error) { return 0, false, nil }
		err := runners["plain"](s.timeout(time.Second), p, func(ctx context.Context) error {
			return bubble.ErrOf(holdfast.Ensure(ctx, p[0], "g", load, func(ctx context.Context) (int, error) {
				defer close(ended)
				return 0, chargeFor(ctx, 2*time.Hour)
			}, r.opts...))
		})
		require.ErrorIs(s, err, context.DeadlineExceeded)
		<-ended
		require.InDelta(s, r.ends, time.Since(start), float64(bubble.Moment))
		require.NoError(s, graceful["Ensure"](s.timeout(time.Second), s.clients("next"), nothing))
	})
}

func TestDoValueReturnsItsValueAlsoAfterALoss(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		answer := func(context.Context) (int, error) { return 42, nil }
		require.Equal(s, 42, must(holdfast.DoValue(s.Ctx, c.FairLock("fair"), answer)))
		require.Equal(s, 42, must(holdfast.DoValue(s.Ctx, onePermit(c), answer)))

		value, err := holdfast.DoValue(s.Ctx, c.Lock("n"), func(ctx context.Context) (int, error) {
			<-ctx.Done()
			return answer(ctx)
		}, holdfast.Lease(time.Second))
		require.ErrorIs(s, err, holdfast.ErrLost)
		require.Equal(s, 42, value)
		time.Sleep(settle)
		require.NotEmpty(s, s.logged("primitives/caller_leaves_test.go"), "the log names the user's line")

		require.ErrorIs(s, bubble.ErrOf(holdfast.DoValue(s.Ctx, nil, answer)), holdfast.ErrInvalid)
		require.ErrorIs(s, bubble.ErrOf(holdfast.DoValue[int](s.Ctx, c.Lock("n"), nil)), holdfast.ErrInvalid)
	})
}
