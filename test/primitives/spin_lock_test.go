package primitives

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// A spin lock neither subscribes nor publishes.
func TestSpinLockWithoutPubSub(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	rdb := srv.Client(t)
	c1, c2 := newClient(t, srv.Client(t)), newClient(t, srv.Client(t))
	h, err := c1.SpinLock("n", nil).Lock(t.Context())
	require.NoError(t, err)
	tried := make(chan int, 1000)
	waiter := async(func() (*holdfast.Hold, error) {
		return c2.SpinLock("n", notedBackoff{tried}).Lock(t.Context())
	})
	for want := 1; want <= 10; want++ {
		require.Equal(t, want, redistest.Receive(t, tried, "an attempt fails"), "it receives the number of failed attempts")
	}
	require.Zero(t, subscribers(t, rdb))
	require.NoError(t, h.Unlock(t.Context()))
	r := redistest.Receive(t, waiter, "it retries")
	require.NoError(t, r.err)
	require.NoError(t, r.hold.Unlock(t.Context()))
	opened, err := c1.SpinLock("n", nil).ForceUnlock(t.Context())
	require.NoError(t, err)
	require.False(t, opened)
	calls, _ := served(t, rdb, "publish")
	require.Zero(t, calls)
	calls, _ = served(t, rdb, "subscribe")
	require.Zero(t, calls)
}

// notedBackoff reports each call and returns a short delay.
type notedBackoff struct{ attempts chan int }

func (b notedBackoff) Delay(attempt int) time.Duration {
	select {
	case b.attempts <- attempt:
	default:
	}
	return -1 // a millisecond
}

func TestSpinBadBackoff(t *testing.T) {
	t.Parallel()
	c := connect(t)
	for _, b := range []rlock.Backoff{
		rlock.ConstantBackoff(0), rlock.ConstantBackoff(-1),
		rlock.ExponentialBackoff{Initial: -1},
		rlock.ExponentialBackoff{Max: -1},
		rlock.ExponentialBackoff{Multiplier: 0.5},
		rlock.ExponentialBackoff{Multiplier: -2},
		rlock.ExponentialBackoff{Multiplier: math.NaN()},
		&rlock.ExponentialBackoff{Max: -1},
	} {
		_, err := c.SpinLock(t.Name(), b).TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, "%#v", b)
		_, err = c.SpinLock(t.Name(), b).IsLocked(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	for _, b := range []rlock.Backoff{nil, (*rlock.ExponentialBackoff)(nil), &rlock.ExponentialBackoff{}, rlock.ConstantBackoff(1)} {
		h, err := c.SpinLock(t.Name(), b).TryLock(t.Context())
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	}
}
