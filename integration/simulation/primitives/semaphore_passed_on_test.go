package primitives

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

func TestShutdownLeavesAPermitThatAnotherClientHasExtended(t *testing.T) {
	leases := map[string]time.Duration{"shorter": 5 * time.Second, "the same": time.Minute}
	playEach(t, 1, leases, func(s scene, d time.Duration) {
		a, b := s.Connect(), onePermit(s.Connect())
		p := must(onePermit(a).Acquire(s.Ctx, holdfast.Lease(d)))
		require.NoError(s, b.Extend(s.Ctx, p.ID(), time.Minute))
		require.NoError(s, a.Shutdown(s.Ctx))
		require.Error(s, p.Context().Err())
		require.ErrorIs(s, bubble.ErrOf(onePermit(s.Connect()).TryAcquire(s.Ctx)), holdfast.ErrNotAcquired)
		require.NoError(s, b.Release(s.Ctx, p.ID()))
	})
}

func TestShutdownReleasesAPermitThatOnlyItsClientHasExtended(t *testing.T) {
	short := holdfast.Lease(10 * time.Second)
	playEach(t, 1, map[string]func(scene, *faultproxy.Proxy, *rsemaphore.Expirable){
		"not extended": func(s scene, _ *faultproxy.Proxy, sem *rsemaphore.Expirable) { must(sem.Acquire(s.Ctx, short)) },
		"extended": func(s scene, _ *faultproxy.Proxy, sem *rsemaphore.Expirable) {
			require.NoError(s, sem.Extend(s.Ctx, must(sem.Acquire(s.Ctx, short)).ID(), time.Hour))
		},
		"extended without a reply": func(s scene, proxy *faultproxy.Proxy, sem *rsemaphore.Expirable) {
			p := must(sem.Acquire(s.Ctx, short))
			proxy.Add(faultproxy.Rule{Match: naming("extend"), Times: 1, Do: faultproxy.Delay(time.Second)})
			require.ErrorIs(s, sem.Extend(s.timeout(time.Second/2), p.ID(), time.Hour), holdfast.ErrUncertain)
			time.Sleep(time.Second)
			require.Greater(s, must(sem.LeaseOf(s.Ctx, p.ID())), time.Minute)
		},
		"extended meanwhile": func(s scene, _ *faultproxy.Proxy, sem *rsemaphore.Expirable) {
			id := must(sem.Acquire(s.Ctx, short)).ID()
			go func() { assert.NoError(s, sem.Extend(s.Ctx, id, time.Hour)) }()
			time.Sleep(bubble.RoundTrip / 4)
		},
		"resumed with a shorter lease": func(s scene, _ *faultproxy.Proxy, sem *rsemaphore.Expirable) {
			must(sem.Resume(s.Ctx, must(must(onePermit(s.Connect()).Acquire(s.Ctx)).Detach()), short))
		},
		"renewed": func(s scene, _ *faultproxy.Proxy, sem *rsemaphore.Expirable) {
			must(sem.Acquire(s.Ctx))
			time.Sleep(time.Minute)
		},
	}, func(s scene, acquire func(scene, *faultproxy.Proxy, *rsemaphore.Expirable)) {
		proxy, a := s.ConnectVia()
		acquire(s, proxy, onePermit(a))
		require.NoError(s, a.Shutdown(s.Ctx))
		require.Zero(s, must(onePermit(s.Connect()).Acquired(s.Ctx)))
	})
}

func TestShutdownLeavesAPermitThatAnotherClientHasExtendedFurtherThanItsOwnExtendInFlight(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.Connect(), onePermit(s.Connect())
		id := must(onePermit(a).Acquire(s.Ctx, holdfast.Lease(time.Minute))).ID()
		require.NoError(s, b.Extend(s.Ctx, id, time.Hour))
		shutdown := s.shutdownReleasingIn(a, bubble.RoundTrip/4)
		go func() { assert.NoError(s, onePermit(a).Extend(s.Ctx, id, time.Hour-time.Minute)) }()
		require.NoError(s, (<-shutdown).Err)
		require.NoError(s, b.Release(s.Ctx, id))
	})
}

// The other client's extension ends later only because it ran later. Shutdown cancels the permit's context, so an Extend with
// that context returns before its reply.
func TestShutdownTellsItsOwnExtendThatAwaitsItsReplyFromALaterOne(t *testing.T) {
	type situation struct{ usesPermitContext, otherExtends bool }
	playEach(t, 1, map[string]situation{
		"alone": {}, "alone and canceled": {usesPermitContext: true},
		"passed on": {otherExtends: true}, "passed on and canceled": {usesPermitContext: true, otherExtends: true},
	}, func(s scene, c situation) {
		proxy, a := s.ConnectVia()
		b := onePermit(s.Connect())
		p := must(onePermit(a).Acquire(s.Ctx, holdfast.Lease(time.Minute)))
		proxy.Add(faultproxy.Rule{Match: naming("extend"), Times: 1, Do: faultproxy.Delay(time.Second)})
		shutdown := s.shutdownReleasingIn(a, time.Second/2)
		go func() {
			if c.usesPermitContext {
				assert.ErrorIs(s, onePermit(a).Extend(p.Context(), p.ID(), time.Hour), holdfast.ErrUncertain)
			} else {
				assert.NoError(s, onePermit(a).Extend(s.Ctx, p.ID(), time.Hour))
			}
		}()
		time.Sleep(time.Second / 4)
		require.Greater(s, must(b.LeaseOf(s.Ctx, p.ID())), time.Minute)
		if c.otherExtends {
			require.NoError(s, b.Extend(s.Ctx, p.ID(), time.Hour))
		}
		require.NoError(s, (<-shutdown).Err)
		require.Equal(s, c.otherExtends, must(b.Acquired(s.Ctx)) == 1, "whether the permit is still taken")
	})
}

// Extend may begin just before or after Shutdown has listed the permits.
func TestShutdownFreesPermitsThatAreExtendedAllTheTime(t *testing.T) {
	play(t, func(s scene) {
		a := s.Connect()
		sem := a.ExpirableSemaphore("a").WithLimit(20)
		var extenders sync.WaitGroup
		permits := must(sem.AcquireN(s.Ctx, 20, holdfast.Lease(time.Minute)))
		shutdown := s.shutdownReleasingIn(a, 5*bubble.RoundTrip)
		for i, p := range permits {
			extenders.Go(func() {
				time.Sleep(time.Duration(i) * bubble.RoundTrip / 10)
				for range 10 {
					if err := sem.Extend(s.Ctx, p.ID(), time.Hour); err != nil {
						assert.True(s, errors.Is(err, holdfast.ErrNotHeld) || errors.Is(err, holdfast.ErrClosed), err)
					}
				}
			})
		}
		require.NoError(s, (<-shutdown).Err)
		extenders.Wait()
		require.Zero(s, must(onePermit(s.Connect()).Acquired(s.Ctx)))
	})
}

func TestShutdownTellsManyPermitsApart(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.Connect(), s.Connect().ExpirableSemaphore("a")
		permits := must(a.ExpirableSemaphore("a").WithDefault(250).AcquireN(s.Ctx, 250, holdfast.Lease(time.Minute)))
		for i := 0; i < len(permits); i += 50 {
			require.NoError(s, b.Extend(s.Ctx, permits[i].ID(), time.Hour))
		}
		require.NoError(s, a.Shutdown(s.Ctx))
		require.EqualValues(s, 5, must(b.Acquired(s.Ctx)))
		require.EqualValues(s, 245, must(b.Available(s.Ctx)))
	})
}

func TestExpiryOfAPermitIsAnErrorUnlessAnotherClientHasExtendedIt(t *testing.T) {
	playEach(t, 1, map[bool]bool{false: false, true: true}, func(s scene, isExtended bool) {
		const fixed = 5 * time.Second
		start, b := time.Now(), onePermit(s.Connect())
		p := must(onePermit(s.client("a")).Acquire(s.Ctx, holdfast.Lease(fixed)))
		level := "ERROR"
		if id := p.ID(); isExtended {
			require.NoError(s, b.Extend(s.Ctx, id, time.Minute))
			level = "INFO"
		}
		require.ErrorIs(s, s.ended(p.Context()), holdfast.ErrLost)
		require.InDelta(s, fixed-fixed/100, time.Since(start), float64(bubble.Moment))
		time.Sleep(bubble.Moment)
		require.Len(s, s.logged(p.ID()), 1)
		require.Len(s, s.logged(fmt.Sprint("level=", level)), 1)

		require.ErrorIs(s, p.Release(s.Ctx), holdfast.ErrLost)
		require.Zero(s, must(b.Acquired(s.Ctx)), "Release still frees it")
	})
}
