package primitives

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

func TestShutdownLeavesAPermitThatAnotherClientHasExtended(t *testing.T) {
	leases := map[string]time.Duration{"it ends meanwhile": 5 * time.Second, "it lasts": time.Minute}
	playEach(t, 1, leases, func(s scene, d time.Duration) {
		a, b := s.Connect(), onePermit(s.Connect())
		p := must(onePermit(a).Acquire(s.Ctx, holdfast.Lease(d)))
		require.NoError(s, b.Extend(s.Ctx, p.ID(), time.Minute))
		require.Equal(s, d == time.Minute, errors.Is(a.Shutdown(noDeadline), holdfast.ErrUncertain))
		require.Error(s, p.Context().Err())
		require.ErrorIs(s, bubble.ErrOf(onePermit(s.Connect()).TryAcquire(s.Ctx)), holdfast.ErrNotAcquired)
		require.NoError(s, b.Release(s.Ctx, p.ID()))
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

func TestOwnExtendWithoutAReplyIsNotTakenForAnotherClients(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia(holdfast.WithLogger(s.logger()))
		p := must(onePermit(c).Acquire(s.Ctx, holdfast.Lease(10*time.Second)))
		proxy.Add(faultproxy.Rule{Match: naming("extend"), Times: 1, Do: faultproxy.Delay(time.Second)})
		require.ErrorIs(s, onePermit(c).Extend(s.timeout(time.Second/2), p.ID(), time.Hour), holdfast.ErrUncertain)
		require.ErrorIs(s, s.ended(p.Context()), holdfast.ErrLost)
		time.Sleep(bubble.Moment)
		require.Len(s, s.logged("level=ERROR"), 1)
	})
}
