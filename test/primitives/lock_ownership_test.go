package primitives

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// awaitWaiter waits until a waiter for name has subscribed.
func awaitWaiter(t testing.TB, rdb *redis.Client, name string) {
	t.Helper()
	channel := channelOf(name)
	eventually(t, "a waiter has subscribed", func() bool {
		return rdb.PubSubNumSub(context.Background(), channel).Val()[channel] > 0
	})
}

// One of thousands of owners in several processes wins, so IDs don't collide.
func TestOneOfManyOwnersWins(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	var crowds []*child
	for range 4 {
		crowds = append(crowds, startChild(t, "crowd", redistest.For(t).Addr(), t.Name()))
	}
	c := connect(t)
	for _, p := range crowds {
		require.Equal(t, "ready", p.line(t))
	}
	for _, p := range crowds {
		_, err := fmt.Fprintln(p.Stdin, "go")
		require.NoError(t, err)
	}
	var mine sync.Map // id -> owner context
	var wins []*holdfast.Hold
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			for range crowd / 20 {
				ctx := holdfast.WithOwner(t.Context())
				id, ok := holdfast.OwnerID(ctx)
				if _, twice := mine.LoadOrStore(id, true); twice || !ok {
					t.Errorf("owner id %q twice", id)
				}
				h, err := c.Lock(t.Name()).TryLock(ctx)
				if err == nil {
					mu.Lock()
					wins = append(wins, h)
					mu.Unlock()
				} else if !errors.Is(err, holdfast.ErrNotAcquired) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	won, clients, owners := len(wins), map[string]bool{c.ID(): true}, map[string]bool{}
	for _, p := range crowds {
		var n, distinct int
		var client, sample string
		_, err := fmt.Sscan(p.line(t), &n, &distinct, &client, &sample)
		require.NoError(t, err)
		require.Equal(t, crowd, distinct, "owner ids of a process collide")
		won += n
		clients[client], owners[sample] = true, true
		_, taken := mine.Load(sample)
		require.False(t, taken)
	}
	require.Equal(t, 1, won)
	require.Len(t, clients, 5)
	require.Len(t, owners, 4)
	_, err := c.Lock(t.Name()).ForceUnlock(t.Context())
	require.NoError(t, err)
}

// Nothing depends on goroutines: the context is the owner.
func TestOwnersAreContexts(t *testing.T) {
	t.Parallel()
	c := connect(t)
	l := c.Lock(t.Name())
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	apart := make(chan error, 4)
	go func() { // inside the critical section, without its context
		_, err := l.TryLock(t.Context())
		apart <- err
	}()
	require.ErrorIs(t, <-apart, holdfast.ErrNotAcquired)
	go func() { // with it
		inner, err := l.TryLock(h.Context())
		if err == nil {
			err = inner.Unlock(t.Context())
		}
		apart <- err
	}()
	require.NoError(t, <-apart)
	go func() { // with it, but as somebody else
		_, err := l.TryLock(holdfast.WithOwner(h.Context()))
		apart <- err
	}()
	require.ErrorIs(t, <-apart, holdfast.ErrNotAcquired)
	go func() { apart <- h.Unlock(t.Context()) }()
	require.NoError(t, <-apart)
}

// Concurrent goroutines of one owner acquire a non-reentrant lock once, and a reentrant lock once each.
func TestOneOwnerInManyGoroutines(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	rdb := redistest.For(t).Client(t)
	for what, opts := range map[string][]rlock.CreateOption{"NonReentrant": {rlock.NonReentrant()}, "Lock": nil} {
		t.Run(what, func(t *testing.T) {
			const goroutines = 8
			name := t.Name()
			first, err := other.Lock(name).Lock(t.Context())
			require.NoError(t, err)
			ctx := holdfast.WithOwner(t.Context())
			var calls []<-chan acquisition
			for range goroutines {
				calls = append(calls, async(func() (*holdfast.Hold, error) { return c.Lock(name, opts...).Lock(ctx) }))
			}
			awaitWaiter(t, rdb, name)
			require.NoError(t, first.Unlock(t.Context()))
			granted := 0
			for _, call := range calls {
				r := redistest.Receive(t, call, "an owner needn't wait for itself")
				if r.err == nil {
					granted++
				} else {
					require.ErrorIs(t, r.err, holdfast.ErrReentry)
				}
			}
			want := goroutines
			if opts != nil {
				want = 1
			}
			require.Equal(t, want, granted)
			for range granted {
				require.NoError(t, c.Lock(name).Unlock(ctx))
			}
			require.False(t, exists(t, rdb, name))
		})
	}
}

// A key with any other content causes a descriptive error and is not modified.
func TestForeignKeysAreInvalidAndUnchanged(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := connect(t)
	for what, put := range map[string]func(key string) error{
		"string":      func(key string) error { return rdb.Set(t.Context(), key, `{"a":1}`, 0).Err() },
		"list":        func(key string) error { return rdb.RPush(t.Context(), key, "a").Err() },
		"set":         func(key string) error { return rdb.SAdd(t.Context(), key, "a").Err() },
		"semaphore":   func(key string) error { return rdb.Set(t.Context(), key, 3, 0).Err() },
		"read lock":   func(key string) error { return rdb.HSet(t.Context(), key, "mode", "read", "u:1", 1).Err() },
		"write lock":  func(key string) error { return rdb.HSet(t.Context(), key, "mode", "write", "u:1:write", 1).Err() },
		"rate limit":  func(key string) error { return rdb.HSet(t.Context(), key, "rate", 1, "interval", 1, "type", 0).Err() },
		"with expiry": func(key string) error { return rdb.Set(t.Context(), key, "x", time.Hour).Err() },
	} {
		t.Run(what, func(t *testing.T) {
			key := t.Name()
			t.Cleanup(func() { rdb.Del(context.Background(), key) })
			require.NoError(t, put(key))
			before, ends := rdb.Dump(t.Context(), key).Val(), rdb.PExpireTime(t.Context(), key).Val()
			l, ctx := c.Lock(key), holdfast.WithOwner(t.Context())
			_, err := l.TryLock(ctx)
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.ErrorContains(t, err, key)
			_, err = l.Lock(ctx, holdfast.Wait(redistest.Hang))
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			_, err = l.ForceUnlock(ctx)
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.ErrorIs(t, l.Unlock(ctx), holdfast.ErrNotHeld)
			require.Equal(t, before, rdb.Dump(t.Context(), key).Val())
			require.Equal(t, ends, rdb.PExpireTime(t.Context(), key).Val())
		})
		t.Run(what+" in place of a hold", func(t *testing.T) {
			key := t.Name()
			t.Cleanup(func() { rdb.Del(context.Background(), key) })
			h, err := c.Lock(key).Lock(t.Context())
			require.NoError(t, err)
			require.NoError(t, rdb.Del(t.Context(), key).Err())
			require.NoError(t, put(key))
			before := rdb.Dump(t.Context(), key).Val()
			require.ErrorIs(t, h.Extend(t.Context(), time.Minute), holdfast.ErrLost)
			require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)
			require.Equal(t, before, rdb.Dump(t.Context(), key).Val())
		})
	}
}
