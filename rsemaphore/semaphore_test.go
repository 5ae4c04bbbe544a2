package rsemaphore_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// connectViaProxy returns a client behind its own proxy. It repeats a command only after a fault.
func connectViaProxy(t testing.TB) (*holdfast.Client, *faultproxy.Proxy) {
	t.Helper()
	proxy := faultproxy.New(t, redistest.For(t).Addr())
	return clienttest.New(t, redistest.For(t).Client(t, func(o *redis.Options) {
		o.Addr, o.ReadTimeout, o.ContextTimeoutEnabled = proxy.Addr(), redistest.Hang, false
	})), proxy
}

// loseReply cuts the connection after the next script has run.
func loseReply(proxy *faultproxy.Proxy) {
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Times: 1, Do: faultproxy.CloseAfterForward})
}

// available returns the number of free permits of either kind of semaphore.
func available(t testing.TB, s interface {
	Available(context.Context) (int64, error)
},
) int64 {
	t.Helper()
	n, err := s.Available(context.Background())
	require.NoError(t, err)
	return n
}

// set gives a semaphore its permits.
func set(t testing.TB, s interface {
	TrySetPermits(context.Context, int64) (bool, error)
}, n int64,
) {
	t.Helper()
	ok, err := s.TrySetPermits(context.Background(), n)
	require.NoError(t, err)
	require.True(t, ok)
}

func subscribed(t testing.TB, name string) bool {
	t.Helper()
	channels, err := redistest.Channels(t.Context(), redistest.For(t).Client(t), name)
	require.NoError(t, err)
	return len(channels) > 0
}

func TestSemaphoreAcquiresAndReleases(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := clienttest.Connect(t).Semaphore(t.Name())
	other := clienttest.Connect(t).Semaphore(t.Name())
	n, err := s.Drain(ctx)
	require.NoError(t, err)
	require.Zero(t, n)
	there, err := s.Exists(ctx)
	require.NoError(t, err)
	require.False(t, there)
	there, err = s.ReleaseIfExists(ctx, 1)
	require.NoError(t, err)
	require.False(t, there)

	set(t, s, 3)
	require.NoError(t, other.Acquire(ctx, 2))
	require.EqualValues(t, 1, available(t, s))
	err = s.TryAcquire(ctx, 2)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.Contains(t, err.Error(), "wanted 2, free 1")
	var taken *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &taken)
	require.EqualValues(t, 2, taken.Wanted)
	require.EqualValues(t, 1, taken.Free)

	require.NoError(t, s.Release(ctx, 2), "a permit has no holder")
	there, err = s.ReleaseIfExists(ctx, 1)
	require.NoError(t, err)
	require.True(t, there)
	require.NoError(t, s.AddPermits(ctx, -10))
	require.EqualValues(t, -6, available(t, other))
	n, err = s.Drain(ctx)
	require.NoError(t, err)
	require.EqualValues(t, -6, n)
	require.Zero(t, available(t, s))
	require.NoError(t, s.AddPermits(ctx, 0))

	there, err = s.Expire(ctx, time.Hour)
	require.NoError(t, err)
	require.True(t, there)
	require.NoError(t, s.Release(ctx, 1))
	require.Greater(t, redistest.For(t).Client(t).PTTL(ctx, t.Name()).Val(), 50*time.Minute, "a release keeps the time to live")
	there, err = s.Delete(ctx)
	require.NoError(t, err)
	require.True(t, there)
	there, err = s.Delete(ctx)
	require.NoError(t, err)
	require.False(t, there)
	there, err = s.Expire(ctx, time.Hour)
	require.NoError(t, err)
	require.False(t, there)

	ok, err := s.TrySetPermitsFor(ctx, 1, time.Hour)
	require.NoError(t, err)
	require.True(t, ok)
	require.InDelta(t, time.Hour, redistest.For(t).Client(t).PTTL(ctx, t.Name()).Val(), float64(redistest.Hang))
}

// 0 counts as set.
func TestSetPermitsLeavesAUsedSemaphoreAlone(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	used, zero := c.Semaphore("used"), c.Semaphore("zero")
	set(t, used, 3)
	require.NoError(t, used.Acquire(t.Context(), 3))
	set(t, zero, 0)
	for _, s := range []*rsemaphore.Semaphore{used, zero} {
		ok, err := s.TrySetPermits(t.Context(), 3)
		require.NoError(t, err)
		require.False(t, ok)
		require.Zero(t, available(t, s))
	}
}

// Drain and AddPermits take effect once if their reply is lost, and the retry returns the result.
func TestLostRepliesCountOnce(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	s := c.Semaphore(t.Name())
	set(t, s, 10)
	loseReply(proxy)
	require.NoError(t, s.AddPermits(t.Context(), -3))
	loseReply(proxy)
	n, err := s.Drain(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 7, n)
}

// A waiter that wants more permits than are free does not block those that want fewer.
func TestLargeRequestDoesNotBlockSmallOnes(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clienttest.Connect(t)
	s := c.Semaphore(t.Name())
	set(t, s, 0)
	big, small := make(chan error, 1), make(chan error, 2)
	go func() { big <- s.Acquire(ctx, 5) }()
	redistest.Eventually(t, func() bool { return subscribed(t, t.Name()) }, "it waits")
	go func() { small <- s.Acquire(ctx, 1) }()
	go func() { small <- s.Acquire(ctx, 2) }()
	require.NoError(t, s.Release(ctx, 3))
	require.NoError(t, redistest.Receive(t, small, "a small request passes"))
	require.NoError(t, redistest.Receive(t, small, "a small request passes"))
	require.Empty(t, big)
	require.NoError(t, s.Release(ctx, 5))
	require.NoError(t, redistest.Receive(t, big, "the large request passes"))
	require.Zero(t, available(t, s))
}

func TestSemaphoreRejectsBadInput(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clienttest.Connect(t)
	s := c.Semaphore(t.Name())
	set(t, s, 5)
	for _, n := range []int64{0, -1, math.MinInt64, math.MaxInt64, 1 << 53} {
		desc := fmt.Sprint(n)
		require.ErrorIs(t, s.Acquire(ctx, n), holdfast.ErrInvalid, desc)
		require.ErrorIs(t, s.TryAcquire(ctx, n), holdfast.ErrInvalid, desc)
		require.ErrorIs(t, s.Release(ctx, n), holdfast.ErrInvalid, desc)
		_, err := s.ReleaseIfExists(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid, desc)
	}
	for _, n := range []int64{-1, 1 << 53} {
		_, err := s.TrySetPermits(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	for _, n := range []int64{math.MinInt64, math.MaxInt64, 1 << 53, 1<<53 - 1} {
		require.ErrorIs(t, s.AddPermits(ctx, n), holdfast.ErrInvalid)
	}
	require.ErrorIs(t, s.Release(ctx, 1<<53-1), holdfast.ErrInvalid, "5 are there")
	for _, d := range []time.Duration{0, -time.Second} {
		_, err := s.TrySetPermitsFor(ctx, 1, d)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		_, err = s.Expire(ctx, d)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.EqualValues(t, 5, available(t, s))
}

// Until the number of permits is set, the error says so instead of reporting that all are in use.
func TestUnsetSemaphoreIsReported(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	ctx := t.Context()
	s, e := c.Semaphore(t.Name()), c.ExpirableSemaphore(t.Name()+":expirable")
	attempts := map[string]func() error{
		"semaphore": func() error { return s.TryAcquire(ctx, 1) },
		"expirable": func() error { _, err := e.TryAcquire(ctx); return err },
	}
	for desc, f := range attempts {
		var refused *holdfast.NotAcquiredError
		require.ErrorAs(t, f(), &refused, desc)
		require.True(t, refused.Unset, desc)
		require.ErrorContains(t, refused, "TrySetPermits", desc)
	}
	_, err := s.TrySetPermits(ctx, 0)
	require.NoError(t, err)
	_, err = e.TrySetPermits(ctx, 0)
	require.NoError(t, err)
	for desc, f := range attempts {
		var refused *holdfast.NotAcquiredError
		require.ErrorAs(t, f(), &refused, desc)
		require.False(t, refused.Unset, desc)
	}
}
