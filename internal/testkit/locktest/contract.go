// Package locktest is the contract suite that every kind of lock must pass. It asserts on state and order, so it
// runs on any server. The timed part of the contract is in integration/simulation/primitives. Only tests import it.
package locktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Kind is one kind of lock under test.
type Kind struct {
	// New creates a client with the options of package clienttest, and returns its lock constructor. The client is
	// closed when the test ends.
	New func(t *testing.T) func(name string) rlock.Locker
	// Redis is a client for inspecting the same servers.
	Redis redis.UniversalClient
	// Resume resumes a detached hold with the client that created l.
	Resume func(l rlock.Locker, ctx context.Context, handle string) (*rlock.Hold, error)
	// NonReentrant kinds return ErrReentry to an owner that already holds the lock.
	NonReentrant bool
	// Rival returns the lock of the same name that conflicts with l, such as the write lock for a read lock. If
	// Rival is nil, l conflicts with itself.
	Rival func(l rlock.Locker) rlock.Locker
	// ReadWrite kinds use the hash layout of a read-write lock rather than that of a plain lock.
	ReadWrite bool
	// More lists further servers on which the lock has the same key. The suite changes a key on all of them.
	More []redis.UniversalClient
	// Polls is set if waiters don't subscribe.
	Polls bool
	// Splits is set if simultaneous contenders can block each other so that none wins.
	Splits bool
	// NoHandOver is set if Detach returns ErrInvalid.
	NoHandOver bool
}

// servers returns all servers on which the lock has its key.
func (k Kind) servers() []redis.UniversalClient {
	return append([]redis.UniversalClient{k.Redis}, k.More...)
}

func (k Kind) del(t *testing.T, key string) {
	t.Helper()
	for _, rdb := range k.servers() {
		require.NoError(t, rdb.Del(t.Context(), key).Err())
	}
}

// subscribed reports whether a channel of the named lock has a subscriber on any server.
func (k Kind) subscribed(t *testing.T, name string) bool {
	t.Helper()
	return slices.ContainsFunc(k.servers(), func(rdb redis.UniversalClient) bool {
		channels, err := redistest.Channels(t.Context(), rdb, name)
		require.NoError(t, err)
		return len(channels) > 0
	})
}

func (k Kind) rival(l rlock.Locker) rlock.Locker {
	if k.Rival == nil {
		return l
	}
	return k.Rival(l)
}

var names struct {
	sync.Mutex
	n int
}

// name returns a name that no other test uses.
func name(t *testing.T) string {
	names.Lock()
	defer names.Unlock()
	names.n++
	return fmt.Sprintf("%s-%d", t.Name(), names.n)
}

func as(t *testing.T, id string) context.Context {
	return owner.With(t.Context(), owner.Named(id))
}

// Run runs the whole suite.
func Run(t *testing.T, k Kind) {
	RunEach(t, func(t *testing.T, test func(*testing.T, Kind)) { test(t, k) })
}

// RunEach calls run in a subtest for each test of the suite. run sets up the servers, and calls test.
func RunEach(t *testing.T, run func(t *testing.T, test func(*testing.T, Kind))) {
	for _, c := range []struct {
		name string
		run  func(*testing.T, Kind)
	}{
		{"AcquiresAndReleases", acquiresAndReleases},
		{"ExcludesOwnersOfOneClient", excludesOwners},
		{"ExcludesOtherClients", excludesClients},
		{"ReentersByContextOnly", reenters},
		{"EachHoldIsReleasedOnce", releasedOnce},
		{"UnlockByOwner", unlockByOwner},
		{"NotHeldErrorHasReason", notHeldHasReason},
		{"NoOwner", noOwner},
		{"WaiterIsWoken", waiterIsWoken},
		{"WaitEndsWithContext", waitEndsWithContext},
		{"TTLIsNeverShortened", neverShortened},
		{"ForceUnlock", forceUnlock},
		{"Extend", extend},
		{"Do", do},
		{"DoReleasesOnPanic", doPanics},
		{"UnlockAfterContextEnded", unlockAfterContext},
		{"OneOfTwentyWins", oneOfTwenty},
		{"BadArguments", badArguments},
		{"ForeignKeysAreLeftAlone", foreignKeys},
		{"DetachAndResume", detachAndResume},
		{"MutualExclusionUnderLoad", exclusionUnderLoad},
	} {
		t.Run(c.name, func(t *testing.T) { run(t, c.run) })
	}
}

func acquiresAndReleases(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	ctx := as(t, "a")
	locked, err := l.IsLocked(ctx)
	require.NoError(t, err)
	require.False(t, locked)
	ttl, err := l.TTL(ctx)
	require.NoError(t, err)
	require.Zero(t, ttl)

	h, err := l.Lock(ctx)
	require.NoError(t, err)
	require.Equal(t, l.Name(), h.Name())
	require.True(t, h.ExpiresAt().After(time.Now()))
	require.NoError(t, h.Context().Err())
	locked, err = l.IsLocked(ctx)
	require.NoError(t, err)
	require.True(t, locked)
	held, err := l.IsHeld(ctx)
	require.NoError(t, err)
	require.True(t, held)
	held, err = l.IsHeld(as(t, "b"))
	require.NoError(t, err)
	require.False(t, held)
	ttl, err = l.TTL(ctx)
	require.NoError(t, err)
	require.Greater(t, ttl, redistest.Never-redistest.Hang)
	require.LessOrEqual(t, ttl, redistest.Never)

	require.NoError(t, h.Unlock(ctx))
	require.ErrorIs(t, h.Context().Err(), context.Canceled)
	require.ErrorIs(t, context.Cause(h.Context()), errs.ErrReleased)
	locked, err = l.IsLocked(ctx)
	require.NoError(t, err)
	require.False(t, locked)
}

func requireBusy(t *testing.T, l rlock.Locker, ctx context.Context) {
	t.Helper()
	_, err := l.TryLock(ctx)
	require.ErrorIs(t, err, errs.ErrNotAcquired)
	var e *errs.NotAcquiredError
	require.ErrorAs(t, err, &e)
	require.Equal(t, l.Name(), e.Name)
	require.Positive(t, e.Remaining)
}

func excludesOwners(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	h, err := l.Lock(as(t, "a"))
	require.NoError(t, err)
	rival := k.rival(l)
	requireBusy(t, rival, as(t, "b"))
	requireBusy(t, rival, t.Context()) // a context without an owner is a different owner
	require.NoError(t, h.Unlock(t.Context()))
	h, err = rival.TryLock(as(t, "b"))
	require.NoError(t, err)
	requireBusy(t, l, as(t, "a"))
	require.NoError(t, h.Unlock(t.Context()))
}

func excludesClients(t *testing.T, k Kind) {
	n := name(t)
	l1, l2 := k.New(t)(n), k.New(t)(n)
	h, err := l1.Lock(as(t, "a"))
	require.NoError(t, err)
	requireBusy(t, k.rival(l2), as(t, "a")) // the same id in another client is another owner
	require.ErrorIs(t, l2.Unlock(as(t, "a")), errs.ErrNotHeld)
	held, err := l1.IsHeld(as(t, "a"))
	require.NoError(t, err)
	require.True(t, held, "a wrong owner's unlock freed the lock")
	require.NoError(t, h.Unlock(t.Context()))
}

func reenters(t *testing.T, k Kind) {
	lock := k.New(t)
	n := name(t)
	l := lock(n)
	outer, err := l.Lock(t.Context())
	require.NoError(t, err)
	inner, err := lock(n).Lock(outer.Context()) // another object of the same name
	if k.NonReentrant {
		require.ErrorIs(t, err, errs.ErrReentry)
		require.NoError(t, outer.Unlock(t.Context()))
		return
	}
	require.NoError(t, err)
	count, err := l.HoldCount(outer.Context())
	require.NoError(t, err)
	require.Equal(t, 2, count)

	require.NoError(t, inner.Unlock(t.Context()))
	require.NoError(t, outer.Context().Err())
	requireBusy(t, k.rival(l), as(t, "b"))
	count, err = l.HoldCount(outer.Context())
	require.NoError(t, err)
	require.Equal(t, 1, count)
	require.NoError(t, outer.Unlock(t.Context()))
	locked, err := l.IsLocked(t.Context())
	require.NoError(t, err)
	require.False(t, locked)
}

func releasedOnce(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	other, err := k.rival(l).Lock(as(t, "b"))
	require.NoError(t, err)
	require.ErrorIs(t, h.Unlock(t.Context()), errs.ErrNotHeld)
	held, err := k.rival(l).IsHeld(as(t, "b"))
	require.NoError(t, err)
	require.True(t, held, "a second unlock freed somebody else's hold")
	require.NoError(t, other.Unlock(t.Context()))
}

func unlockByOwner(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	ctx := owner.With(t.Context(), owner.New())
	_, err := l.TryLock(ctx)
	require.NoError(t, err)
	require.NoError(t, l.Unlock(ctx))
	require.ErrorIs(t, l.Unlock(ctx), errs.ErrNotHeld)
	locked, err := l.IsLocked(ctx)
	require.NoError(t, err)
	require.False(t, locked)
}

func reason(t *testing.T, err error) errs.Reason {
	t.Helper()
	require.ErrorIs(t, err, errs.ErrNotHeld)
	var e *errs.NotHeldError
	require.ErrorAs(t, err, &e)
	require.Equal(t, e.Reason == errs.Lost, errors.Is(err, errs.ErrLost))
	return e.Reason
}

func notHeldHasReason(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	ctx := owner.With(t.Context(), owner.New())
	require.Equal(t, errs.NeverHeld, reason(t, l.Unlock(ctx)))

	h, err := l.Lock(ctx)
	require.NoError(t, err)
	require.NoError(t, l.Unlock(ctx))
	require.Equal(t, errs.GivenBack, reason(t, l.Unlock(ctx)))
	require.Equal(t, errs.GivenBack, reason(t, h.Unlock(ctx)))
}

func noOwner(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	require.ErrorIs(t, l.Unlock(t.Context()), errs.ErrNoOwner)
	_, err := l.IsHeld(t.Context())
	require.ErrorIs(t, err, errs.ErrNoOwner)
	_, err = l.HoldCount(t.Context())
	require.ErrorIs(t, err, errs.ErrNoOwner)
}

func waiterIsWoken(t *testing.T, k Kind) {
	n := name(t)
	l1, l2 := k.New(t)(n), k.rival(k.New(t)(n))
	h, err := l1.Lock(t.Context())
	require.NoError(t, err)
	waiter := async(func() (*rlock.Hold, error) { return l2.Lock(as(t, "b")) })
	redistest.Eventually(t, func() bool { return k.Polls || k.subscribed(t, n) }, "the waiter subscribes")
	held, err := l2.IsHeld(as(t, "b"))
	require.NoError(t, err)
	require.False(t, held, "a waiter is not a holder")
	require.NoError(t, h.Unlock(t.Context()))
	r := redistest.Receive(t, waiter, "the release wakes the waiter")
	require.NoError(t, r.err)
	require.NoError(t, r.hold.Unlock(t.Context()))
}

func oneOfTwenty(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	var wg sync.WaitGroup
	wins := make(chan *rlock.Hold, 20)
	for range 20 {
		wg.Go(func() {
			h, err := l.TryLock(t.Context())
			if err == nil {
				wins <- h
				return
			}
			if !errors.Is(err, errs.ErrNotAcquired) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	switch {
	case k.Splits:
		require.LessOrEqual(t, len(wins), 1)
	case k.Rival == nil:
		require.Len(t, wins, 1)
	default:
		require.Len(t, wins, 20, "they may all hold it")
		requireBusy(t, k.rival(l), as(t, "b"))
	}
	close(wins)
	for h := range wins {
		require.NoError(t, h.Unlock(t.Context()))
	}
}

func badArguments(t *testing.T, k Kind) {
	lock := k.New(t)
	for _, n := range []string{"", "a{", "}{", "{}", "a}b", string(make([]byte, 64<<10))} {
		l := lock(n)
		_, err := l.Lock(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid, "%.20q", n)
		_, err = l.TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid)
		require.ErrorIs(t, l.Unlock(as(t, "a")), errs.ErrInvalid)
		_, err = l.ForceUnlock(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid)
		_, err = l.IsLocked(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid)
		_, err = l.TTL(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid)
	}
	l := lock(name(t))
	for _, d := range []time.Duration{0, -1} {
		_, err := l.Lock(t.Context(), rlock.Lease(d))
		require.ErrorIs(t, err, errs.ErrInvalid)
	}
	for _, id := range []string{"", "x:write"} {
		_, err := l.Lock(as(t, id))
		require.ErrorIs(t, err, errs.ErrInvalid)
		require.ErrorIs(t, l.Unlock(as(t, id)), errs.ErrInvalid)
	}
	locked, err := l.IsLocked(t.Context())
	require.NoError(t, err)
	require.False(t, locked)
}

func foreignKeys(t *testing.T, k Kind) {
	lock := k.New(t)
	foreign := map[string]func(ctx context.Context, rdb redis.UniversalClient, key string) error{
		"string": func(ctx context.Context, rdb redis.UniversalClient, key string) error {
			return rdb.Set(ctx, key, "{}", 0).Err()
		},
		"list": func(ctx context.Context, rdb redis.UniversalClient, key string) error {
			return rdb.RPush(ctx, key, "a").Err()
		},
		"number": func(ctx context.Context, rdb redis.UniversalClient, key string) error {
			return rdb.Set(ctx, key, 3, 0).Err()
		},
		"hash": func(ctx context.Context, rdb redis.UniversalClient, key string) error {
			return rdb.HSet(ctx, key, "a", 1, "b", 2).Err()
		},
	}
	if k.ReadWrite {
		foreign["plain lock"] = func(ctx context.Context, rdb redis.UniversalClient, key string) error {
			return rdb.HSet(ctx, key, "x:1", 1).Err()
		}
	} else {
		foreign["read-write lock"] = func(ctx context.Context, rdb redis.UniversalClient, key string) error {
			return rdb.HSet(ctx, key, "mode", "read", "x:1", 1).Err()
		}
	}
	for what, put := range foreign {
		n := name(t)
		var before []any
		for _, rdb := range k.servers() {
			require.NoError(t, put(t.Context(), rdb, n))
			before = append(before, contents(t, rdb, n))
		}
		l := lock(n)
		_, err := l.TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid, what)
		_, err = l.Lock(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid, what)
		_, err = l.ForceUnlock(t.Context())
		require.ErrorIs(t, err, errs.ErrInvalid, what)
		require.ErrorIs(t, l.Unlock(as(t, "a")), errs.ErrNotHeld, what)
		for i, rdb := range k.servers() {
			require.Equal(t, before[i], contents(t, rdb, n), "the %s was modified", what)
		}
	}
}

// contents returns the value and the TTL of a string, list or hash.
func contents(t *testing.T, rdb redis.UniversalClient, key string) []any {
	t.Helper()
	ctx := t.Context()
	kind, err := rdb.Type(ctx, key).Result()
	require.NoError(t, err)
	var value any
	switch kind {
	case "list":
		value, err = rdb.LRange(ctx, key, 0, -1).Result()
	case "hash":
		value, err = rdb.HGetAll(ctx, key).Result()
	default:
		value, err = rdb.Get(ctx, key).Result()
	}
	require.NoError(t, err)
	ttl, err := rdb.PTTL(ctx, key).Result()
	require.NoError(t, err)
	return []any{value, ttl}
}

func exclusionUnderLoad(t *testing.T, k Kind) {
	const callers, rounds = 16, 8
	n := name(t)
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	a, b := k.New(t)(n), k.New(t)(n)
	inside, done := 0, 0 // guarded only by the lock, so the race detector checks exclusion
	var wg sync.WaitGroup
	for i := range callers {
		l := a
		if i%2 == 1 {
			l = b
		}
		shares := k.Rival != nil && i%4 > 1 // a reader; the other goroutines are writers
		if !shares {
			l = k.rival(l)
		}
		wg.Go(func() {
			for range rounds {
				h, err := l.Lock(ctx)
				if err != nil {
					t.Error(err)
					return
				}
				if shares {
					if inside != 0 {
						t.Errorf("reading concurrently with %d writers", inside)
					}
				} else {
					if inside++; inside != 1 {
						t.Errorf("%d concurrent holders", inside)
					}
					inside--
					done++
				}
				if err := h.Unlock(t.Context()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if k.Rival == nil {
		require.Equal(t, callers*rounds, done)
	} else {
		require.Equal(t, callers*rounds/2, done)
	}
	redistest.Eventually(t, func() bool { return !k.subscribed(t, n) }, "all subscriptions end")
}
