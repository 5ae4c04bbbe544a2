package rrwlock_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rrwlock"
)

func as(t testing.TB, id string) context.Context { return holdfast.WithOwnerID(t.Context(), id) }

// result of a call on a goroutine of its own.
type result struct {
	hold *rrwlock.Hold
	err  error
}

func locking(ctx context.Context, l rrwlock.Locker, opts ...rrwlock.Option) <-chan result {
	c := make(chan result, 1)
	go func() {
		h, err := l.Lock(ctx, opts...)
		c <- result{h, err}
	}()
	return c
}

// awaitHold waits for a call to return a hold.
func awaitHold(t testing.TB, c <-chan result, desc string) *rrwlock.Hold {
	t.Helper()
	r := redistest.Receive(t, c, desc)
	require.NoError(t, r.err, desc)
	return r.hold
}

// waiting waits until n callers wait for name in a mode ("readers", "writers").
func waiting(t testing.TB, rdb *redis.Client, name, mode string, n int64) {
	t.Helper()
	redistest.Eventually(t, func() bool {
		return rdb.ZCard(t.Context(), "{"+name+"}:holdfast:"+mode).Val() == n
	}, "%d %s wait", n, mode)
}

func locked(t testing.TB, l rrwlock.Locker) bool {
	t.Helper()
	yes, err := l.IsLocked(t.Context())
	require.NoError(t, err)
	return yes
}

func count(t testing.TB, l rrwlock.Locker, ctx context.Context) int {
	t.Helper()
	n, err := l.HoldCount(ctx)
	require.NoError(t, err)
	return n
}

func mustLock(t testing.TB, l rrwlock.Locker, ctx context.Context, opts ...rrwlock.Option) *rrwlock.Hold {
	t.Helper()
	h, err := l.TryLock(ctx, opts...)
	require.NoError(t, err)
	return h
}

func requireBusy(t testing.TB, l rrwlock.Locker, ctx context.Context) {
	t.Helper()
	_, err := l.TryLock(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

func unlock(t testing.TB, h *rrwlock.Hold) {
	t.Helper()
	require.NoError(t, h.Unlock(context.Background()))
}

// nothingLeft asserts that a lock has no keys left, apart from short-lived bookkeeping.
func nothingLeft(t testing.TB, rdb *redis.Client, name string) {
	t.Helper()
	redistest.Eventually(t, func() bool {
		all, err := rdb.Keys(t.Context(), "*"+name+"*").Result()
		for _, key := range all {
			if !strings.Contains(key, ":last:") { // of a client's last numbered command
				return false
			}
		}
		return err == nil
	}, "keys of %s are left", name)
}

func TestModes(t *testing.T) {
	t.Parallel()
	rw, other := clienttest.Connect(t).RWLock(t.Name()), clienttest.Connect(t).RWLock(t.Name())
	a := mustLock(t, rw.Read(), as(t, "a"))
	b := mustLock(t, other.Read(), as(t, "b"))
	require.True(t, locked(t, rw.Read()))
	require.False(t, locked(t, rw.Write()))
	again := mustLock(t, rw.Read(), as(t, "a"))
	require.Equal(t, 2, count(t, rw.Read(), as(t, "a")))
	require.Zero(t, count(t, rw.Write(), as(t, "a")))
	requireBusy(t, other.Write(), as(t, "c"))
	unlock(t, a)
	unlock(t, b)
	requireBusy(t, other.Write(), as(t, "c"))
	require.Equal(t, 1, count(t, rw.Read(), as(t, "a")))
	require.NoError(t, again.Context().Err())
	unlock(t, again)

	w := mustLock(t, other.Write(), as(t, "c"))
	require.ErrorIs(t, rw.Write().Unlock(as(t, "a")), holdfast.ErrNotHeld)
	require.Zero(t, count(t, other.Read(), as(t, "c")))
	require.True(t, strings.Contains(w.Owner(), ":c:"), w.Owner())
	require.True(t, locked(t, rw.Write()))
	require.False(t, locked(t, rw.Read()))
	requireBusy(t, rw.Read(), as(t, "a"))
	unlock(t, w)
	nothingLeft(t, redistest.For(t).Client(t), t.Name())
}

// The writer takes a read hold and releases its write hold. Waiting readers then acquire the lock.
func TestDowngradeWakesReaders(t *testing.T) {
	t.Parallel()
	c1, c2 := clienttest.Connect(t), clienttest.Connect(t)
	rw, other := c1.RWLock(t.Name()), c2.RWLock(t.Name())
	w := mustLock(t, rw.Write(), as(t, "a"))
	r := mustLock(t, rw.Read(), as(t, "a")) // not w.Context(), which ends with w
	calls := []<-chan result{locking(as(t, "b"), other.Read()), locking(as(t, "c"), rw.Read())}
	waiting(t, redistest.For(t).Client(t), t.Name(), "readers", 2)
	unlock(t, w)
	require.True(t, locked(t, rw.Read()))
	for _, c := range calls {
		unlock(t, awaitHold(t, c, "a reader joins the downgraded writer"))
	}
	require.NoError(t, r.Context().Err())
	_, err := rw.Write().TryLock(r.Context())
	require.ErrorIs(t, err, holdfast.ErrUpgrade, "it is a reader now")
	unlock(t, r)
	nothingLeft(t, redistest.For(t).Client(t), t.Name())
}

// A writer can release its read hold and keep its write hold.
func TestWriterCanAlsoRead(t *testing.T) {
	t.Parallel()
	rw, other := clienttest.Connect(t).RWLock(t.Name()), clienttest.Connect(t).RWLock(t.Name())
	out := func() {
		t.Helper()
		requireBusy(t, other.Read(), as(t, "b"))
		requireBusy(t, other.Write(), as(t, "b"))
	}
	ctx := as(t, "a")
	for range 2 {
		mustLock(t, rw.Write(), ctx)
		mustLock(t, rw.Read(), ctx)
	}
	out()
	for range 2 {
		require.NoError(t, rw.Read().Unlock(ctx))
		out()
	}
	require.Equal(t, 2, count(t, rw.Write(), ctx))
	for range 2 {
		out()
		require.NoError(t, rw.Write().Unlock(ctx))
	}
	require.ErrorIs(t, rw.Write().Unlock(ctx), holdfast.ErrNotHeld)
	nothingLeft(t, redistest.For(t).Client(t), t.Name())
}

// A reader's attempt to write fails immediately, even if other callers of its client are queued.
func TestUpgradeFailsImmediately(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	rw, rdb := c.RWLock(t.Name()), redistest.For(t).Client(t)
	r := mustLock(t, rw.Read(), as(t, "a"))
	first := locking(as(t, "b"), rw.Write())
	waiting(t, rdb, t.Name(), "writers", 1)
	second := locking(as(t, "c"), rw.Write())
	for _, opts := range [][]rrwlock.Option{nil, {rrwlock.Wait(redistest.Never)}} {
		err := redistest.Receive(t, locking(r.Context(), rw.Write(), opts...), "it waits for itself").err
		require.ErrorIs(t, err, holdfast.ErrUpgrade)
		require.ErrorContains(t, err, t.Name())
	}
	require.NoError(t, r.Context().Err())
	unlock(t, r)
	unlock(t, awaitHold(t, first, "the writer that waited"))
	unlock(t, awaitHold(t, second, "the one behind it"))
	nothingLeft(t, rdb, t.Name())
}

// Read holds can be released in any order. Each release removes exactly its own share of the lease.
func TestReadHoldsCanBeReleasedInAnyOrder(t *testing.T) {
	t.Parallel()
	rw, rdb := clienttest.Connect(t).RWLock(t.Name()), redistest.For(t).Client(t)
	ctx := as(t, "a")
	long := mustLock(t, rw.Read(), ctx, rrwlock.Lease(time.Hour))
	short := mustLock(t, rw.Read(), ctx, rrwlock.Lease(5*time.Minute))
	mid := mustLock(t, rw.Read(), ctx, rrwlock.Lease(20*time.Minute))
	ttl := func() time.Duration { return rdb.PTTL(t.Context(), t.Name()).Val() }
	require.Greater(t, ttl(), 59*time.Minute)
	unlock(t, long)
	require.Less(t, ttl(), 21*time.Minute)
	require.Greater(t, ttl(), 19*time.Minute)
	unlock(t, mid)
	require.LessOrEqual(t, ttl(), 5*time.Minute)
	kept := mustLock(t, rw.Read(), ctx) // renewed
	unlock(t, short)
	require.Greater(t, ttl(), redistest.Never-redistest.Hang)
	own, err := rdb.Keys(t.Context(), "*"+t.Name()+"*rwlock_timeout*").Result()
	require.NoError(t, err)
	require.Len(t, own, 1)
	require.NoError(t, kept.Extend(t.Context(), 2*time.Hour))
	inner := mustLock(t, rw.Read(), ctx, rrwlock.Lease(5*time.Minute))
	unlock(t, inner)
	require.Greater(t, ttl(), 119*time.Minute, "what was extended stays")
	unlock(t, kept)
	nothingLeft(t, rdb, t.Name())
}

// ForceUnlock releases one side, and its holders are notified.
func TestForceUnlockReleasesOneSide(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	rw, rdb := c.RWLock(t.Name()), redistest.For(t).Client(t)
	force := func(l rrwlock.Locker, want bool) {
		t.Helper()
		opened, err := l.ForceUnlock(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, opened)
	}
	a, b := mustLock(t, rw.Read(), as(t, "a")), mustLock(t, rw.Read(), as(t, "b"))
	force(rw.Write(), false)
	force(rw.Read(), true)
	for _, h := range []*rrwlock.Hold{a, b} {
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)
	}
	nothingLeft(t, rdb, t.Name())
	w := mustLock(t, rw.Write(), as(t, "a"))
	r := mustLock(t, rw.Read(), as(t, "a"))
	force(rw.Read(), false)
	force(rw.Write(), true)
	for _, h := range []*rrwlock.Hold{w, r} {
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
	}
	nothingLeft(t, rdb, t.Name())
}

// An owner that both reads and writes cannot detach a hold, because the two holds would then have
// different owners. A read hold can be resumed alongside other readers.
func TestDetachNeedsASingleMode(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	rw := c.RWLock(t.Name())
	w := mustLock(t, rw.Write(), as(t, "a"))
	r := mustLock(t, rw.Read(), as(t, "a"))
	for _, h := range []*rrwlock.Hold{w, r} {
		_, err := h.Detach()
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.NoError(t, h.Context().Err(), "it is held as before")
	}
	unlock(t, w)
	handle, err := r.Detach()
	require.NoError(t, err)
	b := mustLock(t, rw.Read(), as(t, "b"))
	up, err := c.Resume(as(t, "b"), handle)
	require.NoError(t, err)
	require.NoError(t, b.Context().Err())
	require.Equal(t, 2, count(t, rw.Read(), as(t, "b")))
	unlock(t, b)
	requireBusy(t, rw.Write(), as(t, "c"))
	unlock(t, up)
	unlock(t, mustLock(t, rw.Write(), as(t, "c")))
	nothingLeft(t, redistest.For(t).Client(t), t.Name())
}

// The handle is never resumed.
func TestDetachedHoldKeepsItsMinimumTime(t *testing.T) {
	t.Parallel()
	rw := clienttest.Connect(t).RWLock(t.Name())
	for _, l := range []rlock.Locker{rw.Write(), rw.Read()} {
		h, err := l.Lock(t.Context(), rlock.AtLeast(time.Hour), rlock.Lease(5*time.Minute))
		require.NoError(t, err)
		_, err = h.Detach()
		require.NoError(t, err)
		left, err := l.TTL(t.Context())
		require.NoError(t, err)
		require.Greater(t, left, 59*time.Minute)
		_, err = l.ForceUnlock(t.Context())
		require.NoError(t, err)
	}
}

// A plain lock and a read-write lock with the same name are never held at once, and neither changes
// the other's data.
func TestTwoKindsOnOneNameExcludeEachOther(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	rw := c.RWLock(t.Name())
	plain := mustLock(t, c.Lock(t.Name()), as(t, "a"))
	for _, id := range []string{"a", "b"} {
		for _, l := range []rrwlock.Locker{rw.Read(), rw.Write()} {
			_, err := l.TryLock(as(t, id))
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			_, err = l.ForceUnlock(t.Context())
			require.ErrorIs(t, err, holdfast.ErrInvalid)
		}
	}
	unlock(t, plain)
	for _, l := range []rrwlock.Locker{rw.Read(), rw.Write()} {
		h := mustLock(t, l, as(t, "a"))
		_, err := c.Lock(t.Name()).TryLock(as(t, "a"))
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, c.Lock(t.Name()).Unlock(as(t, "b")), holdfast.ErrNotHeld)
		require.NoError(t, h.Context().Err())
		unlock(t, h)
	}
	rdb := redistest.For(t).Client(t)
	require.NoError(t, rdb.HSet(t.Context(), t.Name(), "mode", "read", "retries", 3).Err())
	before := rdb.Dump(t.Context(), t.Name()).Val()
	_, err := rw.Write().TryLock(as(t, "a"))
	require.ErrorIs(t, err, holdfast.ErrInvalid, "somebody's settings")
	_, err = rw.Read().ForceUnlock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.Equal(t, before, rdb.Dump(t.Context(), t.Name()).Val())
}

// A name in use by another kind of lock may be held, so the error must not advise removing it.
func TestErrorForAnotherKindDoesNotAdviseRemoval(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	hold, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	for desc, attempt := range map[string]func(context.Context) error{
		"write":     func(ctx context.Context) error { _, err := c.RWLock(t.Name()).Write().TryLock(ctx); return err },
		"read":      func(ctx context.Context) error { _, err := c.RWLock(t.Name()).Read().TryLock(ctx); return err },
		"latch":     func(ctx context.Context) error { _, err := c.Latch(t.Name()).TrySetCount(ctx, 1); return err },
		"semaphore": func(ctx context.Context) error { return c.Semaphore(t.Name()).TryAcquire(ctx, 1) },
	} {
		err := attempt(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, desc)
		require.ErrorContains(t, err, `holdfast inspect "`+t.Name()+`"`, desc)
		require.NotContains(t, err.Error(), "remove", desc)
	}
	unlock(t, hold)

	writer := mustLock(t, c.RWLock(t.Name()).Write(), as(t, "a"))
	for desc, l := range map[string]holdfast.Locker{"lock": c.Lock(t.Name())} {
		_, err = l.TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, desc)
		require.ErrorContains(t, err, "which may be held", desc)
		require.NotContains(t, err.Error(), "remove", desc)
	}
	unlock(t, writer)
	nothingLeft(t, rdb, t.Name())
}
