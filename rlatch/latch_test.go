package rlatch_test

import (
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlatch"
)

func set(t testing.TB, l *rlatch.Latch, n int64) {
	t.Helper()
	ok, err := l.TrySetCount(t.Context(), n)
	require.NoError(t, err)
	require.True(t, ok)
}

func count(t testing.TB, l *rlatch.Latch) int64 {
	t.Helper()
	n, err := l.Count(t.Context())
	require.NoError(t, err)
	return n
}

// await starts n calls of Await, and returns the channel of their results once a client has subscribed.
func await(t testing.TB, l *rlatch.Latch, n int) <-chan error {
	t.Helper()
	done := make(chan error, n)
	for range n {
		go func() { done <- l.Await(t.Context()) }()
	}
	awaitSubscribers(t, l, 1)
	return done
}

func awaitSubscribers(t testing.TB, l *rlatch.Latch, want int64) {
	t.Helper()
	rdb, channel := redistest.For(t).Client(t), "redisson_countdownlatch__channel__{"+l.Name()+"}"
	redistest.Eventually(t, func() bool {
		n, err := rdb.PubSubNumSub(t.Context(), channel).Result()
		require.NoError(t, err)
		return n[channel] == want
	}, "%d subscribers", want)
}

func allReturn(t testing.TB, done <-chan error) {
	t.Helper()
	for range cap(done) {
		require.NoError(t, redistest.Receive(t, done, "all waiters return"))
	}
}

// The waiters of one client share a subscription, even if they use several Latch values.
func TestAllWaitersAreWoken(t *testing.T) {
	t.Parallel()
	l, other := clienttest.Connect(t).Latch(t.Name()), clienttest.Connect(t)
	set(t, l, 1)
	var waiters []<-chan error
	for range 10 {
		waiters = append(waiters, await(t, other.Latch(t.Name()), 2))
	}
	require.NoError(t, l.CountDown(t.Context()))
	for _, done := range waiters {
		allReturn(t, done)
	}
	awaitSubscribers(t, l, 0)
}

// A count cannot be replaced, never falls below zero, and can be set again only after it reaches zero.
func TestCountStopsAtZeroAndCanBeSetAgain(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t), clienttest.Connect(t)
	n := t.Name()
	l := a.Latch(n)
	ctx := t.Context()
	set(t, l, 2)
	again, err := b.Latch(n).TrySetCount(ctx, 5)
	require.NoError(t, err)
	require.False(t, again)
	done := await(t, l, 3)
	for _, want := range []int64{1, 0, 0} {
		require.NoError(t, b.Latch(n).CountDown(ctx))
		require.Equal(t, want, count(t, l))
	}
	allReturn(t, done)

	set(t, l, 1)
	require.ErrorIs(t, l.TryAwait(ctx), holdfast.ErrNotAcquired)
	require.NoError(t, l.CountDown(ctx))
	require.NoError(t, l.TryAwait(ctx))
	require.NoError(t, l.Await(ctx), "open stays open")
}

func TestDeleteWakesWaiters(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t), clienttest.Connect(t)
	l := a.Latch(t.Name())
	set(t, l, 7)
	done := await(t, l, 3)
	was, err := b.Latch(t.Name()).Delete(t.Context())
	require.NoError(t, err)
	require.True(t, was)
	allReturn(t, done)
	was, err = l.Delete(t.Context())
	require.NoError(t, err)
	require.False(t, was)
}

// Waiters notice a count-down by Redisson, which only changes the key and publishes.
func TestRedissonCountDownWakesWaiters(t *testing.T) {
	t.Parallel()
	a, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	require.NoError(t, rdb.Set(t.Context(), t.Name(), "1", 0).Err())
	done := await(t, a.Latch(t.Name()), 3)
	require.NoError(t, rdb.Del(t.Context(), t.Name()).Err())
	require.NoError(t, rdb.Publish(t.Context(), "redisson_countdownlatch__channel__{"+t.Name()+"}", "0").Err())
	allReturn(t, done)
}

// Concurrent calls in two clients each decrement once, and the last opens the latch.
func TestConcurrentCountDownsEachCountOnce(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t), clienttest.Connect(t)
	const each = 50
	set(t, a.Latch(t.Name()), 2*each)
	var wg sync.WaitGroup
	for i := range 2 * each {
		c := a
		if i%2 == 1 {
			c = b
		}
		wg.Go(func() {
			l := c.Latch(t.Name())
			if err := l.CountDown(t.Context()); err != nil {
				t.Error(err)
			}
			if err := l.Await(t.Context()); err != nil {
				t.Error(err)
			}
			if n, err := l.Count(t.Context()); n != 0 || err != nil {
				t.Error("open with a count of", n, err)
			}
		})
	}
	wg.Wait()
}

func TestCountsAtTheLimitsAreExact(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).Latch(t.Name())
	set(t, l, 0)
	require.Zero(t, count(t, l))
	set(t, l, 1<<53)
	require.EqualValues(t, 1<<53, count(t, l))
	require.NoError(t, l.CountDown(t.Context()))
	require.EqualValues(t, 1<<53-1, count(t, l))
}

// If pub/sub may be sharded, the channel and the key of a name with braces are in different slots.
// The name is rejected before anything is sent.
func TestNamesWithBracesAreRejectedOnACluster(t *testing.T) {
	t.Parallel()
	c := clienttest.New(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.For(t).Addr()}}))
	_, err := c.Latch("x{y}z").TrySetCount(t.Context(), 1)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.ErrorContains(t, err, "redisson_countdownlatch__channel__{x{y}z}")

	tagged := clienttest.New(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.For(t).Addr()}}), holdfast.WithPrefix("{shop}:"))
	_, err = tagged.Latch("import").TrySetCount(t.Context(), 1)
	require.ErrorContains(t, err, `prefix or name mapper, which puts braces into its key "{shop}:import"`)
	require.ErrorContains(t, err, "a client whose prefix has no braces")

	l := clienttest.Connect(t).Latch("x{y}z:" + t.Name())
	set(t, l, 1)
	require.NoError(t, l.CountDown(t.Context()))
	require.NoError(t, l.Await(t.Context()))
}

// A count that is empty, or that Redis cannot decrement, is ErrInvalid, not ErrDenied.
func TestOutOfRangeCountIsInvalid(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	rdb := redistest.For(t).Client(t)
	for _, count := range []string{"", "9223372036854775808", "99999999999999999999"} {
		require.NoError(t, rdb.Set(t.Context(), t.Name(), count, 0).Err())
		require.ErrorIs(t, c.Latch(t.Name()).CountDown(t.Context()), holdfast.ErrInvalid)
		require.Equal(t, count, rdb.Get(t.Context(), t.Name()).Val())
	}
}
