package primitives

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// These tests are about holds and permits without a function, which only their holders release.

const (
	// deployTimeout is the deadline that the manual gives Shutdown.
	deployTimeout = 15 * time.Second
	leftWarning   = "Shutdown has left holds to expire"
)

// unlockAtCancel is a holder that stops as soon as its context is canceled.
func unlockAtCancel(h *holdfast.Hold) {
	context.AfterFunc(h.Context(), func() { _ = h.Unlock(h.Context()) }) // the tests check the error of Shutdown
}

// explicitHold is a hold or permit.
type explicitHold struct {
	context func() context.Context
	release func(context.Context) error
	detach  func() (string, error)
}

type holdTaker func(ctx context.Context, p process, opts ...rlock.Option) (explicitHold, error)

func lockTaker(lock func(p process) rlock.Locker) holdTaker {
	return func(ctx context.Context, p process, opts ...rlock.Option) (explicitHold, error) {
		h, err := lock(p).Lock(ctx, opts...)
		return explicitHold{h.Context, h.Unlock, h.Detach}, err
	}
}

func quorumOf(p process) rlock.Locker {
	return rlock.Quorum(p[0].Lock("x"), p[1].Lock("x"), p[2].Lock("x"))
}

// holdTakers acquire "x" exclusively. The first client has a part of each hold.
var holdTakers = map[string]holdTaker{
	"plain":  lockTaker(func(p process) rlock.Locker { return p[0].Lock("x") }),
	"fair":   lockTaker(func(p process) rlock.Locker { return p[0].FairLock("x") }),
	"write":  lockTaker(func(p process) rlock.Locker { return p[0].RWLock("x").Write() }),
	"multi":  lockTaker(func(p process) rlock.Locker { return p[0].MultiLock(p[0].Lock("x"), p[0].Lock("y")) }),
	"quorum": lockTaker(quorumOf),
	"quorum in a multi": lockTaker(func(p process) rlock.Locker {
		return p[0].MultiLock(quorumOf(p), p[1].Lock("y"))
	}),
	"quorum of multis": lockTaker(func(p process) rlock.Locker {
		both := func(c *holdfast.Client) rlock.Locker { return opaque{c.MultiLock(c.Lock("x"), c.Lock("y"))} }
		return rlock.Quorum(both(p[0]), both(p[1]), both(p[2]))
	}),
	"owner": func(ctx context.Context, p process, opts ...rlock.Option) (explicitHold, error) {
		return lockTaker(func(p process) rlock.Locker { return p[0].Lock("x") })(holdfast.WithOwner(ctx), p, opts...)
	},
	"permit": func(ctx context.Context, p process, opts ...rlock.Option) (explicitHold, error) {
		permit, err := p[0].ExpirableSemaphore("x").WithLimit(1).Acquire(ctx, opts...)
		return explicitHold{permit.Context, permit.Release, permit.Detach}, err
	},
}

// requireTaken requires that another process can't acquire what take has acquired.
func (s scene) requireTaken(take holdTaker) {
	s.Helper()
	_, err := take(s.Ctx, s.clients("rival"), holdfast.Wait(bubble.Moment))
	require.ErrorIs(s, err, holdfast.ErrNotAcquired)
}

func TestShutdownLosesNoUpdateOfWorkThatIgnoresItsContext(t *testing.T) {
	type row struct {
		run  runner
		work time.Duration
	}
	rows := map[string]row{"ByName": {func(ctx context.Context, p process, fn func(context.Context) error) error {
		if err := p[0].ByName().Lock(ctx, "n"); err != nil {
			return err
		}
		return errors.Join(fn(ctx), p[0].ByName().Unlock(ctx, "n"))
	}, 8 * time.Second}}
	for name, run := range acquirers {
		rows[name] = row{run, 5 * time.Second}
	}
	playEach(t, 3, rows, func(s scene, r row) {
		old, next := s.clients("old"), s.clients("next")
		var balance atomic.Int64
		deposit := func(context.Context) error {
			before := balance.Load()
			time.Sleep(r.work)
			balance.Store(before + 10)
			return nil
		}
		first := s.running(func() error { return r.run(s.Ctx, old, deposit) })
		second := s.running(func() error { return r.run(s.timeout(lease), next, deposit) })
		start := time.Now()
		require.NoError(s, errors.Join(process(old).shutDown(s.timeout(deployTimeout))...))
		require.Less(s, time.Since(start), r.work+bubble.Moment)
		require.NoError(s, errors.Join((<-first).Err, (<-second).Err))
		require.EqualValues(s, 20, balance.Load())
	})
}

// Only the first client shuts down. The test waits for Done, because Err would check the members of a quorum by itself.
func TestHolderCleansUpAfterItsContextHasEnded(t *testing.T) {
	playEach(t, 3, holdTakers, func(s scene, take holdTaker) {
		p := s.clients("app")
		h, start := must(take(s.Ctx, p)), time.Now()
		ctx := h.context()
		shutdown := asyncErr(func() error { return p[0].Shutdown(s.timeout(3 * lease)) })
		<-ctx.Done()
		s.RequireElapsed(start, commandTimeout, 0, "the context ends")
		require.ErrorIs(s, context.Cause(ctx), holdfast.ErrClosed)

		time.Sleep(2 * lease)
		s.requireTaken(take)
		require.Empty(s, shutdown)
		require.NoError(s, h.release(ctx))
		require.NoError(s, bubble.ErrOf(s.soon(shutdown)))
		must(take(s.timeout(bubble.Moment), s.clients("next")))
		require.Empty(s, s.logged(leftWarning))
	})
}

func TestContextThatIsCreatedAfterTheCancellationHasEnded(t *testing.T) {
	playEach(t, 3, holdTakers, func(s scene, take holdTaker) {
		p := s.clients("app")
		h := must(take(s.Ctx, p))
		shutdown := asyncErr(func() error { return p[0].Shutdown(noDeadline) })
		time.Sleep(commandTimeout + bubble.Moment)
		require.True(s, task.IsClosed(h.context().Done()))
		require.ErrorIs(s, context.Cause(h.context()), holdfast.ErrClosed)
		require.NoError(s, errors.Join(h.release(h.context()), (<-shutdown).Err))
	})
}

func TestCanceledHolderCanDetach(t *testing.T) {
	playEach(t, 1, map[string]string{"plain": "plain", "fair": "fair", "multi": "multi", "permit": "permit"}, func(s scene, kind string) {
		p := s.clients("app")
		h := must(holdTakers[kind](s.Ctx, p))
		shutdown := asyncErr(func() error { return p[0].Shutdown(noDeadline) })
		<-h.context().Done()
		handle := must(h.detach())
		require.NoError(s, bubble.ErrOf(s.soon(shutdown)))
		s.requireTaken(holdTakers[kind])
		if next := s.client("next"); kind == "permit" {
			require.NoError(s, must(next.ExpirableSemaphore("x").WithLimit(1).Resume(s.Ctx, handle)).Release(s.Ctx))
		} else {
			s.unlock(must(next.Resume(s.Ctx, handle)))
		}
	})
}

func TestLastStepAwaitsAReleaseOrDetachInFlight(t *testing.T) {
	ends := map[string]func(explicitHold) error{
		"release": func(h explicitHold) error { return h.release(context.Background()) },
		"Detach":  func(h explicitHold) error { return bubble.ErrOf(h.detach()) },
	}
	t.Parallel()
	for name, end := range ends {
		for _, kind := range []string{"plain", "permit"} {
			playAs(t, name+"/"+kind, func(s scene) {
				proxy, c := s.ConnectVia(holdfast.WithoutReports())
				h := must(holdTakers[kind](s.Ctx, process{c}))
				shutdown := asyncErr(func() error { return c.Shutdown(noDeadline) })
				time.Sleep(2*commandTimeout - bubble.Moment)
				proxy.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.Delay(time.Second / 2)})
				require.NoError(s, errors.Join(end(h), (<-shutdown).Err))
			})
		}
	}
}

func TestLastStepAwaitsAReleaseByID(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia(holdfast.WithoutReports())
		id := must(onePermit(c).Acquire(s.Ctx)).ID()
		shutdown := asyncErr(func() error { return c.Shutdown(noDeadline) })
		time.Sleep(2*commandTimeout - bubble.Moment)
		proxy.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.Delay(time.Second / 2)})
		require.NoError(s, errors.Join(onePermit(c).Release(s.Ctx, id), (<-shutdown).Err))
	})
}

func TestWhatIsNeverReleasedIsLeftToExpire(t *testing.T) {
	playEach(t, 3, holdTakers, func(s scene, take holdTaker) {
		p := s.clients("app")
		h, start := must(take(s.Ctx, p)), time.Now()
		err := process(p).shutDown(noDeadline)[0]
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.ErrorContains(s, err, "shutdown_holds_test.go")
		s.RequireElapsed(start, 2*commandTimeout, 4, "Shutdown returns")
		s.requireTaken(take)
		require.ErrorIs(s, context.Cause(h.context()), holdfast.ErrClosed)
		require.ErrorIs(s, h.release(s.Ctx), holdfast.ErrClosed)
		must(take(s.timeout(lease), s.clients("next")))
	})
}

func TestCooldownOutlastsADeploy(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("old")
		s.must(c.Lock("reminder").TryLock(s.Ctx, holdfast.Lease(time.Hour)))
		start := time.Now()
		err := c.Shutdown(s.timeout(deployTimeout))
		require.ErrorIs(s, bubble.ErrOf(s.client("next").Lock("reminder").TryLock(s.Ctx)), holdfast.ErrNotAcquired)
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.Less(s, time.Since(start), deployTimeout-commandTimeout+bubble.Moment)
	})
}

func TestCooldownOfAtLeastDelaysNoShutdown(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("old")
		s.unlock(s.must(c.Lock("reminder").TryLock(s.Ctx, holdfast.AtLeast(time.Hour))))
		require.NoError(s, c.Shutdown(s.timeout(bubble.Moment)))
		require.ErrorIs(s, bubble.ErrOf(s.client("next").Lock("reminder").TryLock(s.Ctx)), holdfast.ErrNotAcquired)
	})
}

func TestExpiredLeaseKeepsItsMargin(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("old")
		<-s.must(c.Lock("n").TryLock(s.Ctx, holdfast.Lease(time.Minute))).Context().Done()
		start := time.Now()
		require.NoError(s, c.Shutdown(noDeadline))
		s.RequireElapsed(start, time.Minute/100, 3, "Shutdown returns")
	})
}

func TestOverdueHoldIsReleasedAfterItsMargin(t *testing.T) {
	playEach(t, 3, holdTakers, func(s scene, take holdTaker) {
		const atMost, margin = 4 * time.Second, lease / 100
		p := s.clients("app")
		must(take(s.Ctx, p, holdfast.AtMost(atMost)))
		start := time.Now()
		s.requireShutDown(p)
		require.InDelta(s, atMost+margin, time.Since(start), float64(bubble.Moment))
		must(take(s.timeout(bubble.Moment), s.clients("next")))
	})
}

func TestShutdownAwaitsALongMarginOfAnOverdueHold(t *testing.T) {
	playEach(t, 1, map[string]string{"plain": "plain", "permit": "permit"}, func(s scene, kind string) {
		c := s.client("app", holdfast.WithLease(10*time.Minute))
		must(holdTakers[kind](s.Ctx, process{c}, holdfast.AtMost(time.Second)))
		require.NoError(s, c.Shutdown(s.timeout(deployTimeout)))
		must(holdTakers[kind](s.timeout(bubble.Moment), s.clients("next")))
	})
}

// In a burst, a reply takes longer than a call with a canceled context would wait.
func TestReleaseWithTheCanceledContextWaitsForItsReply(t *testing.T) {
	releases := map[string]func(scene, *holdfast.Client) func(context.Context) error{
		"by ID": func(s scene, c *holdfast.Client) func(context.Context) error {
			id := must(onePermit(c).Acquire(s.Ctx)).ID()
			return func(ctx context.Context) error { return onePermit(c).Release(ctx, id) }
		},
		"plain permit": func(s scene, c *holdfast.Client) func(context.Context) error {
			sem := c.Semaphore("pool").WithDefault(1)
			require.NoError(s, sem.Acquire(s.Ctx, 1))
			return func(ctx context.Context) error { return sem.Release(ctx, 1) }
		},
	}
	for _, kind := range []string{"plain", "multi", "permit"} {
		releases[kind] = func(s scene, c *holdfast.Client) func(context.Context) error {
			return must(holdTakers[kind](s.Ctx, process{c})).release
		}
	}
	playEach(t, 1, releases, func(s scene, acquire func(scene, *holdfast.Client) func(context.Context) error) {
		proxy, c := s.ConnectVia(holdfast.WithoutReports())
		outer, release := take(s, s.Ctx, c.Lock("outer")), acquire(s, c)
		shutdown := asyncErr(func() error { return c.Shutdown(noDeadline) })
		<-outer.Context().Done()
		proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Delay(time.Second / 2)})
		require.NoError(s, release(outer.Context()))
		require.NoError(s, errors.Join(c.Lock("outer").Unlock(outer.Context()), (<-shutdown).Err))
	})
}

func TestHoldThatOnlyItsOwnerAdmitsLateIsCanceled(t *testing.T) {
	playEach(t, 1, map[string]string{"plain": "plain", "permit": "permit"}, func(s scene, kind string) {
		p, owner := s.clients("app"), holdfast.WithOwner(s.Ctx)
		first := take(s, owner, p[0].Lock("first"))
		shutdown := asyncErr(func() error { return p[0].Shutdown(noDeadline) })
		<-first.Context().Done()
		late := must(holdTakers[kind](owner, p))
		require.ErrorIs(s, context.Cause(late.context()), holdfast.ErrClosed)
		require.NoError(s, late.release(owner))

		shielded := must(holdTakers[kind](context.WithoutCancel(first.Context()), p))
		require.NoError(s, chargeFor(shielded.context(), commitTime), "the holder cleans up under it")
		require.NoError(s, errors.Join(shielded.release(owner), first.Unlock(owner), (<-shutdown).Err))
	})
}

func TestLateHoldInsideAHoldOfAnotherClientIsCanceled(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		owner := holdfast.WithOwner(take(s, s.Ctx, s.client("other").Lock("foreign")).Context())
		first := take(s, owner, c.Lock("first"))
		shutdown := asyncErr(func() error { return c.Shutdown(noDeadline) })
		<-first.Context().Done()
		late := take(s, owner, c.Lock("late"))
		require.ErrorIs(s, context.Cause(late.Context()), holdfast.ErrClosed)
		require.NoError(s, errors.Join(late.Unlock(owner), first.Unlock(owner), (<-shutdown).Err))
	})
}

// Close then follows the cancellation at once.
func TestBareMajorityEndsIfShutdownSkipsItsWaits(t *testing.T) {
	playOn(t, 3, func(s scene) {
		p := s.clients("app")
		s.must(s.clients("other")[2].Lock("x").Lock(s.Ctx))
		done := take(s, s.Ctx, quorumOf(p)).Context().Done()
		ctx, cancel := context.WithCancel(noDeadline)
		time.AfterFunc(time.Second, cancel)
		require.ErrorIs(s, p[0].Shutdown(ctx), holdfast.ErrUncertain)
		time.Sleep(bubble.Moment)
		require.True(s, task.IsClosed(done))
	})
}

// A member that was extended alone outlasts the hold. The cause of the hold's context can't show the expiry.
func TestExpiredMultiLockReleasesItsMembersAfterItsContextWasCanceled(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		multi := c.MultiLock(c.Lock("x"), c.Lock("y"))
		ctx, cancel := context.WithCancel(s.Ctx)
		member, _ := holdfast.HoldOf(take(s, ctx, multi, holdfast.Lease(time.Second)).Context(), "y")
		require.NoError(s, member.Extend(s.Ctx, time.Hour))
		cancel()
		time.Sleep(2 * time.Second)
		s.unlock(s.must(multi.TryLock(s.Ctx)))
	})
}

func TestShutdownDoesNotInterruptAReleaseInsideAHold(t *testing.T) {
	playEach(t, 1, map[string]string{"plain": "plain", "multi": "multi", "permit": "permit"}, func(s scene, kind string) {
		p := s.clients("app")
		outer := take(s, s.Ctx, p[0].Lock("outer"))
		inner := must(holdTakers[kind](outer.Context(), p))
		shutdown := asyncErr(func() error { return p[0].Shutdown(noDeadline) })
		s.Link(p[0]).SetRoundTrip(bubble.Moment)
		time.Sleep(commandTimeout - bubble.Moment/2)
		require.NoError(s, inner.release(outer.Context()))
		require.NoError(s, errors.Join(outer.Unlock(s.Ctx), (<-shutdown).Err))
	})
}

func TestQuorumOutlastsTheCloseOfOneClient(t *testing.T) {
	playOn(t, 3, func(s scene) {
		p := s.clients("app")
		h := take(s, s.Ctx, quorumOf(p))
		time.Sleep(bubble.Moment)
		done := h.Context().Done()
		require.NoError(s, p[0].Close())
		time.Sleep(lease)
		require.False(s, task.IsClosed(done))
		require.NoError(s, p[1].Close())
		<-done
	})
}

func TestLateMemberCancelsAQuorum(t *testing.T) {
	playOn(t, 3, func(s scene) {
		p := s.clients("app")
		require.NoError(s, p[2].Lock("warm").Do(s.Ctx, nothing))
		s.Link(p[2]).SetRoundTrip(bubble.Moment)
		h := take(s, s.Ctx, quorumOf(p))
		unlockAtCancel(h)
		time.Sleep(time.Second)
		require.NoError(s, p[2].Shutdown(noDeadline))
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrClosed)
	})
}

func TestDeploysDuringLongWorkLeakNoPlainPermit(t *testing.T) {
	type acquire func(s scene, c *holdfast.Client) (permits int64)
	type row struct {
		acquire acquire
		work    time.Duration
	}
	playEach(t, 1, map[string]row{
		"Acquire": {func(s scene, c *holdfast.Client) int64 {
			require.NoError(s, c.Semaphore("pool").Acquire(s.Ctx, 1))
			return 1
		}, 5 * time.Second},
		"Drain": {func(s scene, c *holdfast.Client) int64 { return must(c.Semaphore("pool").Drain(s.Ctx)) }, time.Second},
	}, func(s scene, r row) {
		pool := s.Connect().Semaphore("pool")
		require.True(s, must(pool.TrySetPermits(s.Ctx, 3)))
		for range 3 {
			c := s.client("app")
			n := r.acquire(s, c)
			shutdown := asyncErr(func() error { return c.Shutdown(s.timeout(deployTimeout)) })
			time.Sleep(r.work)
			require.ErrorIs(s, bubble.ErrOf(c.Semaphore("pool").Drain(s.Ctx)), holdfast.ErrClosed)
			assert.NoError(s, c.Semaphore("pool").Release(s.Ctx, n))
			require.NoError(s, bubble.ErrOf(s.soon(shutdown)))
		}
		require.EqualValues(s, 3, must(pool.Available(s.Ctx)))
	})
}

func TestClientWithoutLoggerLogsWhatShutdownLeaves(t *testing.T) {
	playWithDefaultLog(t, "holds", 1, func(s scene) {
		c := s.Connect()
		s.must(c.Lock("oldest").Lock(s.Ctx))
		must(onePermit(c).Acquire(s.Ctx))
		other := asyncErr(func() error { return c.Shutdown(noDeadline) })
		require.ErrorIs(s, c.Shutdown(noDeadline), holdfast.ErrUncertain)
		require.ErrorIs(s, (<-other).Err, holdfast.ErrUncertain)
		require.Len(s, s.logged(""), 1)
		require.Regexp(s, leftWarning+".* holds=2 name=oldest taken=primitives/shutdown_holds_test.go:", s.logged("")[0])
	})
	playWithDefaultLog(t, "plain permits", 1, func(s scene) {
		c := s.Connect()
		require.NoError(s, c.Semaphore("pool").WithDefault(3).Acquire(s.Ctx, 2))
		require.NoError(s, c.Shutdown(noDeadline))
		require.Len(s, s.logged("key=pool permits=2"), 1)
	})
}

func TestHookGetsTheRefusalOfAFunctionWithAGrace(t *testing.T) {
	playEach(t, 1, graceful, func(s scene, run runner) {
		var results []error
		c := s.Connect(holdfast.WithInstrumentation(holdfast.Instrumentation{Wait: func(about holdfast.Subject) func(string, error) {
			return func(_ string, err error) {
				if about.Name == "g" && !about.Inner {
					results = append(results, err)
				}
			}
		}}))
		h := take(s, s.Ctx, c.Lock("n"))
		shutdown := s.running(func() error { return c.Shutdown(s.Ctx) })
		require.ErrorIs(s, run(h.Context(), process{c}, nothing), holdfast.ErrClosed)
		require.Len(s, results, 1)
		require.ErrorIs(s, results[0], holdfast.ErrClosed)
		require.NoError(s, errors.Join(h.Unlock(s.Ctx), (<-shutdown).Err))
	})
}
