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

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	// graceTime is how long Ensure and Idempotent go on in a Shutdown, and Idempotent after its caller.
	graceTime = 10 * time.Second
	// lateBy is how long after its context Shutdown may return.
	lateBy = 200 * time.Millisecond
)

// noDeadline is for a Shutdown, because the context of a scene has one.
var noDeadline = context.Background()

func lockOf(lock func(p process) rlock.Locker) runner {
	return func(ctx context.Context, p process, fn func(context.Context) error) error {
		h, err := lock(p).Lock(ctx)
		if err != nil {
			return err
		}
		err = fn(h.Context())
		return errors.Join(err, h.Unlock(ctx))
	}
}

// acquirers are the ways to work under the name "n" without a function that holdfast runs.
var acquirers = map[string]runner{
	"plain":  lockOf(func(p process) rlock.Locker { return p[0].Lock("n") }),
	"fair":   lockOf(func(p process) rlock.Locker { return p[0].FairLock("n") }),
	"write":  lockOf(func(p process) rlock.Locker { return p[0].RWLock("n").Write() }),
	"multi":  lockOf(func(p process) rlock.Locker { return p[0].MultiLock(p[0].Lock("n"), p[0].Lock("n:2")) }),
	"quorum": lockOf(func(p process) rlock.Locker { return rlock.Quorum(p[0].Lock("n"), p[1].Lock("n"), p[2].Lock("n")) }),
	"permit": func(ctx context.Context, p process, fn func(context.Context) error) error {
		permit, err := p[0].ExpirableSemaphore("n").WithLimit(1).Acquire(ctx)
		if err != nil {
			return err
		}
		err = fn(permit.Context())
		return errors.Join(err, permit.Release(ctx))
	},
	"plain permit": func(ctx context.Context, p process, fn func(context.Context) error) error {
		sem := p[0].Semaphore("n").WithDefault(1)
		if err := sem.Acquire(ctx, 1); err != nil {
			return err
		}
		err := fn(ctx)
		return errors.Join(err, sem.Release(ctx, 1))
	},
}

// running starts a call that is still blocked after a moment.
func (s scene) running(call func() error) <-chan bubble.Result {
	s.Helper()
	return s.blocked(func() (*holdfast.Hold, error) { return nil, call() })
}

func awaitCancel(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestShutdownLosesNoUpdateUnderLockOrAcquire(t *testing.T) {
	playEach(t, 3, acquirers, func(s scene, run runner) {
		old, next := s.clients("old"), s.clients("next")
		var balance atomic.Int64
		deposit := func(context.Context) error {
			before := balance.Load()
			time.Sleep(commitTime)
			balance.Store(before + 10)
			return nil
		}
		first := s.running(func() error { return run(s.Ctx, old, deposit) })
		second := s.running(func() error { return run(s.timeout(lease/2), next, deposit) })
		start := time.Now()
		s.requireShutDown(old)
		require.Less(s, time.Since(start), commitTime+bubble.Moment)
		require.NoError(s, (<-first).Err)
		require.NoError(s, (<-second).Err)
		require.EqualValues(s, 20, balance.Load())
	})
}

func TestDeploysLeakNoPlainPermit(t *testing.T) {
	works := map[string]runner{
		"it ends by itself": func(context.Context, process, func(context.Context) error) error {
			time.Sleep(commitTime)
			return nil
		},
		"it is a function that Shutdown cancels": func(ctx context.Context, p process, fn func(context.Context) error) error {
			defer time.Sleep(bubble.Moment)
			return runners["plain"](ctx, p, fn)
		},
	}
	playEach(t, 1, works, func(s scene, work runner) {
		for range 3 {
			p := s.clients("app")
			sem := p[0].Semaphore("pool").WithDefault(3)
			require.NoError(s, sem.Acquire(s.Ctx, 1))
			released := s.running(func() error {
				_ = work(s.Ctx, p, awaitCancel) // it may be interrupted
				return sem.Release(s.Ctx, 1)
			})
			s.requireShutDown(p)
			require.NoError(s, (<-released).Err)
		}
		require.EqualValues(s, 3, must(s.Connect().Semaphore("pool").Available(s.Ctx)))
	})
}

func TestWorkUnderAHoldGoesOnAfterItsFunction(t *testing.T) {
	inner := map[string]runner{"Do": doOf(func(p process) rlock.Locker { return p[0].Lock("inner") }), "Idempotent": graceful["Idempotent"]}
	playEach(t, 1, inner, func(s scene, run runner) {
		p := s.clients("app")
		result := s.running(func() error {
			return acquirers["plain"](s.Ctx, p, func(ctx context.Context) error {
				err := run(ctx, p, func(ctx context.Context) error { return chargeFor(ctx, commitTime) })
				return errors.Join(err, chargeFor(ctx, commitTime))
			})
		})
		s.requireShutDown(p)
		require.NoError(s, (<-result).Err)
	})
}

// chargeFor works for d, unless ctx ends.
func chargeFor(ctx context.Context, d time.Duration) error {
	task.Sleep(d, ctx.Done())
	return context.Cause(ctx)
}

func TestShutdownWaitsForAFunctionUntilShortlyBeforeItsDeadline(t *testing.T) {
	type row struct{ timeout, work, returns time.Duration }
	const work = 9*time.Second + 300*time.Millisecond // at a whole second, the release would meet the client's periodic commands
	playEach(t, 1, map[string]row{
		"it finishes":      {20 * time.Second, work, work},
		"it doesn't":       {20 * time.Second, time.Minute, 20*time.Second - commandTimeout},
		"a short deadline": {2 * time.Second, time.Minute, time.Second},
	}, func(s scene, r row) {
		c, begun := s.client("app"), make(chan struct{})
		result := asyncErr(func() error {
			return c.Lock("n").Do(s.Ctx, func(ctx context.Context) error {
				close(begun)
				return chargeFor(context.WithoutCancel(ctx), r.work)
			})
		})
		<-begun
		start := time.Now()
		err := c.Shutdown(s.timeout(r.timeout))
		s.RequireElapsed(start, r.returns, 3, "Shutdown returns")
		if r.returns == r.work {
			require.NoError(s, errors.Join(err, (<-result).Err))
			return
		}
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.Len(s, s.holders("n"), 1)
		<-result
	})
}

func TestStepUnderWithoutCancelFinishesInLayers(t *testing.T) {
	playEach(t, 1, map[string]time.Duration{"it begins before Shutdown": 0, "it begins after the cancellation": commitTime}, func(s scene, delay time.Duration) {
		c := s.client("app")
		result := s.running(func() error {
			return c.Lock("n").Do(s.Ctx, func(ctx context.Context) error {
				time.Sleep(delay)
				return c.Lock("n").Do(context.WithoutCancel(ctx), func(ctx context.Context) error {
					return errors.Join(chargeFor(ctx, commitTime), c.Lock("other").Do(ctx, nothing), onePermit(c).Do(ctx, nothing))
				})
			})
		})
		require.NoError(s, c.Shutdown(noDeadline))
		require.NoError(s, (<-result).Err)
	})
}

func TestShieldedFunctionIsCanceledWhenTheFunctionAroundItEnds(t *testing.T) {
	play(t, func(s scene) {
		c, inner := s.client("app"), make(chan error, 1)
		outer := s.running(func() error {
			return c.Lock("n").Do(s.Ctx, func(ctx context.Context) error {
				go func() { inner <- c.Lock("background").Do(context.WithoutCancel(ctx), awaitCancel) }()
				return awaitCancel(ctx)
			})
		})
		require.NoError(s, c.Shutdown(s.timeout(bubble.Moment)))
		require.ErrorIs(s, (<-outer).Err, holdfast.ErrClosed)
		require.ErrorIs(s, <-inner, holdfast.ErrClosed)
	})
}

func TestHoldThatOutlastsItsFunctionGetsItsTime(t *testing.T) {
	playEach(t, 3, acquirers, func(s scene, run runner) {
		p, deposit := s.clients("app"), make(chan error, 1)
		leader := s.running(func() error {
			return p[0].Election("leader").Run(s.Ctx, func(ctx context.Context, _ relection.Term) error {
				go func() {
					deposit <- run(context.WithoutCancel(ctx), p, func(ctx context.Context) error { return chargeFor(ctx, commitTime) })
				}()
				return awaitCancel(ctx)
			})
		})
		time.Sleep(settle)
		first := s.running(func() error { return errors.Join(process(p).shutDown(s.Ctx)...) })
		time.Sleep(bubble.Moment)
		s.requireShutDown(p) // a second call waits too
		require.NoError(s, errors.Join(<-deposit, (<-first).Err))
		require.ErrorIs(s, (<-leader).Err, holdfast.ErrClosed)
	})
}

func TestFunctionThatBeginsLateInsideAHoldIsCanceled(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		held := take(s, s.Ctx, c.Lock("instance"))
		instance := context.WithoutCancel(held.Context())
		slow := s.running(func() error {
			err := c.Lock("slow").Do(s.Ctx, func(ctx context.Context) error {
				defer time.Sleep(commitTime)
				return awaitCancel(ctx)
			})
			assert.NoError(s, held.Unlock(s.Ctx))
			return err
		})
		first := s.running(func() error { return c.Lock("n").Do(instance, awaitCancel) })
		second := s.running(func() error { return c.Lock("n").Do(instance, awaitCancel) })
		require.NoError(s, c.Shutdown(noDeadline))
		for _, result := range []<-chan bubble.Result{slow, first, second} {
			require.ErrorIs(s, (<-result).Err, holdfast.ErrClosed)
		}
	})
}

func TestWhoMayAcquireDuringShutdown(t *testing.T) {
	play(t, func(s scene) {
		c, other := s.client("app"), s.client("other")
		owner, idleOwner := holdfast.WithOwner(s.Ctx), holdfast.WithOwner(s.Ctx)
		held, owned, permit := take(s, s.Ctx, c.Lock("held")), take(s, owner, c.Lock("owned")), must(onePermit(c).Acquire(s.Ctx))
		released, foreign := take(s, s.Ctx, c.Lock("released")), take(s, s.Ctx, other.Lock("foreign"))
		s.unlock(released)
		shutdown := s.running(func() error { return c.Shutdown(s.Ctx) })
		for name, row := range map[string]struct {
			ctx  context.Context
			want error
		}{
			"inside a hold":                   {held.Context(), nil},
			"inside a permit":                 {permit.Context(), nil},
			"an owner that holds something":   {owner, nil},
			"an owner that holds nothing":     {idleOwner, holdfast.ErrClosed},
			"inside a hold that has ended":    {context.WithoutCancel(released.Context()), holdfast.ErrClosed},
			"inside a hold of another client": {foreign.Context(), holdfast.ErrClosed},
		} {
			require.ErrorIs(s, c.Lock("free").Do(row.ctx, nothing), row.want, name)
			require.ErrorIs(s, c.MultiLock(c.Lock("a"), c.Lock("b")).Do(row.ctx, nothing), row.want, name)
			require.ErrorIs(s, c.ExpirableSemaphore("permits").WithLimit(1).Do(row.ctx, nothing), row.want, name)
			require.ErrorIs(s, acquirers["plain permit"](row.ctx, process{c}, nothing), row.want, name)
			for _, run := range graceful {
				require.ErrorIs(s, run(row.ctx, process{c}, nothing), holdfast.ErrClosed, name)
			}
		}
		s.unlock(owned)
		require.ErrorIs(s, c.Lock("free").Do(owner, nothing), holdfast.ErrClosed, "the owner has finished")
		s.unlock(held)
		require.NoError(s, permit.Release(s.Ctx))
		require.NoError(s, bubble.ErrOf(s.soon(shutdown)))
	})
}

func TestWaiterInsideAHoldIsServedDuringShutdown(t *testing.T) {
	playEach(t, 3, acquirers, func(s scene, run runner) {
		p := s.clients("app")
		rival := s.running(func() error {
			return run(s.Ctx, s.clients("other"), func(ctx context.Context) error { return chargeFor(ctx, commitTime) })
		})
		outer := lockOf(func(p process) rlock.Locker { return p[0].MultiLock(p[0].Lock("o"), p[1].Lock("o"), p[2].Lock("o")) })
		result := s.running(func() error { return outer(s.Ctx, p, func(ctx context.Context) error { return run(ctx, p, nothing) }) })
		s.requireShutDown(p)
		require.NoError(s, errors.Join((<-rival).Err, (<-result).Err))
	})
}

func TestFirstMemberDoesNotAdmitAMultiLock(t *testing.T) {
	playEach(t, 1, map[string]func(context.Context) context.Context{"an owner": holdfast.WithOwner, "no owner": context.WithoutCancel},
		func(s scene, wrap func(context.Context) context.Context) {
			c := s.client("app")
			take(s, s.Ctx, s.client("other").Lock("b"))
			waiter := asyncErr(func() error { return c.MultiLock(c.Lock("a"), c.Lock("b")).Do(wrap(s.Ctx), nothing) })
			for len(s.holders("a")) == 0 {
				time.Sleep(bubble.RoundTrip / 4)
			}
			time.Sleep(2 * bubble.RoundTrip)
			start := time.Now()
			require.NoError(s, c.Shutdown(s.Ctx))
			require.Less(s, time.Since(start), bubble.Moment)
			require.ErrorIs(s, (<-waiter).Err, holdfast.ErrClosed)
		})
}

func TestContextOfEachMemberBelongsToTheFunctionOfAMultiLock(t *testing.T) {
	playEach(t, 1, map[string]string{"first": "a", "middle": "b", "last": "c"}, func(s scene, name string) {
		c := s.client("app")
		around := take(s, s.Ctx, s.client("other").Lock("around"))
		result := s.running(func() error {
			return c.MultiLock(c.Lock("a"), c.Lock("b"), c.Lock("c")).Do(around.Context(), func(ctx context.Context) error {
				member, _ := holdfast.HoldOf(ctx, name)
				inside := must(c.Lock("inside").Lock(member.Context()))
				assert.ErrorIs(s, awaitCancel(member.Context()), context.Canceled)
				assert.ErrorIs(s, context.Cause(member.Context()), holdfast.ErrClosed)
				assert.NoError(s, around.Context().Err(), "that hold isn't the function's")
				time.Sleep(2 * commandTimeout)
				return inside.Unlock(ctx)
			})
		})
		require.ErrorIs(s, c.Shutdown(noDeadline), holdfast.ErrUncertain)
		require.NotEmpty(s, s.holders("inside"), "the function hasn't released it")
		require.ErrorIs(s, (<-result).Err, holdfast.ErrClosed)
	})
}

func TestLeadersConsumerStartsNoChargeDuringShutdown(t *testing.T) {
	play(t, func(s scene) {
		c, interrupted := s.client("app"), 0
		leader := s.running(func() error {
			return c.Election("n").Run(s.Ctx, func(ctx context.Context, _ relection.Term) (err error) {
				for i := 0; err == nil; i++ {
					_, err = c.Idempotent(ctx, fmt.Sprint("order", i), time.Hour, func(ctx context.Context) ([]byte, error) {
						if chargeFor(ctx, commitTime) != nil {
							interrupted++
						}
						return nil, ctx.Err()
					})
				}
				return err
			})
		})
		start := time.Now()
		require.NoError(s, c.Shutdown(s.Ctx))
		require.Less(s, time.Since(start), commitTime)
		require.ErrorIs(s, (<-leader).Err, holdfast.ErrClosed)
		require.Zero(s, interrupted)
	})
}

func TestLeaderAndMemberStopAtTheCancellation(t *testing.T) {
	play(t, func(s scene) {
		c, finish := s.client("app"), make(chan struct{})
		ignore := func() error {
			<-finish
			return nil
		}
		leader := s.running(func() error {
			return c.Election("n").Run(s.Ctx, func(context.Context, relection.Term) error { return ignore() })
		})
		member := s.running(func() error {
			return c.Group("g").Serve(s.Ctx, []string{"1"}, func(context.Context, rgroup.Shard) error { return ignore() })
		})
		time.Sleep(time.Second)
		held, observer := take(s, s.Ctx, c.Lock("held")), s.Connect().Group("g")
		shutdown := s.running(func() error { return c.Shutdown(s.Ctx) })
		require.NoError(s, c.Election("n").IsLeader(s.Ctx))
		require.Len(s, must(observer.Members(s.Ctx)), 1)

		s.unlock(held)
		time.Sleep(bubble.Moment)
		require.ErrorIs(s, c.Election("n").IsLeader(s.Ctx), holdfast.ErrNotLeader)
		require.Empty(s, must(observer.Members(s.Ctx)))
		time.Sleep(2 * lease)
		require.Len(s, s.holders("n"), 1, "its lease is renewed")
		close(finish)
		require.NoError(s, bubble.ErrOf(s.soon(shutdown)))
		require.ErrorIs(s, (<-leader).Err, holdfast.ErrClosed)
		require.ErrorIs(s, (<-member).Err, holdfast.ErrClosed)
	})
}

func TestQuorumsFunctionCoversAHoldOfAClientWithoutAMember(t *testing.T) {
	playOn(t, 3, func(s scene) {
		p := s.clients("app")
		s.must(s.clients("other")[2].Lock("n").Lock(s.Ctx))
		result := s.running(func() error {
			return runners["quorum"](s.Ctx, p, func(ctx context.Context) error {
				h := must(p[2].Lock("inside").Lock(ctx))
				time.Sleep(2 * commandTimeout)
				return h.Unlock(ctx)
			})
		})
		require.NoError(s, p[2].Shutdown(s.timeout(time.Minute)))
		require.NoError(s, (<-result).Err)
	})
}

func TestShutdownWithAContextThatHasEndedReleases(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		leader := s.running(func() error {
			return c.Election("n").Run(s.Ctx, func(ctx context.Context, _ relection.Term) error { return awaitCancel(ctx) })
		})
		require.NoError(s, c.Shutdown(task.CanceledContext))
		require.Empty(s, s.holders("n"))
		require.ErrorIs(s, (<-leader).Err, holdfast.ErrClosed)
	})
}

func TestShutdownWithTheContextOfAHoldOutlastsItsCancellation(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		h := take(s, s.Ctx, c.Lock("n"))
		context.AfterFunc(h.Context(), func() {
			time.Sleep(commitTime)
			assert.NoError(s, h.Unlock(s.Ctx))
		})
		require.NoError(s, c.Shutdown(h.Context()))
		require.Empty(s, s.keys(""))
	})
}

func TestShutdownReturnsOnTimeWithATicketAndAHungRedis(t *testing.T) {
	playEach(t, 1, map[string]string{"fair": "fair", "write": "write"}, func(s scene, kind string) {
		p, other := s.clients("app"), s.clients("other")
		rival := s.running(func() error {
			return runners[kind](s.Ctx, other, func(ctx context.Context) error { return chargeFor(ctx, lease) })
		})
		waiter := s.running(func() error { return runners[kind](s.Ctx, p, nothing) })
		time.Sleep(settle)
		s.Link(p[0]).Silence()
		start := time.Now()
		require.ErrorIs(s, p[0].Shutdown(s.timeout(time.Second)), holdfast.ErrUncertain)
		require.LessOrEqual(s, time.Since(start), time.Second+lateBy)
		require.ErrorIs(s, (<-waiter).Err, holdfast.ErrClosed)
		<-rival
	})
}

func TestLongestShutdownWithoutADeadline(t *testing.T) {
	play(t, func(s scene) {
		p := s.clients("app")
		take(s, s.Ctx, p[0].Lock("held"))
		result := s.running(func() error {
			return graceful["Idempotent"](s.Ctx, p, func(ctx context.Context) error { return chargeFor(context.WithoutCancel(ctx), lease) })
		})
		s.Link(p[0]).Silence()
		start := time.Now()
		require.ErrorIs(s, p[0].Shutdown(noDeadline), holdfast.ErrUncertain)
		require.LessOrEqual(s, time.Since(start), graceTime+2*commandTimeout+2100*time.Millisecond)
		<-result
	})
}

func TestShutdownThatIsOvertakenSaysSo(t *testing.T) {
	playEach(t, 1, map[string]func(s scene, c *holdfast.Client){
		"Close": func(s scene, c *holdfast.Client) { require.NoError(s, c.Close()) },
		"a second Shutdown": func(s scene, c *holdfast.Client) {
			require.ErrorIs(s, c.Shutdown(s.timeout(bubble.Moment)), holdfast.ErrUncertain)
		},
	}, func(s scene, overtake func(scene, *holdfast.Client)) {
		p := s.clients("app")
		result := s.running(func() error {
			return runners["plain"](s.Ctx, p, func(ctx context.Context) error { return chargeFor(context.WithoutCancel(ctx), time.Second) })
		})
		charge := s.running(func() error { return graceful["Idempotent"](s.Ctx, p, awaitCancel) })
		shutdown := s.running(func() error { return p[0].Shutdown(s.Ctx) })
		overtake(s, p[0])
		require.ErrorIs(s, bubble.ErrOf(s.soon(shutdown)), holdfast.ErrUncertain)
		_, _ = <-result, <-charge
	})
}

func TestShutdownThatCloseOvertakesNamesHoldsWithoutAFunction(t *testing.T) {
	play(t, func(s scene) {
		p := s.clients("app")
		take(s, s.Ctx, p[0].Lock("n"))
		charge := s.running(func() error { return graceful["Ensure"](s.Ctx, p, awaitCancel) })
		shutdown := s.running(func() error { return p[0].Shutdown(s.Ctx) })
		require.NoError(s, p[0].Close())
		require.ErrorIs(s, bubble.ErrOf(s.soon(shutdown)), holdfast.ErrUncertain)
		require.ErrorIs(s, p[0].Shutdown(s.Ctx), holdfast.ErrUncertain, "the lock is still left")
		<-charge
	})
}

func TestShutdownReturnsTheRefusalOfAFunctionsRelease(t *testing.T) {
	playEach(t, 1, map[string]string{"permit": "permit", "lock": "plain"}, func(s scene, kind string) {
		proxy, c := s.ConnectVia(holdfast.WithoutReports())
		result := s.running(func() error { return runners[kind](s.Ctx, process{c}, awaitCancel) })
		proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("NOPERM this user has no permissions to run the 'evalsha' command")})
		err := c.Shutdown(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrDenied)
		require.ErrorContains(s, err, "NOPERM")
		<-result
	})
}

func TestEnsureInAGraceDoesNotShareARefusal(t *testing.T) {
	play(t, func(s scene) {
		c, fails := s.client("app"), make(chan struct{})
		var creations atomic.Int32
		load := func(context.Context) (int, bool, error) {
			select {
			case <-fails: // Shutdown begins during the load of the second attempt
				time.Sleep(commitTime)
			default:
			}
			return 0, false, nil
		}
		create := func(context.Context) (int, error) {
			if creations.Add(1) == 1 {
				<-fails
				return 0, assert.AnError
			}
			return 1, nil
		}
		ensure := func(ctx context.Context) error { return bubble.ErrOf(holdfast.Ensure(ctx, c, "token", load, create)) }
		outside := func() error { return ensure(s.Ctx) }
		first := s.running(outside)
		// Any caller may begin the second attempt, so the insider waits among outsiders.
		before := s.running(outside)
		insider := s.running(func() error { return graceful["Idempotent"](s.Ctx, process{c}, ensure) })
		after := s.running(outside)
		close(fails)
		require.ErrorIs(s, (<-first).Err, assert.AnError)
		time.Sleep(bubble.Moment)
		require.NoError(s, c.Shutdown(s.Ctx))
		require.ErrorIs(s, (<-before).Err, holdfast.ErrClosed)
		require.ErrorIs(s, (<-after).Err, holdfast.ErrClosed)
		require.NoError(s, (<-insider).Err)
	})
}

func TestShutdownNeedsLinearMemoryForTheFunctionsOfOneOwner(t *testing.T) {
	allocated := func(functions int) (bytes uint64) {
		playSerially(t, func(s scene) {
			c, owner := s.Connect(holdfast.WithoutReports()), holdfast.WithOwner(s.Ctx)
			var all, begun sync.WaitGroup
			begun.Add(functions)
			for i := range functions {
				all.Go(func() {
					assert.ErrorIs(s, c.Lock(fmt.Sprint(i%10)).Do(owner, func(ctx context.Context) error {
						begun.Done()
						defer time.Sleep(2 * commandTimeout)
						return awaitCancel(ctx)
					}), holdfast.ErrClosed)
				})
			}
			begun.Wait()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			require.ErrorIs(s, c.Shutdown(noDeadline), holdfast.ErrUncertain)
			runtime.ReadMemStats(&after)
			bytes = after.TotalAlloc - before.TotalAlloc
			all.Wait()
		})
		return bytes
	}
	require.Less(t, allocated(1600), 8*allocated(400))
}

func TestErrorOfShutdownIsShort(t *testing.T) {
	playEach(t, 1, map[string]time.Duration{"its context ends": commandTimeout, "Redis hangs": lease}, func(s scene, timeout time.Duration) {
		c := s.Connect(holdfast.WithoutReports())
		for i := range 200 {
			if h := take(s, s.Ctx, c.Lock(fmt.Sprint(i)), holdfast.Lease(time.Hour)); i%2 == 0 {
				unlockAtCancel(h)
			}
		}
		s.Link(c).Silence()
		err := c.Shutdown(s.timeout(timeout))
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.Less(s, len(err.Error()), 1500)
	})
}
