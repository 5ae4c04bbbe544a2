package locks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// The minimum hold time belongs to the lock, not to one hold. It survives nested holds, the expiry of a shorter fixed
// lease, and a transfer by handle.
func TestAtLeastOutlastsTheHold(t *testing.T) {
	t.Parallel()
	const minHold = time.Second
	atLeast := rlock.AtLeast(minHold)
	for subtest, use := range map[string]func(s *bubble.Scene, l rlock.Locker){
		"re-entered": func(s *bubble.Scene, l rlock.Locker) {
			outer := take(s, s.Ctx, l, atLeast)
			unlock(s, take(s, outer.Context(), l))
			unlock(s, outer)
		},
		"set by a nested hold": func(s *bubble.Scene, l rlock.Locker) {
			outer := take(s, s.Ctx, l)
			unlock(s, take(s, outer.Context(), l, atLeast))
			unlock(s, outer)
		},
		"lease expired": func(s *bubble.Scene, l rlock.Locker) {
			requireLost(s, take(s, s.Ctx, l, atLeast, rlock.Lease(minHold/10)))
		},
		"lease expired with a local waiter": func(s *bubble.Scene, l rlock.Locker) {
			take(s, s.Ctx, l, atLeast, rlock.Lease(minHold/10))
			requireBusy(s, s.Ctx, l, rlock.Wait(minHold/2))
		},
		"detached": func(s *bubble.Scene, l rlock.Locker) {
			handle, err := take(s, s.Ctx, l, atLeast).Detach()
			require.NoError(s, err)
			h, err := s.Connect().Resume(s.Ctx, handle)
			require.NoError(s, err)
			unlock(s, h)
		},
		"local handoff": func(s *bubble.Scene, l rlock.Locker) {
			h := take(s, s.Ctx, l, atLeast)
			w := queue(s, s.Ctx, l, rlock.Wait(minHold/2))
			unlock(s, h)
			require.ErrorIs(s, w.result(), holdfast.ErrNotAcquired)
		},
	} {
		play(t, subtest, func(s *bubble.Scene) {
			l := s.Connect().Lock(name)
			unlock(s, take(s, s.Ctx, l))
			began := time.Now()
			use(s, l)
			queue(s, s.Ctx, s.Connect().Lock(name)).granted()
			s.RequireElapsed(began, minHold, 5, "the next process acquired")
		})
	}
}

// The waiter arrives and the holder unlocks within one time slice, so only AtLeast prevents a local handoff.
func TestLocalHandoffRespectsAtLeast(t *testing.T) {
	t.Parallel()
	const minHold = time.Second
	for _, kind := range []string{"Lock", "Fenced", "Write"} {
		play(t, kind+"/of the holder", func(s *bubble.Scene) {
			l := kinds[kind].lock(process{s.Connect()}, name)
			unlock(s, take(s, s.Ctx, l))
			began := time.Now()
			h := take(s, s.Ctx, l, rlock.AtLeast(minHold))
			w := start(s, s.Ctx, l)
			synctest.Wait()
			unlock(s, h)
			w.granted()
			s.RequireElapsed(began, minHold, 5, "the local waiter acquired")
		})
		play(t, kind+"/of the waiter", func(s *bubble.Scene) {
			l := kinds[kind].lock(process{s.Connect()}, name)
			h := take(s, s.Ctx, l)
			w := start(s, s.Ctx, l, rlock.AtLeast(minHold))
			synctest.Wait()
			began := time.Now()
			unlock(s, h)
			unlock(s, w.granted())
			queue(s, s.Ctx, kinds[kind].lock(process{s.Connect()}, name)).granted()
			s.RequireElapsed(began, minHold, 5, "the next process acquired")
		})
	}
}
