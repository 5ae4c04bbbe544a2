package holdfasttest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestExcludesOtherClients(t *testing.T) {
	s := NewServer(t)
	a, b := s.Client(clienttest.Options()...), s.Client(clienttest.Options()...)

	hold, err := a.Lock("order").Lock(t.Context())
	require.NoError(t, err)

	_, err = b.Lock("order").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	var taken *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &taken)
	require.Equal(t, "order", taken.Name)
	require.Positive(t, taken.Remaining)

	require.NoError(t, hold.Unlock(t.Context()))
	hold, err = b.Lock("order").TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, hold.Unlock(t.Context()))
}

func TestWaiterIsWokenByRelease(t *testing.T) {
	s := NewServer(t)
	a, b := s.Client(clienttest.Options()...), s.Client(clienttest.Options()...)
	hold, err := a.Lock("order").Lock(t.Context())
	require.NoError(t, err)

	got := make(chan error, 1)
	go func() {
		h, err := b.Lock("order").Lock(t.Context())
		if err == nil {
			err = h.Unlock(t.Context())
		}
		got <- err
	}()
	awaitSubscriber(t, s)
	require.NoError(t, hold.Unlock(t.Context()))
	require.NoError(t, redistest.Receive(t, got, "the waiter is woken"))
}

func TestReentry(t *testing.T) {
	c := New(t, clienttest.Options()...)
	lock := c.Lock("order")
	ctx := holdfast.WithOwner(t.Context())

	outer, err := lock.Lock(ctx)
	require.NoError(t, err)
	inner, err := lock.TryLock(outer.Context())
	require.NoError(t, err)
	n, err := lock.HoldCount(ctx)
	require.NoError(t, err)
	require.Equal(t, 2, n)

	require.NoError(t, inner.Unlock(ctx))
	_, err = lock.TryLock(holdfast.WithOwner(ctx))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired, "the outer hold is still there")
	require.NoError(t, outer.Unlock(ctx))
	locked, err := lock.IsLocked(ctx)
	require.NoError(t, err)
	require.False(t, locked)
}

func TestFixedLeaseExpiresInRealTime(t *testing.T) {
	s := NewServer(t)
	hold, err := s.Client(clienttest.Options()...).Lock("order").Lock(t.Context(), holdfast.Lease(50*time.Millisecond))
	require.NoError(t, err)
	next, err := s.Client(clienttest.Options()...).Lock("order").TryLock(t.Context(), holdfast.Wait(redistest.Hang))
	require.NoError(t, err)

	redistest.Receive(t, hold.Context().Done(), "the holder is notified")
	require.ErrorIs(t, hold.Unlock(t.Context()), holdfast.ErrLost)
	require.NoError(t, next.Unlock(t.Context()))
}

func TestWatchdogKeepsHoldOverItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		a, b := s.Client(holdfast.WithLease(2*time.Second)), s.Client()
		hold, err := a.Lock("order").Lock(t.Context())
		require.NoError(t, err)

		_, err = b.Lock("order").TryLock(t.Context(), holdfast.Wait(3*time.Second))
		require.ErrorIs(t, err, holdfast.ErrNotAcquired, "kept over more than its lease")
		require.NoError(t, hold.Context().Err())
		require.NoError(t, hold.Unlock(t.Context()))
	})
}

func TestDeletedKeyIsALostHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := NewServer(t), time.Now()
		hold, err := s.Client().Lock("order").Lock(t.Context())
		require.NoError(t, err)

		require.NoError(t, s.Redis().Del(t.Context(), "order").Err())
		<-hold.Context().Done()
		require.ErrorIs(t, context.Cause(hold.Context()), holdfast.ErrLost)
		require.Equal(t, 10*time.Second, time.Since(began), "at the first renewal")
	})
}

// TestEveryScriptRuns covers the scripts that the other tests don't run.
func TestEveryScriptRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		a, b := s.Client(), s.Client()
		ctx := t.Context()

		hold, err := a.Lock("moving").Lock(ctx)
		require.NoError(t, err)
		require.NoError(t, hold.Extend(ctx, time.Minute))
		ttl, err := b.Lock("moving").TTL(ctx)
		require.NoError(t, err)
		require.Equal(t, time.Minute, ttl)

		handle, err := hold.Detach()
		require.NoError(t, err)
		hold, err = b.Resume(ctx, handle)
		require.NoError(t, err)
		_, err = a.Lock("moving").TryLock(ctx)
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)

		opened, err := a.Lock("moving").ForceUnlock(ctx)
		require.NoError(t, err)
		require.True(t, opened)
		require.ErrorIs(t, hold.Unlock(ctx), holdfast.ErrLost)

		require.NoError(t, a.Lock("moving").Do(ctx, func(ctx context.Context) error {
			return a.Lock("moving").Do(ctx, func(context.Context) error { return nil })
		}))
	})
}

// awaitSubscriber blocks until a client has subscribed to a channel.
func awaitSubscriber(t *testing.T, s *Server) {
	t.Helper()
	redistest.Eventually(t, func() bool { return len(s.mini.PubSubChannels("*")) > 0 }, "a client subscribes")
}
