package rlimiter_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// throughProxy returns a client with the given read timeout whose connections go through a proxy.
func throughProxy(t testing.TB, read time.Duration, opts ...holdfast.Option) (*holdfast.Client, *faultproxy.Proxy) {
	t.Helper()
	proxy := faultproxy.New(t, redistest.For(t).Addr())
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: read})
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	return newClient(t, rdb, opts...), proxy
}

var anyScript = faultproxy.Cmd("EVALSHA", "EVAL")

// An acquisition or release that is sent twice takes effect once, even if the original runs after
// the retry has been answered.
func TestAcquireSentTwiceCountsOnce(t *testing.T) {
	t.Parallel()
	c, proxy := throughProxy(t, 200*time.Millisecond)
	l, watch := c.RateLimiter(name(t)), connect(t).RateLimiter(name(t))
	ctx := t.Context()
	set(t, l, 100, time.Hour)
	require.NoError(t, l.Acquire(ctx, 10)) // the scripts are loaded from here on
	require.NoError(t, l.Release(ctx, 1))
	require.EqualValues(t, 91, available(t, watch))
	free := make(chan struct{})
	left := int64(91)
	for _, fault := range []faultproxy.Action{faultproxy.DropReply, faultproxy.CloseAfterForward, faultproxy.HoldRequest(free)} {
		for _, call := range []struct {
			do    func(context.Context, int64) error
			taken int64
		}{{l.Acquire, 5}, {l.Release, -2}} {
			f := proxy.Add(faultproxy.Rule{Match: anyScript, Do: fault, Times: 1})
			require.NoError(t, call.do(ctx, max(call.taken, -call.taken)))
			left -= call.taken
			require.EqualValues(t, left, available(t, watch))
			f.Remove()
		}
	}
	before := rlimiter.Scripts(t)
	close(free)
	redistest.Eventually(t, func() bool { return rlimiter.Scripts(t) >= before+2 }, "the delayed duplicates did not run")
	require.EqualValues(t, left, available(t, watch))
}

// An acquisition that is canceled in flight uses up no permits, whether or not it ran.
func TestCanceledAcquireIsUndone(t *testing.T) {
	t.Parallel()
	for _, hold := range []func(<-chan struct{}) faultproxy.Action{faultproxy.HoldReply, faultproxy.HoldRequest} {
		c, proxy := throughProxy(t, 10*time.Second)
		n := name(t)
		l, watch := c.RateLimiter(n), connect(t).RateLimiter(n)
		require.NoError(t, watch.SetRate(t.Context(), rlimiter.Overall, 10, time.Hour))
		require.NoError(t, l.Acquire(t.Context(), 1))
		free := make(chan struct{})
		held := proxy.Add(faultproxy.Rule{Match: anyScript, Do: hold(free), Times: 1})
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan error, 1)
		go func() { got <- l.Acquire(ctx, 4) }()
		<-held.Done()
		cancel()
		require.ErrorIs(t, <-got, context.Canceled)
		close(free)
		redistest.Eventually(t, func() bool { return available(t, watch) == 9 }, "the grant stays with nobody")
		require.NoError(t, c.Close()) // waits for the background undo
		require.EqualValues(t, 9, available(t, watch))
		require.Len(t, rlimiter.Grants(t, n), 1)
	}
}

// Acquisitions on a slow link are canceled at random moments. Those that fail leave no grant.
func TestRandomlyCanceledAcquiresLeakNoPermit(t *testing.T) {
	t.Parallel()
	c, proxy := throughProxy(t, 10*time.Second)
	proxy.SetLatency(time.Millisecond, 8*time.Millisecond)
	l, watch := c.RateLimiter(name(t)), connect(t).RateLimiter(name(t))
	set(t, watch, 100000, time.Hour)
	require.NoError(t, l.Acquire(t.Context(), 1))
	var wg sync.WaitGroup
	var mu sync.Mutex
	got := int64(1)
	for range 10 {
		wg.Go(func() {
			for range 30 {
				ctx, cancel := context.WithTimeout(t.Context(), rand.N(20*time.Millisecond))
				err := l.Acquire(ctx, 1)
				cancel()
				switch {
				case err == nil:
					mu.Lock()
					got++
					mu.Unlock()
				case !errors.Is(err, context.DeadlineExceeded):
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	redistest.Eventually(t, func() bool { return available(t, watch) == 100000-got }, "grants stay with nobody, or are gone")
	require.Len(t, rlimiter.Grants(t, name(t)), int(got))
}

// A missing reply is never reported as ErrNotAcquired.
func TestMissingReplyIsNotReportedAsBusy(t *testing.T) {
	t.Parallel()
	c, proxy := throughProxy(t, 200*time.Millisecond, holdfast.WithCommandTimeout(500*time.Millisecond))
	l := c.RateLimiter(name(t))
	set(t, l, 1, time.Hour)
	proxy.Refuse(true)
	proxy.Cut()
	require.ErrorIs(t, l.TryAcquire(t.Context(), 1), holdfast.ErrUnavailable)
	require.ErrorIs(t, l.TryAcquire(t.Context(), 1, rlimiter.Wait(100*time.Millisecond)), holdfast.ErrUnavailable)
	ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
	defer cancel()
	err := l.Acquire(ctx, 1)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorIs(t, err, holdfast.ErrUnavailable)
	back := make(chan error, 1)
	go func() { back <- l.Acquire(t.Context(), 1) }()
	proxy.Refuse(false)
	require.NoError(t, <-back, "it waits until the server is back")
}

// After a long outage, the network delivers commands that were sent when it began. By then the record
// of the client's requests has expired.
func TestDuplicatesFromBeforeAnOutageChangeNothing(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for desc, call := range map[string]func(context.Context, *rlimiter.Limiter) error{
		"SetRate": func(ctx context.Context, l *rlimiter.Limiter) error {
			return l.SetRate(ctx, rlimiter.Overall, 99, time.Hour)
		},
		"Expire": func(ctx context.Context, l *rlimiter.Limiter) error {
			_, err := l.Expire(ctx, time.Millisecond)
			return err
		},
		"Delete": func(ctx context.Context, l *rlimiter.Limiter) error { _, err := l.Delete(ctx); return err },
	} {
		t.Run(desc, func(t *testing.T) {
			const timeout = 300 * time.Millisecond
			c, proxy := throughProxy(t, 100*time.Millisecond, holdfast.WithCommandTimeout(timeout))
			l, watch := c.RateLimiter(name(t)), connect(t).RateLimiter(name(t))
			ctx := t.Context()
			set(t, l, 9, time.Hour)
			require.NoError(t, l.Acquire(ctx, 1)) // the script is loaded from here on
			arrives := make(chan struct{})

			late := proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldRequest(arrives), Times: 1})
			require.NoError(t, l.Acquire(ctx, 3))
			late.Remove()
			never := proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldRequest(arrives)})
			require.ErrorIs(t, call(ctx, l), holdfast.ErrUncertain)
			redistest.Eventually(t, func() bool { return never.Hits() > 1 }, "nothing was sent again")
			never.Remove()

			over := time.Now().Add(timeout)
			redistest.Eventually(t, func() bool { return time.Now().After(over) }, "the time stands still")
			rdb := redistest.For(t).Client(t)
			records, err := rdb.Keys(ctx, name(t)+":holdfast:*").Result()
			require.NoError(t, err)
			require.NotEmpty(t, records)
			require.NoError(t, rdb.Del(ctx, records...).Err())
			before := rlimiter.Scripts(t)
			close(arrives)
			redistest.Eventually(t, func() bool { return rlimiter.Scripts(t) >= before+late.Hits()+never.Hits() }, "the delayed duplicates did not run")
			require.EqualValues(t, 5, available(t, watch))
		})
	}
}

// However many requests a client sends, it adds only one small record to Redis, and removes it when idle.
func TestRequestsLeaveNothing(t *testing.T) {
	redistest.Long(t)
	l, rdb := connect(t).RateLimiter(name(t)), redistest.For(t).Client(t)
	ctx := t.Context()
	set(t, l, 10, time.Hour)
	for range 50 {
		require.NoError(t, l.Acquire(ctx, 3))
		require.NoError(t, l.Release(ctx, 2))
		require.NoError(t, l.Release(ctx, 1))
		require.ErrorIs(t, l.TryAcquire(ctx, 11), holdfast.ErrInvalid)
	}
	keys := func() int { return len(rdb.Keys(ctx, "*"+name(t)+"*").Val()) }
	require.NoError(t, l.Acquire(ctx, 1))
	require.LessOrEqual(t, keys(), 4)
	redistest.Eventually(t, func() bool { return keys() == 3 }, "the record stays")
}
