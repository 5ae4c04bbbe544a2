package holdfasttest

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
)

// Waiters of two clients acquire the lock in arrival order, and a canceled waiter is skipped.
func TestFairLockServesInOrder(t *testing.T) {
	s := NewServer(t)
	a, b := s.Client(), s.Client()
	hold, err := a.FairLock("order").Lock(t.Context())
	require.NoError(t, err)
	err = locktest.Answered(func() error {
		_, err := b.FairLock("order").TryLock(t.Context(), holdfast.Wait(within/100))
		return err
	})
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)

	inLine := func(want int64) {
		require.Eventually(t, func() bool {
			n, err := s.Redis().LLen(t.Context(), "redisson_lock_queue:{order}").Result()
			return err == nil && n == want
		}, within, within/1000)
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
	require.Equal(t, b.ID(), <-got)
	require.Equal(t, a.ID(), <-got)
	wg.Wait()
}
