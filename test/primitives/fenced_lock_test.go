package primitives

import (
	"context"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// tokenKey is where Redisson keeps a lock's last token.
func tokenKey(name string) string { return "redisson_lock_token:{" + name + "}" }

// redissonLock acquires a free fenced lock as a Redisson client would, and returns its token.
func redissonLock(t testing.TB, rdb *redis.Client, name, owner string) int64 {
	t.Helper()
	token, err := redis.NewScript(`
		if redis.call('EXISTS', KEYS[1]) == 1 then return redis.error_reply('taken') end
		redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
		redis.call('PEXPIRE', KEYS[1], 3600000)
		return redis.call('INCR', KEYS[2])`).Run(t.Context(), rdb, []string{name, tokenKey(name)}, owner).Int64()
	require.NoError(t, err)
	return token
}

// Tokens increase whatever happens to the lock's key, but not on re-entry.
func TestFencingTokensGrow(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	rdb := srv.Client(t)
	c1 := newClient(t, srv.Client(t, unhurried))
	c2 := newClient(t, srv.Client(t, unhurried))
	name := t.Name()
	l1, l2 := c1.FencedLock(name), c2.FencedLock(name)
	last := int64(0)
	grown := func(h *holdfast.Hold, err error) *holdfast.Hold {
		t.Helper()
		require.NoError(t, err)
		require.Greater(t, h.Token(), last)
		last = h.Token()
		current, err := l2.CurrentToken(t.Context())
		require.NoError(t, err)
		require.Equal(t, last, current)
		return h
	}
	current, err := l1.CurrentToken(t.Context())
	require.NoError(t, err)
	require.Zero(t, current)

	a := grown(l1.Lock(t.Context(), rlock.Lease(redistest.Never)))
	inner, err := l1.Lock(a.Context(), rlock.Lease(redistest.Never))
	require.NoError(t, err)
	require.Equal(t, a.Token(), inner.Token(), "a re-entry keeps its token")
	require.NoError(t, inner.Unlock(t.Context()))
	require.Equal(t, time.Duration(-1), rdb.PTTL(t.Context(), tokenKey(name)).Val(), "it never expires")

	require.NoError(t, rdb.PExpire(t.Context(), name, time.Millisecond).Err())
	b := grown(l2.Lock(t.Context()))
	requireLost(t, a.Unlock(t.Context()))
	require.NoError(t, rdb.Del(t.Context(), name).Err())
	c := grown(l1.TryLock(t.Context()))
	requireLost(t, b.Unlock(t.Context()))
	_, err = l2.ForceUnlock(t.Context())
	require.NoError(t, err)
	d := grown(l2.TryLock(t.Context()))
	requireLost(t, c.Unlock(t.Context()))
	require.NoError(t, d.Unlock(t.Context()))

	require.Greater(t, redissonLock(t, rdb, name, "java:7"), last, "a Java holder's are the same numbers")
	last++
	_, err = l1.ForceUnlock(t.Context())
	require.NoError(t, err)
	e := grown(l1.TryLock(t.Context()))
	require.NoError(t, e.Unlock(t.Context()))

	srv.Kill()
	srv.Restart() // without its data
	f := grown(l1.Lock(t.Context()))
	last += time.Hour.Microseconds()
	require.NoError(t, l2.RaiseToken(t.Context(), last))
	again, err := l1.Lock(f.Context())
	require.NoError(t, err)
	require.Equal(t, f.Token(), again.Token(), "a re-entry keeps the token of its outer hold")
	require.NoError(t, again.Unlock(t.Context()))
	require.NoError(t, f.Unlock(t.Context()))
	g := grown(l1.Lock(t.Context()))
	require.NoError(t, l2.RaiseToken(t.Context(), 1), "it never falls")
	require.NoError(t, g.Unlock(t.Context()))
	h := grown(l2.Lock(t.Context()))
	require.NoError(t, h.Unlock(t.Context()))
}

// The token key of a retired name can be deleted, but not while the lock is held.
func TestFencingTokensOfRetiredNames(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := connectUnhurried(t)
	l := c.FencedLock(t.Name())
	there, err := l.DeleteToken(t.Context())
	require.NoError(t, err)
	require.False(t, there)

	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	_, err = l.DeleteToken(h.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	var taken *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &taken)
	require.Greater(t, taken.Remaining, redistest.Never/2)
	require.NoError(t, rdb.Persist(t.Context(), t.Name()).Err())
	_, err = l.DeleteToken(t.Context())
	require.ErrorAs(t, err, &taken)
	require.Negative(t, taken.Remaining)

	require.NoError(t, h.Unlock(t.Context()))
	there, err = l.DeleteToken(t.Context())
	require.NoError(t, err)
	require.True(t, there)
	require.Empty(t, remainingKeys(t, rdb, t.Name()))
}

// A handle carries the token.
func TestHandleCarriesTheToken(t *testing.T) {
	t.Parallel()
	c1, c2 := connectUnhurried(t), connectUnhurried(t)
	h, err := c1.FencedLock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	token := h.Token()
	require.Positive(t, token)
	handle, err := h.Detach()
	require.NoError(t, err)
	taken, err := c2.Resume(t.Context(), handle)
	require.NoError(t, err)
	require.Equal(t, token, taken.Token())
	inner, err := c2.FencedLock(t.Name()).Lock(taken.Context())
	require.NoError(t, err)
	require.Equal(t, token, inner.Token())
	require.NoError(t, inner.Unlock(t.Context()))
	require.NoError(t, taken.Unlock(t.Context()))
	next, err := c1.FencedLock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.Greater(t, next.Token(), token)
	require.NoError(t, next.Unlock(t.Context()))
}

// The exclusive lock kinds share the lock's key, so they exclude and re-enter each other.
func TestOneNameForSeveralKindsOfLocks(t *testing.T) {
	t.Parallel()
	c1, c2 := connectUnhurried(t), connectUnhurried(t)
	kinds := map[string]func(c *holdfast.Client, name string) holdfast.Locker{
		"plain":  func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) },
		"fenced": func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) },
		"spin":   func(c *holdfast.Client, name string) holdfast.Locker { return c.SpinLock(name, nil) },
	}
	for a, first := range kinds {
		for b, second := range kinds {
			t.Run(a+" and "+b, func(t *testing.T) {
				h, err := first(c1, t.Name()).Lock(t.Context())
				require.NoError(t, err)
				require.ErrorIs(t, errOf(second(c2, t.Name()).TryLock(t.Context())), holdfast.ErrNotAcquired)
				inner, err := second(c1, t.Name()).TryLock(h.Context())
				require.NoError(t, err)
				require.Equal(t, a == "fenced", h.Token() > 0)
				require.Equal(t, b == "fenced", inner.Token() > 0)
				n, err := first(c1, t.Name()).HoldCount(h.Context())
				require.NoError(t, err)
				require.Equal(t, 2, n)
				require.NoError(t, inner.Unlock(t.Context()))
				require.NoError(t, h.Unlock(t.Context()))
				h, err = second(c2, t.Name()).TryLock(t.Context())
				require.NoError(t, err)
				require.NoError(t, h.Unlock(t.Context()))
			})
		}
	}
}

// A token key with any other content causes a descriptive error and is not modified.
func TestForeignTokenKeyIsInvalid(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := connect(t)
	for what, put := range map[string]func(key string) error{
		"text":     func(key string) error { return rdb.Set(t.Context(), key, "{}", 0).Err() },
		"negative": func(key string) error { return rdb.Set(t.Context(), key, -1, 0).Err() },
		"list":     func(key string) error { return rdb.RPush(t.Context(), key, "a").Err() },
	} {
		t.Run(what, func(t *testing.T) {
			name := t.Name()
			require.NoError(t, put(tokenKey(name)))
			before := rdb.Dump(t.Context(), tokenKey(name)).Val()
			l := c.FencedLock(name)
			refused := func(err error) {
				t.Helper()
				require.ErrorIs(t, err, holdfast.ErrInvalid)
				require.ErrorContains(t, err, tokenKey(name))
			}
			_, err := l.TryLock(t.Context())
			refused(err)
			_, err = l.Lock(t.Context(), rlock.Wait(redistest.Hang))
			refused(err)
			_, err = l.CurrentToken(t.Context())
			refused(err)
			refused(l.RaiseToken(t.Context(), 7))
			_, err = l.DeleteToken(t.Context())
			refused(err)
			require.Equal(t, before, rdb.Dump(t.Context(), tokenKey(name)).Val())
			require.False(t, exists(t, rdb, name))
			h, err := c.Lock(name).TryLock(t.Context())
			require.NoError(t, err, "a plain lock needs no token")
			_, err = l.TryLock(h.Context())
			refused(err)
			require.NoError(t, h.Context().Err())
			require.NoError(t, h.Unlock(t.Context()))
		})
	}
}

func TestTokensBadInput(t *testing.T) {
	t.Parallel()
	l := connectUnhurried(t).FencedLock(t.Name())
	c := connect(t)
	for _, n := range []int64{math.MinInt64, -1, 1<<52 - 1, 1 << 52, math.MaxInt64} {
		require.ErrorIs(t, l.RaiseToken(t.Context(), n), holdfast.ErrInvalid, strconv.FormatInt(n, 10))
	}
	for _, n := range []int64{0, 1, 1<<52 - 2} {
		require.NoError(t, l.RaiseToken(t.Context(), n))
		current, err := l.CurrentToken(t.Context())
		require.NoError(t, err)
		require.Equal(t, n, current)
	}
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 1<<52-1, h.Token())
	require.NoError(t, h.Unlock(t.Context()))
	_, err = l.Lock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid, "it is used up")

	_, err = l.CurrentToken(nil) //nolint:staticcheck // what a nil context gets
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.ErrorIs(t, l.RaiseToken(nil, 1), holdfast.ErrInvalid) //nolint:staticcheck // likewise
	_, err = l.DeleteToken(nil)                                   //nolint:staticcheck // likewise
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	for _, name := range []string{"", "a{", "{}"} {
		require.ErrorIs(t, c.FencedLock(name).RaiseToken(t.Context(), 1), holdfast.ErrInvalid)
		_, err = c.FencedLock(name).CurrentToken(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, l.RaiseToken(gone, 1), context.Canceled)

	closed := connect(t)
	require.NoError(t, closed.Close())
	require.ErrorIs(t, closed.FencedLock(t.Name()).RaiseToken(t.Context(), 1), holdfast.ErrClosed)
}

// The name mapper also applies to the token key.
func TestTokenKeyIsMapped(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := connect(t, holdfast.WithPrefix("app:"))
	l := c.FencedLock(t.Name())
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	require.NoError(t, l.RaiseToken(t.Context(), 4e15))
	require.Equal(t, "4000000000000000", rdb.Get(t.Context(), tokenKey("app:"+t.Name())).Val())
}
