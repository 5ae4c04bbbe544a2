package rlimiter_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// prompt is how long an immediate action may take on a busy machine.
const prompt = 5 * time.Second

var names sync.Map // testing.TB -> string

// name returns a name that no other test, and no earlier run of this one, uses.
func name(t testing.TB) string {
	n, _ := names.LoadOrStore(t, fmt.Sprint(t.Name(), "-", time.Now().UnixNano()))
	return n.(string)
}

func newClient(t testing.TB, rdb redis.UniversalClient, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// peer is one client, with a count of what it sends.
type peer struct {
	*holdfast.Client
	sent *redistest.CommandCounter
}

func connect(t testing.TB, opts ...holdfast.Option) *peer {
	t.Helper()
	rdb, sent := redistest.For(t).Client(t), &redistest.CommandCounter{}
	rdb.AddHook(sent)
	return &peer{newClient(t, rdb, opts...), sent}
}

func set(t testing.TB, l *rlimiter.Limiter, n int64, per time.Duration, opts ...rlimiter.RateOption) {
	t.Helper()
	ok, err := l.TrySetRate(t.Context(), rlimiter.Overall, n, per, opts...)
	require.NoError(t, err)
	require.True(t, ok)
}

func available(t testing.TB, l *rlimiter.Limiter) int64 {
	t.Helper()
	n, err := l.Available(t.Context())
	require.NoError(t, err)
	return n
}

// remaining returns the wait that a NotAcquiredError reports.
func remaining(t testing.TB, err error) time.Duration {
	t.Helper()
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	var refused *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &refused)
	return refused.Remaining
}

// TryAcquire fails immediately and reports the wait, even if Wait allows a shorter one. A caller that
// waits long enough succeeds with just one more command.
func TestWaitFollowsTheReportedTime(t *testing.T) {
	t.Parallel()
	p := connect(t, holdfast.WithPollFallback(time.Hour))
	l := p.RateLimiter(name(t))
	ctx := t.Context()
	const interval = 2 * time.Second
	set(t, l, 2, interval)
	require.NoError(t, l.Acquire(ctx, 2))
	granted := time.Now()

	for _, opts := range [][]rlimiter.Option{nil, {rlimiter.Wait(0)}, {rlimiter.Wait(100 * time.Millisecond)}} {
		due := remaining(t, locktest.Answered(func() error { return l.TryAcquire(ctx, 1, opts...) }))
		require.Positive(t, due)
		require.LessOrEqual(t, due, interval+time.Millisecond)
	}
	require.Less(t, time.Since(granted), interval, "they didn't come at once")
	before := p.sent.Count("evalsha")
	require.NoError(t, l.TryAcquire(ctx, 1, rlimiter.Wait(time.Minute)))
	require.LessOrEqual(t, p.sent.Count("evalsha")-before, int64(3), "it polled")
	// The window holds the new grant alone: the old ones have left it.
	require.Len(t, rlimiter.Grants(t, name(t)), 1)
}

// Permits do not accumulate while the limiter is idle.
func TestNoDriftAfterIdle(t *testing.T) {
	t.Parallel()
	l := connect(t).RateLimiter(name(t))
	const interval = 100 * time.Millisecond
	set(t, l, 5, interval)
	for range 3 {
		require.NoError(t, l.Acquire(t.Context(), 5))
		redistest.Eventually(t, func() bool { return available(t, l) == 5 }, "the window doesn't empty")
		require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 5, time.Hour))
		require.NoError(t, l.TryAcquire(t.Context(), 5))
		require.ErrorIs(t, l.TryAcquire(t.Context(), 1), holdfast.ErrNotAcquired)
		require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 5, interval))
	}
}

// A client's waiters form a queue. Later ones do not overtake one that wants many permits, and only
// the first sends requests.
func TestLocalWaitersAreServedInOrder(t *testing.T) {
	t.Parallel()
	p := connect(t, holdfast.WithPollFallback(time.Hour))
	l := p.RateLimiter(name(t))
	ctx := t.Context()
	set(t, l, 10, time.Hour)
	require.NoError(t, l.Acquire(ctx, 10))
	before := p.sent.Count("evalsha")
	many := make(chan error, 1)
	go func() { many <- l.Acquire(ctx, 8) }()
	mine := int64(0) // sent by the test
	redistest.Eventually(t, func() bool {
		mine++
		// A queued waiter retries; one that is about to join the queue does not.
		require.NoError(t, l.UpdateRate(ctx, rlimiter.Overall, 10, time.Hour))
		return p.sent.Count("evalsha")-before > 1+mine
	}, "it doesn't stand in line")
	require.Empty(t, many)

	ones := make(chan error, 20)
	for range 20 {
		go func() { ones <- l.TryAcquire(ctx, 1, rlimiter.Wait(time.Hour+time.Minute)) }()
	}
	require.NoError(t, l.Release(ctx, 5)) // enough for five of them
	select {
	case err := <-ones:
		t.Fatal("overtaken:", err)
	case err := <-many:
		t.Fatal("there are but 5:", err)
	case <-time.After(100 * time.Millisecond):
	}
	require.NoError(t, l.Release(ctx, 5)) // wakes the queue immediately
	require.NoError(t, <-many)
	require.NoError(t, <-ones)
	require.NoError(t, <-ones)
	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 100, time.Hour)) // so does a new rate
	for range 18 {
		require.NoError(t, <-ones)
	}
	require.EqualValues(t, 82, available(t, l))
	require.Less(t, p.sent.Count("evalsha")-before-mine, int64(60), "they stampeded")
}

func TestPerClientWindowsAreSeparate(t *testing.T) {
	t.Parallel()
	a, b := connect(t).RateLimiter(name(t)), connect(t).RateLimiter(name(t))
	ctx := t.Context()
	require.NoError(t, a.SetRate(ctx, rlimiter.PerClient, 2, time.Hour))
	for _, l := range []*rlimiter.Limiter{a, b} {
		require.NoError(t, l.Acquire(ctx, 2))
		require.ErrorIs(t, l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	}
	require.NoError(t, a.Release(ctx, 2))
	require.EqualValues(t, 2, available(t, a))
	require.Zero(t, available(t, b))
}

// Releases of hundreds of grants work, and so do numbers beyond 32 bits.
func TestLargeCountsAreExact(t *testing.T) {
	t.Parallel()
	l := connect(t).RateLimiter(name(t))
	ctx := t.Context()
	set(t, l, 350, time.Hour)
	for range 350 {
		require.NoError(t, l.Acquire(ctx, 1))
	}
	require.ErrorIs(t, l.TryAcquire(ctx, 340), holdfast.ErrNotAcquired)
	require.NoError(t, l.Release(ctx, 345))
	require.EqualValues(t, 345, available(t, l))
	require.Len(t, rlimiter.Grants(t, name(t)), 5)

	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 1<<53, time.Hour))
	require.NoError(t, l.Acquire(ctx, 1<<32-1))
	require.EqualValues(t, 1<<53-1<<32+1, available(t, l))
	require.NoError(t, l.Release(ctx, 70000))
	require.EqualValues(t, 1<<32-1-70000, rlimiter.Grants(t, name(t))[0].N)
}

// A waiter returns an error when its limiter is deleted or its client is closed.
func TestWaitersFailOnDeleteOrClose(t *testing.T) {
	t.Parallel()
	p := connect(t)
	l, other := p.RateLimiter(name(t)), connect(t).RateLimiter(name(t))
	ctx := t.Context()
	waits := func(ctx context.Context) <-chan error {
		require.NoError(t, other.SetRate(ctx, rlimiter.Overall, 1, time.Hour))
		require.NoError(t, other.Acquire(ctx, 1))
		before := p.sent.Count("evalsha")
		done := make(chan error, 1)
		go func() { done <- l.Acquire(ctx, 1) }()
		redistest.Eventually(t, func() bool { return p.sent.Count("evalsha") > before }, "it doesn't ask")
		return done
	}
	done := waits(ctx)
	was, err := l.Delete(ctx)
	require.NoError(t, err)
	require.True(t, was)
	require.ErrorIs(t, <-done, holdfast.ErrInvalid)

	leaving, cancel := context.WithCancelCause(ctx)
	done = waits(leaving)
	cause := errors.New("enough")
	cancel(cause)
	err = <-done
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, cause)

	done = waits(ctx)
	require.NoError(t, p.Close())
	require.ErrorIs(t, <-done, holdfast.ErrClosed)
	require.ErrorIs(t, l.TryAcquire(ctx, 1), holdfast.ErrClosed)
	require.Len(t, rlimiter.Grants(t, name(t)), 1)
}

// A key with another kind of value is left unchanged, and the error says what it holds. Likewise,
// a limiter's name cannot be used for a lock, latch or semaphore.
func TestForeignValueIsReportedAndKept(t *testing.T) {
	t.Parallel()
	c, rdb := connect(t), redistest.For(t).Client(t)
	ctx := t.Context()
	hold, err := c.Lock(name(t) + "lock").Lock(ctx)
	require.NoError(t, err)
	defer func() { require.NoError(t, hold.Unlock(ctx)) }()
	require.NoError(t, rdb.Set(ctx, name(t)+"string", "x", 0).Err())
	require.NoError(t, rdb.HSet(ctx, name(t)+"hash", "rate", "many", "interval", "long").Err())
	for kind, desc := range map[string]string{
		"lock": "a hash that is not a rate limiter", "string": "a string", "hash": "a hash that is not a rate limiter",
	} {
		key := name(t) + kind
		before, err := rdb.Dump(ctx, key).Result()
		require.NoError(t, err)
		l := c.RateLimiter(key)
		_, errTry := l.TrySetRate(ctx, rlimiter.Overall, 1, time.Second)
		_, errAvailable := l.Available(ctx)
		_, errDelete := l.Delete(ctx)
		_, errExpire := l.Expire(ctx, time.Second)
		for i, err := range []error{
			errTry, errAvailable, errDelete, errExpire, l.SetRate(ctx, rlimiter.Overall, 1, time.Second),
			l.UpdateRate(ctx, rlimiter.Overall, 1, time.Second), l.Acquire(ctx, 1), l.TryAcquire(ctx, 1), l.Release(ctx, 1),
		} {
			require.ErrorIs(t, err, holdfast.ErrInvalid, "%s %d", kind, i)
			require.ErrorContains(t, err, desc)
		}
		_, err = l.Config(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		after, err := rdb.Dump(ctx, key).Result()
		require.NoError(t, err)
		require.Equal(t, before, after)
	}

	set(t, c.RateLimiter(name(t)), 1, time.Second)
	_, err = c.Lock(name(t)).TryLock(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.ErrorIs(t, c.Latch(name(t)).CountDown(ctx), holdfast.ErrInvalid)
	there, err := c.RateLimiter(name(t)).Exists(ctx)
	require.NoError(t, err)
	require.True(t, there)
}

func TestBadInputIsRejected(t *testing.T) {
	t.Parallel()
	c := connect(t)
	ctx := t.Context()
	l := c.RateLimiter(name(t))
	set(t, l, 5, time.Hour)
	for _, n := range []int64{0, -1, math.MinInt64, 6, 1 << 32, math.MaxInt64} {
		require.ErrorIs(t, l.Acquire(ctx, n), holdfast.ErrInvalid, n)
		require.ErrorIs(t, l.TryAcquire(ctx, n, rlimiter.Wait(time.Hour)), holdfast.ErrInvalid, n)
		if n != 6 {
			require.ErrorIs(t, l.Release(ctx, n), holdfast.ErrInvalid, n)
		}
	}
	require.ErrorIs(t, l.TryAcquire(ctx, 1, holdfast.Lease(time.Second)), holdfast.ErrInvalid)
	for _, bad := range []struct {
		k    rlimiter.Kind
		n    int64
		per  time.Duration
		opts []rlimiter.RateOption
	}{
		{2, 1, time.Second, nil},
		{-1, 1, time.Second, nil},
		{rlimiter.Overall, 0, time.Second, nil},
		{rlimiter.Overall, -1, time.Second, nil},
		{rlimiter.Overall, 1<<53 + 1, time.Second, nil},
		{rlimiter.Overall, 1, 0, nil},
		{rlimiter.Overall, 1, -time.Second, nil},
		{rlimiter.Overall, 1, 5, nil}, // a unit is missing
		{rlimiter.Overall, 1, time.Second, []rlimiter.RateOption{rlimiter.KeepAlive(-1)}},
	} {
		_, err := l.TrySetRate(ctx, bad.k, bad.n, bad.per, bad.opts...)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, l.SetRate(ctx, bad.k, bad.n, bad.per, bad.opts...), holdfast.ErrInvalid)
		require.ErrorIs(t, l.UpdateRate(ctx, bad.k, bad.n, bad.per, bad.opts...), holdfast.ErrInvalid)
	}
	for _, d := range []time.Duration{0, -1} {
		_, err := l.Expire(ctx, d)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.EqualValues(t, 5, available(t, l), "nothing was taken")

	// Durations too long for Redis are capped.
	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 1, math.MaxInt64, nil, rlimiter.KeepAlive(math.MaxInt64)))
	require.NoError(t, l.Acquire(ctx, 1))
	require.Greater(t, remaining(t, l.TryAcquire(ctx, 1, rlimiter.Wait(50*365*24*time.Hour))), 90*365*24*time.Hour)
	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 1<<53, time.Millisecond))
	require.NoError(t, l.Acquire(ctx, 1<<32-1))

	for _, bad := range []string{"", "a{", "}{", "{}", strings.Repeat("n", 1<<20)} {
		require.ErrorIs(t, c.RateLimiter(bad).Acquire(ctx, 1), holdfast.ErrInvalid)
		_, err := c.RateLimiter(bad).Exists(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	var none context.Context
	require.ErrorIs(t, l.Acquire(none, 1), holdfast.ErrInvalid)
	require.ErrorIs(t, l.SetRate(none, rlimiter.Overall, 1, time.Second), holdfast.ErrInvalid)
	require.NoError(t, l.Release(none, 1), "giving back shouldn't fail over that")
}
