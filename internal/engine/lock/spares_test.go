package lock

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

func TestWaiterIsReusedOnlyIfNothingElseHasSeenIt(t *testing.T) {
	t.Parallel()
	const poisoned waiterState = math.MaxUint8
	for _, c := range []struct {
		name     string
		callers  int
		reportID uint64
		want     waiterState
	}{
		{"alone", 1, 0, poisoned},
		{"reported", 1, 1, waiterCanceled},
		{"with another", 2, 0, waiterCanceled},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			runInBubble(t, func(t *testing.T, s *fakeRedis) {
				s.holdElsewhere(time.Hour)
				ctx, cancel := context.WithCancel(t.Context())
				for range c.callers {
					start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
				}
				synctest.Wait()
				e := s.lock(s.plain).l.lockEntry()
				waiters := e.active.waiters.list()
				waiters[0].reportID = c.reportID
				e.unlockAndUnref()

				cancel()
				synctest.Wait()
				require.Nil(t, e.active)
				require.Len(t, waiters, c.callers)
				for _, w := range waiters {
					require.Equal(t, uint8(c.want), uint8(w.state))
				}
			})
		})
	}
}
