package primitives

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// setPermits returns the expirable semaphore of c, with n permits.
func setPermits(s scene, c *holdfast.Client, n int64) *rsemaphore.Expirable {
	s.Helper()
	e := c.ExpirableSemaphore(name)
	require.NoError(s, e.SetPermits(s.Ctx, n))
	return e
}

func takePermits(s scene, e *rsemaphore.Expirable, n int, opts ...rsemaphore.Option) []*rsemaphore.Permit {
	s.Helper()
	permits, err := e.AcquireN(s.Ctx, n, opts...)
	require.NoError(s, err)
	return permits
}

func taking(e *rsemaphore.Expirable, n int) permittest.Call {
	return func(ctx context.Context) error { return bubble.ErrOf(e.AcquireN(ctx, n)) }
}

// requireLostAtRenewal requires that the next renewal finds the permit missing.
func requireLostAtRenewal(s scene, p *rsemaphore.Permit) {
	s.Helper()
	time.Sleep(renewal + bubble.RoundTrip)
	require.ErrorIs(s, context.Cause(p.Context()), holdfast.ErrLost)
}

var unknownID = strings.Repeat("0", 32)

func TestMorePermitsWakeWaitersAtOnce(t *testing.T) {
	t.Parallel()
	for change, do := range map[string]func(context.Context, *holdfast.Client) error{
		"plain TrySetPermits": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(c.Semaphore(name).TrySetPermits(ctx, 2))
		},
		"plain AddPermits": func(ctx context.Context, c *holdfast.Client) error { return c.Semaphore(name).AddPermits(ctx, 2) },
		"plain Release":    func(ctx context.Context, c *holdfast.Client) error { return c.Semaphore(name).Release(ctx, 2) },
		"plain WithDefault": func(ctx context.Context, c *holdfast.Client) error {
			return c.Semaphore(name).WithDefault(2).Release(ctx, 1)
		},
		"expirable TrySetPermits": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(c.ExpirableSemaphore(name).TrySetPermits(ctx, 2))
		},
		"expirable AddPermits": func(ctx context.Context, c *holdfast.Client) error {
			return c.ExpirableSemaphore(name).AddPermits(ctx, 2)
		},
		"expirable SetPermits": func(ctx context.Context, c *holdfast.Client) error {
			return c.ExpirableSemaphore(name).SetPermits(ctx, 2)
		},
	} {
		t.Run(change, func(t *testing.T) {
			playPermits(t, func(s scene) {
				c, done := s.Connect(), make(chan error, 3)
				acquire := taking(c.ExpirableSemaphore(name), 1)
				if strings.HasPrefix(change, "plain") {
					acquire = func(ctx context.Context) error { return c.Semaphore(name).Acquire(ctx, 1) }
				}
				for range cap(done) {
					go func() { done <- acquire(s.Ctx) }()
				}
				time.Sleep(settle)
				require.NoError(s, do(s.Ctx, s.Connect()))
				start := time.Now()
				require.NoError(s, errors.Join(<-done, <-done))
				s.RequireElapsed(start, 0, 2, "two waiters passed")
				time.Sleep(settle)
				require.Empty(s, done)
			})
		})
	}
}

// Until the number of permits is set, a wait that times out says so.
func TestUnsetSemaphoreIsReportedAfterAWait(t *testing.T) {
	playPermits(t, func(s scene) {
		sem := s.Connect().Semaphore(name)
		for _, unset := range []bool{true, false} {
			var refused *holdfast.NotAcquiredError
			require.ErrorAs(s, sem.TryAcquire(s.Ctx, 1, holdfast.Wait(time.Second)), &refused)
			require.Equal(s, unset, refused.Unset)
			require.NoError(s, bubble.ErrOf(sem.TrySetPermits(s.Ctx, 0)))
		}
	})
}

// The holder's context ends one margin before its lease, and a waiter gets the permit when the lease ends.
func TestWaiterWakesWhenAPermitExpires(t *testing.T) {
	t.Parallel()
	for variant, with := range map[string]func(*rsemaphore.Expirable, int64) *rsemaphore.Expirable{
		"WithDefault": (*rsemaphore.Expirable).WithDefault,
		"WithLimit":   (*rsemaphore.Expirable).WithLimit,
	} {
		t.Run(variant, func(t *testing.T) {
			playPermits(t, func(s scene) {
				const fixed = 2 * time.Second
				holder, waiter := with(s.Connect().ExpirableSemaphore(name), 2), with(s.Connect().ExpirableSemaphore(name), 2)
				takePermits(s, holder, 1, rsemaphore.Lease(time.Hour))
				start := time.Now()
				p := takePermits(s, holder, 1, rsemaphore.Lease(fixed))[0]
				done := blocked(s.Ctx, s, taking(waiter, 1))

				<-p.Context().Done()
				s.RequireElapsed(start, fixed-fixed/100, 0, "the holder's context ended")
				require.ErrorIs(s, context.Cause(p.Context()), holdfast.ErrLost)
				require.Zero(s, p.ExpiresAt())
				require.NoError(s, <-done)
				s.RequireElapsed(start, fixed, 3, "the waiter passed")
				require.ErrorIs(s, p.Release(s.Ctx), holdfast.ErrLost)
				require.Equal(s, 2, number(s, waiter.Acquired))
			})
		})
	}
}

// The permits of one name are renewed in one command, even if they are unreachable. Those of a client that dies
// become free, and a limit leaves no key behind.
func TestPermitsAreRenewedUntilTheProcessEnds(t *testing.T) {
	playPermits(t, func(s scene) {
		const size = 20
		proxy, c := s.ConnectVia(holdfast.WithoutReports())
		e, watcher := c.ExpirableSemaphore(name).WithLimit(size), s.Connect(holdfast.WithoutReports()).ExpirableSemaphore(name).WithLimit(size)
		takePermits(s, e, 1, rsemaphore.Lease(renewal))
		takePermits(s, e, size-2)
		p := takePermits(s, e, 1)[0]
		runtime.GC()
		time.Sleep(renewal / 2)
		sent := proxy.Add(faultproxy.Rule{Match: anyScript})
		time.Sleep(4 * renewal)
		require.Equal(s, 4, sent.Hits())
		require.Equal(s, 1, number(s, watcher.Available))
		require.NoError(s, p.Context().Err())

		proxy.Blackhole(true)
		expires := p.ExpiresAt()
		<-p.Context().Done()
		s.RequireElapsed(expires, 0, 0, "the context ended")
		require.ErrorIs(s, context.Cause(p.Context()), holdfast.ErrLost)
		require.Equal(s, 1, number(s, watcher.Available))
		time.Sleep(margin + bubble.RoundTrip)
		require.Equal(s, size, number(s, watcher.Available))
		time.Sleep(time.Second)
		require.Empty(s, s.Servers[0].DB().Keys())
	})
}

func TestHolderLearnsOfADeletedSemaphoreAtItsRenewal(t *testing.T) {
	playPermits(t, func(s scene) {
		p := takePermits(s, setPermits(s, s.Connect(), 1), 1)[0]
		require.NoError(s, bubble.ErrOf(s.Connect().ExpirableSemaphore(name).Delete(s.Ctx)))
		requireLostAtRenewal(s, p)
	})
}

// Each Acquired is followed by one Released or one HoldLost.
func TestPermitsAreObserved(t *testing.T) {
	playPermits(t, func(s scene) {
		var mu sync.Mutex
		balance, counts := map[string]int{}, map[string]int{}
		c := s.Connect(holdfast.WithObserver(func(e holdfast.Event) {
			mu.Lock()
			defer mu.Unlock()
			counts[reflect.TypeOf(e).Name()]++
			switch e.(type) {
			case holdfast.Acquired:
				balance[e.About().Owner]++
			case holdfast.Released, holdfast.HoldLost:
				balance[e.About().Owner]--
			}
		}))
		e := setPermits(s, c, 6)
		ps := takePermits(s, e, 6)
		require.ErrorIs(s, bubble.ErrOf(e.TryAcquire(s.Ctx)), holdfast.ErrNotAcquired)
		require.NoError(s, ps[0].Release(s.Ctx))
		require.NoError(s, e.Release(s.Ctx, ps[1].ID()))
		require.NoError(s, bubble.ErrOf(ps[2].Detach()))
		require.NoError(s, s.Connect().ExpirableSemaphore(name).Release(s.Ctx, ps[3].ID(), ps[4].ID()))
		require.ErrorIs(s, ps[3].Release(s.Ctx), holdfast.ErrLost)
		requireLostAtRenewal(s, ps[4])
		require.ErrorIs(s, c.Shutdown(s.timeout(time.Second)), holdfast.ErrUncertain, "the last permit is left")
		mu.Lock()
		defer mu.Unlock()
		for id, n := range balance {
			require.Zero(s, n, id)
		}
		require.Len(s, balance, 6)
		require.Equal(s, map[string]int{"Wanted": 2, "Acquired": 6, "Refused": 1, "Released": 3, "HoldLost": 3, "Renewed": 1}, counts)
	})
}

// A permit's context is canceled before others can get the permit, even while a call that ends it has no reply.
func TestContextEndsOnTimeDuringDetachOrRelease(t *testing.T) {
	t.Parallel()
	for desc, do := range map[string]func(context.Context, *rsemaphore.Expirable, *rsemaphore.Permit) error{
		"detach": func(_ context.Context, _ *rsemaphore.Expirable, p *rsemaphore.Permit) error {
			return bubble.ErrOf(p.Detach())
		},
		"release, with one that is unknown": func(ctx context.Context, e *rsemaphore.Expirable, p *rsemaphore.Permit) error {
			return e.Release(ctx, p.ID(), unknownID)
		},
	} {
		t.Run(desc, func(t *testing.T) {
			playPermits(t, func(s scene) {
				proxy, c := s.ConnectVia(holdfast.WithLease(time.Second))
				e := setPermits(s, c, 1)
				p := takePermits(s, e, 1)[0]
				ctx := p.Context()
				proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.DropRequest})
				done := blocked(s.Ctx, s, func(ctx context.Context) error { return do(ctx, e, p) })
				takePermits(s, s.Connect().ExpirableSemaphore(name), 1)
				require.Error(s, ctx.Err(), "somebody else has the permit")
				require.Error(s, <-done)
			})
		})
	}
}

// many is more permits than fit into one command.
const many = 101

// The first of many permits have expired when the last is granted, so the call gets none.
func TestAcquireNFailsIfLeaseExpiresMidway(t *testing.T) {
	playPermits(t, func(s scene) {
		proxy, c := s.ConnectVia()
		e := setPermits(s, c, many)
		proxy.SetLatency(100*time.Millisecond, 100*time.Millisecond)
		require.ErrorIs(s, bubble.ErrOf(e.AcquireN(s.Ctx, many, rsemaphore.Lease(200*time.Millisecond))), holdfast.ErrLost)
		require.Zero(s, number(s, e.Acquired))
	})
}

func TestCanceledAcquireUndoesAllItsPermits(t *testing.T) {
	t.Parallel()
	type query = func(context.Context) (int64, error)
	expirable := func(sem *rsemaphore.Expirable) (permittest.Call, query) {
		return func(ctx context.Context) error { return bubble.ErrOf(sem.AcquireN(ctx, 3)) }, sem.Available
	}
	for kind, open := range map[string]func(c *holdfast.Client) (permittest.Call, query){
		"expirable": func(c *holdfast.Client) (permittest.Call, query) {
			return expirable(c.ExpirableSemaphore(name).WithDefault(7))
		},
		"limit": func(c *holdfast.Client) (permittest.Call, query) {
			return expirable(c.ExpirableSemaphore(name).WithLimit(7))
		},
		"semaphore": func(c *holdfast.Client) (permittest.Call, query) {
			sem := c.Semaphore(name).WithDefault(7)
			return func(ctx context.Context) error { return sem.Acquire(ctx, 3) }, sem.Available
		},
	} {
		t.Run(kind, func(t *testing.T) {
			playPermits(t, func(s scene) {
				p, c := s.ConnectVia()
				acquireThree, _ := open(c)
				_, available := open(s.Connect())
				require.NoError(s, acquireThree(s.Ctx))

				p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.Delay(2 * settle)})
				ctx, cancel := context.WithCancel(s.Ctx)
				done := blocked(ctx, s, acquireThree)
				cancel()
				require.ErrorIs(s, <-done, context.Canceled)
				require.Equal(s, 1, number(s, available), "before the reply")
				time.Sleep(2 * settle)
				require.Equal(s, 4, number(s, available), "after the reply")
			})
		})
	}
}

// An outage begins when only some of many permits are acquired. The call blocks until its context is done or Redis
// replies.
func TestAcquireNWaitsThroughAnOutage(t *testing.T) {
	playPermits(t, func(s scene) {
		proxy, c := s.ConnectVia()
		e := setPermits(s, c, many)
		beginOutage := func() *faultproxy.Fault {
			proxy.Add(faultproxy.Rule{Match: anyScript, Times: 1})
			return proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.DropRequest})
		}
		outage, start := beginOutage(), time.Now()
		require.ErrorIs(s, taking(e, many)(s.timeout(time.Second)), context.DeadlineExceeded)
		s.RequireElapsed(start, time.Second+100*time.Millisecond, 0, "the call gave up") // it waits so long for its release
		outage.Remove()
		time.Sleep(lease / 2)
		require.Equal(s, many, number(s, e.Available))

		outage = beginOutage()
		done := permittest.Start(s.Ctx, taking(e, many))
		time.Sleep(3 * commandTimeout)
		require.Empty(s, done)
		outage.Remove()
		require.NoError(s, <-done)
		require.Equal(s, many, number(s, e.Acquired))
	})
}

// An unresponsive server blocks neither a release of many permits by ID, nor a Resume, nor the Shutdown of a client
// with many semaphores.
func TestUnresponsiveServerBlocksNoCaller(t *testing.T) {
	playPermits(t, func(s scene) {
		proxy, c := s.ConnectVia()
		e := setPermits(s, c, many+1)
		var ids []string
		for _, p := range takePermits(s, e, many+1) {
			ids = append(ids, p.ID())
		}
		for i := range 4 {
			takePermits(s, c.ExpirableSemaphore(fmt.Sprint(name, i)).WithLimit(1), 1)
		}
		proxy.Blackhole(true)

		start := time.Now()
		require.ErrorIs(s, e.Release(s.timeout(time.Second), ids[1:]...), holdfast.ErrUncertain)
		s.RequireElapsed(start, time.Second, 0, "Release returned")
		start = time.Now()
		require.Error(s, bubble.ErrOf(e.Resume(s.Ctx, ids[0], rsemaphore.Wait(time.Second))))
		s.RequireElapsed(start, time.Second, 0, "Resume returned")
		start = time.Now()
		require.ErrorIs(s, c.Shutdown(s.timeout(time.Second)), holdfast.ErrUncertain)
		s.RequireElapsed(start, time.Second+50*time.Millisecond, 0, "Shutdown returned") // it waits so long for its goroutines
	})
}

func TestResumedPermitIsRenewedOnlyByItsNewHolder(t *testing.T) {
	playPermits(t, func(s scene) {
		first := takePermits(s, setPermits(s, s.Connect(), 1), 1)[0]
		e := s.Connect().ExpirableSemaphore(name)
		second, err := e.Resume(s.Ctx, first.ID())
		require.NoError(s, err)
		requireLostAtRenewal(s, first)
		time.Sleep(2 * lease)
		require.Equal(s, 1, number(s, e.Acquired))
		require.NoError(s, second.Release(s.Ctx))
	})
}

// A client resumes its own permit by ID, and a renewal finds the old ID missing before the reply arrives.
func TestResumingOwnPermitIsNotALoss(t *testing.T) {
	playPermits(t, func(s scene) {
		proxy, c := s.ConnectVia(holdfast.WithLease(3 * time.Second))
		e := setPermits(s, c, 1)
		p := takePermits(s, e, 1)[0]
		ctx, deliver := p.Context(), make(chan struct{})
		proxy.Add(faultproxy.Rule{Match: func(cmd []string) bool { return slices.Contains(cmd, "resume") }, Do: faultproxy.HoldReply(deliver)})
		renewed := proxy.Add(faultproxy.Rule{Match: anyScript})
		time.AfterFunc(time.Second+settle, func() { close(deliver) })
		resumed, err := e.Resume(s.Ctx, p.ID())
		require.NoError(s, err)
		require.Positive(s, renewed.Hits())
		require.ErrorIs(s, context.Cause(ctx), holdfast.ErrReleased)
		require.NoError(s, resumed.Release(s.Ctx))
	})
}

// A canceled Resume restores the handle in the background. Until then, other calls with the handle or the permit's ID
// block.
func TestCanceledResumeOfAPermitCanBeRetried(t *testing.T) {
	playPermits(t, func(s scene) {
		proxy, c := s.ConnectVia()
		e := setPermits(s, c, 1)
		p := takePermits(s, e, 1)[0]
		handle, err := p.Detach()
		require.NoError(s, err)

		deliver := make(chan struct{})
		proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(deliver)})
		for _, text := range []string{handle, handle, p.ID()} {
			require.ErrorIs(s, bubble.ErrOf(e.Resume(s.timeout(settle), text)), context.DeadlineExceeded)
		}
		done := blocked(s.Ctx, s, func(ctx context.Context) (err error) {
			p, err = e.Resume(ctx, handle)
			return err
		})
		close(deliver)
		require.NoError(s, <-done)
		require.ErrorIs(s, bubble.ErrOf(e.Resume(s.Ctx, handle)), holdfast.ErrLost, "it works once")
		require.NoError(s, p.Release(s.Ctx))
		start := time.Now()
		require.NoError(s, c.Shutdown(s.Ctx))
		s.RequireElapsed(start, 0, 2, "Shutdown returned")
	})
}
