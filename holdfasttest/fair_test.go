package holdfasttest

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// Waiters of two clients acquire the lock in arrival order, and a canceled waiter is skipped.
func TestFairLockServesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		a, b := s.Client(), s.Client()
		hold, err := a.FairLock("order").Lock(t.Context())
		require.NoError(t, err)
		_, err = b.FairLock("order").TryLock(t.Context(), holdfast.Wait(time.Second))
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)

		inLine := func(want int64) {
			synctest.Wait()
			require.Equal(t, want, s.Redis().LLen(t.Context(), "redisson_lock_queue:{order}").Val())
		}
		inLine(0)
		got := make(chan string, 2)
		var wg sync.WaitGroup
		for i, c := range []*holdfast.Client{b, a} {
			wg.Go(func() {
				h, err := c.FairLock("order").Lock(t.Context())
				if err == nil {
					got <- c.ID()
					err = h.Unlock(t.Context())
				}
				if err != nil {
					t.Error(err)
				}
			})
			inLine(int64(i + 1))
		}
		require.NoError(t, hold.Unlock(t.Context()))
		synctest.Wait()
		require.Len(t, got, 2, "a waiter wasn't woken")
		require.Equal(t, b.ID(), <-got)
		require.Equal(t, a.ID(), <-got)
		wg.Wait()
	})
}
