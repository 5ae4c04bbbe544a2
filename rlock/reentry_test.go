package rlock_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// kinds returns a constructor for each exclusive kind of lock.
func kinds(c *holdfast.Client) map[string]func(name string) holdfast.Locker {
	return map[string]func(string) holdfast.Locker{
		"Lock":   func(n string) holdfast.Locker { return c.Lock(n) },
		"Spin":   func(n string) holdfast.Locker { return c.SpinLock(n, nil) },
		"Fenced": func(n string) holdfast.Locker { return c.FencedLock(n) },
		"Fair":   func(n string) holdfast.Locker { return c.FairLock(n) },
		"Write":  func(n string) holdfast.Locker { return c.RWLock(n).Write() },
	}
}

// Twenty goroutines under one hold increment a counter, under a second lock or by re-entering the first.
// They all inherit the hold's context, but still exclude each other.
func TestSiblingsLoseNoUpdates(t *testing.T) {
	redistest.Long(t)
	const goroutines, rounds = 20, 20
	c := connect(t)
	all := kinds(c)
	all["Multi"] = func(n string) holdfast.Locker { return c.MultiLock(c.Lock(n+" 1"), c.FairLock(n+" 2")) }
	for kind, lock := range all {
		for _, inner := range []string{"another", "the same"} {
			t.Run(kind+"/"+inner, func(t *testing.T) {
				outer := lock(t.Name())
				add := outer
				if inner == "another" {
					add = lock(t.Name() + " counter")
				}
				for range rounds {
					h := held(t, outer)
					var counter atomic.Int64
					g, inside := errgroup.WithContext(h.Context())
					for range goroutines {
						g.Go(func() error {
							return add.Do(inside, func(context.Context) error {
								n := counter.Load()
								runtime.Gosched()
								counter.Store(n + 1)
								return nil
							})
						})
					}
					require.NoError(t, g.Wait())
					require.EqualValues(t, goroutines, counter.Load())
					require.NoError(t, h.Unlock(t.Context()))
				}
			})
		}
	}
}

// signalingContext is a context that closes waits when Done is first called.
type signalingContext struct {
	context.Context
	once  *sync.Once
	waits chan struct{}
}

func (c signalingContext) Done() <-chan struct{} {
	c.once.Do(func() { close(c.waits) })
	return c.Context.Done()
}

// queryingContext is a context whose Err queries a hold. A hold's own context does that when its lease
// is about to expire.
type queryingContext struct {
	context.Context
	hold *rlock.Hold
}

func (c queryingContext) Err() error {
	c.hold.ExpiresAt()
	return c.Context.Err()
}

// No call may check its context while it holds the entry's mutex: that would deadlock.
func TestContextThatQueriesTheHoldDoesNotDeadlock(t *testing.T) {
	t.Parallel()
	l := connect(t).Lock(t.Name())
	h := held(t, l)
	ended, end := context.WithCancel(t.Context())
	end()
	soon, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	for _, call := range []struct {
		name string
		call func() error
		want error
	}{
		{"extend", func() error { return h.Extend(queryingContext{t.Context(), h}, time.Minute) }, nil},
		{"extend too late", func() error { return h.Extend(queryingContext{ended, h}, time.Minute) }, context.Canceled},
		{"wait", func() error { _, err := l.Lock(queryingContext{soon, h}); return err }, context.DeadlineExceeded},
		{"unlock", func() error { return h.Unlock(queryingContext{t.Context(), h}) }, nil},
	} {
		done := make(chan error, 1)
		go func() { done <- call.call() }()
		select {
		case err := <-done:
			require.ErrorIs(t, err, call.want, call.name)
		case <-time.After(prompt):
			t.Fatal("deadlock: ", call.name)
		}
	}
}

// An unrelated waiter that arrived first must not block re-entries. The hold ends only after they are
// done, so that would deadlock.
func TestWaitersDontBlockReentry(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	for kind, lock := range kinds(c) {
		t.Run(kind, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), prompt)
			defer cancel()
			h := held(t, lock(t.Name()))
			var strangers errgroup.Group
			for _, l := range []holdfast.Locker{lock(t.Name()), kinds(other)[kind](t.Name())} {
				stranger := signalingContext{ctx, new(sync.Once), make(chan struct{})}
				strangers.Go(func() error {
					h, err := l.Lock(stranger)
					if err == nil {
						err = h.Unlock(ctx)
					}
					return err
				})
				<-stranger.waits
			}
			for range 5 {
				inner, err := lock(t.Name()).Lock(h.Context(), rlock.Wait(prompt))
				require.NoError(t, err)
				require.NoError(t, inner.Unlock(ctx))
			}
			require.NoError(t, h.Unlock(ctx))
			require.NoError(t, strangers.Wait())
		})
	}
}

// lockHere acquires a lock, and returns the file and line of the call.
func lockHere(t testing.TB, l rlock.Locker, ctx context.Context) (*rlock.Hold, string) {
	t.Helper()
	_, _, line, _ := runtime.Caller(0)
	h, err := l.Lock(ctx)
	require.NoError(t, err)
	return h, fmt.Sprintf("reentry_test.go:%d", line+1)
}

// service stores a context, which is bad practice.
type service struct {
	ctx  context.Context
	lock rlock.Locker
}

func (s *service) save(opts ...rlock.Option) error {
	h, err := s.lock.TryLock(s.ctx, opts...)
	if err == nil {
		err = h.Unlock(s.ctx)
	}
	return err
}

// A call with the context of an enclosing hold waits for the nested hold, which may be a deadlock. The
// error says where the nested hold was acquired, and how to fix the call.
func TestOlderContextFailsWithADeadlockHint(t *testing.T) {
	t.Parallel()
	c := connect(t)
	for kind, lock := range kinds(c) {
		for how, call := range map[string]func(outer context.Context, l rlock.Locker) error{
			"closure": func(outer context.Context, l rlock.Locker) error {
				save := func() error {
					return l.Do(outer, func(context.Context) error { return nil }, rlock.Wait(20*time.Millisecond))
				}
				return save()
			},
			"field": func(outer context.Context, l rlock.Locker) error {
				return (&service{outer, l}).save(rlock.Wait(20 * time.Millisecond))
			},
			"TryLock": func(outer context.Context, l rlock.Locker) error { return (&service{outer, l}).save() },
			"deferred helper": func(outer context.Context, l rlock.Locker) (err error) {
				defer func() { err = (&service{outer, l}).save() }()
				return nil
			},
			"deadline": func(outer context.Context, l rlock.Locker) error {
				ctx, cancel := context.WithTimeout(outer, 20*time.Millisecond)
				defer cancel()
				_, err := l.Lock(ctx)
				if !errors.Is(err, context.DeadlineExceeded) {
					return fmt.Errorf("not the context's: %w", err)
				}
				return fmt.Errorf("%w: %w", holdfast.ErrNotAcquired, err)
			},
		} {
			t.Run(kind+"/"+how, func(t *testing.T) {
				l := lock(t.Name())
				outer := held(t, l)
				inner, callSite := lockHere(t, l, outer.Context())
				err := call(outer.Context(), l)
				require.ErrorIs(t, err, holdfast.ErrNotAcquired)
				require.ErrorContains(t, err, callSite)
				require.ErrorContains(t, err, "WithInnerOwner")
				require.NoError(t, inner.Unlock(t.Context()))
				require.NoError(t, (&service{outer.Context(), l}).save(), "the nested hold has ended")
				require.NoError(t, outer.Unlock(t.Context()))
			})
		}
	}
}

// WithInnerOwner is the fix where the older context can't be replaced.
func TestInnerOwnerLocksAgainWithAnOlderContext(t *testing.T) {
	t.Parallel()
	l := connect(t).Lock(t.Name())
	outer := held(t, l)
	ctx := holdfast.WithInnerOwner(outer.Context())
	inner, _ := lockHere(t, l, ctx)
	again, err := l.TryLock(ctx)
	require.NoError(t, err)
	for _, h := range []*rlock.Hold{again, inner, outer} {
		require.NoError(t, h.Unlock(t.Context()))
	}
}

// A call that may be deadlocked is logged after one second, because it may never return an error.
func TestSelfDeadlockIsLogged(t *testing.T) {
	t.Parallel()
	log := &redistest.Diary{}
	l := connect(t, holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil)))).Lock(t.Name())
	outer := held(t, l)
	inner, callSite := lockHere(t, l, outer.Context())
	waits := make(chan error, 1)
	go func() { waits <- (&service{outer.Context(), l}).save(rlock.Wait(prompt)) }()
	redistest.Eventually(t, func() bool {
		return logged(log, "level=WARN", "waiting for itself", callSite)
	}, "it is logged")
	require.NoError(t, inner.Unlock(t.Context()))
	require.NoError(t, <-waits)
	require.NoError(t, outer.Unlock(t.Context()))
}

// Two clients in one process exclude each other. A context still re-enters a hold of one client after it
// has passed through a hold of the other.
func TestContextReentersThroughAnotherClientsHold(t *testing.T) {
	t.Parallel()
	a, b := connect(t), connect(t)
	h := held(t, a.Lock(t.Name()))
	_, err := b.Lock(t.Name()).TryLock(h.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	theirs, err := b.Lock(t.Name() + " other").Lock(h.Context())
	require.NoError(t, err)
	inner, err := a.Lock(t.Name()).TryLock(theirs.Context())
	require.NoError(t, err)
	for _, h := range []*rlock.Hold{inner, theirs, h} {
		require.NoError(t, h.Unlock(t.Context()))
	}
}

// A process that only wants to be a singleton often drops its hold. The hold is still renewed.
func TestLeakedHoldsAreLoggedAndRenewed(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	log, rdb := &redistest.Diary{}, rlock.Redis(t)
	c := connect(t, holdfast.WithLease(1500*time.Millisecond), holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	for kind, lock := range kinds(c) {
		name := t.Name() + kind
		callSite := leak(t, lock(name))
		redistest.Eventually(t, func() bool {
			runtime.GC()
			return logged(log, "level=ERROR", "dropped without Unlock", name, callSite)
		}, "%s: it is logged", kind)
		last := rdb.PTTL(t.Context(), name).Val()
		redistest.Eventually(t, func() bool {
			ttl := rdb.PTTL(t.Context(), name).Val()
			grown := ttl > last
			last = ttl
			return grown
		}, "%s: it is renewed", kind)
	}
}

// leak acquires a lock in its own stack frame, so that no reference to the hold remains.
//
//go:noinline
func leak(t testing.TB, l rlock.Locker) string {
	_, callSite := lockHere(t, l, t.Context())
	return callSite
}

// logged reports whether one line of the log contains all parts.
func logged(log *redistest.Diary, parts ...string) bool {
	for line := range strings.Lines(log.String()) {
		if !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(line, p) }) {
			return true
		}
	}
	return false
}

// A holder whose key was deleted loses its hold as soon as a waiter of the same client acquires the lock,
// not at its next renewal.
func TestHoldIsLostWhenItsOwnClientReacquires(t *testing.T) {
	t.Parallel()
	c := connect(t, holdfast.WithLease(never), holdfast.WithPollFallback(100*time.Millisecond))
	l := newFairQueue(t)
	h := held(t, c.FairLock(l.name))
	got := make(chan error, 1)
	go func() {
		got <- c.FairLock(l.name).Do(context.Background(), func(context.Context) error { return h.Context().Err() })
	}()
	l.await(1)
	require.NoError(t, l.rdb.Del(t.Context(), l.name).Err())
	require.ErrorIs(t, <-got, context.Canceled, "two callers held the lock")
	require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)
}

// A detached hold can be resumed while other callers of the same client wait for the lock.
func TestResumeOvertakesLocalWaiters(t *testing.T) {
	t.Parallel()
	c := connect(t, holdfast.WithLease(never))
	for kind, lock := range kinds(c) {
		t.Run(kind, func(t *testing.T) {
			l := lock(t.Name())
			handle, err := held(t, l).Detach()
			require.NoError(t, err)
			stranger, got := signalingContext{t.Context(), new(sync.Once), make(chan struct{})}, make(chan error, 1)
			go func() { got <- l.Do(stranger, func(context.Context) error { return nil }) }()
			<-stranger.waits
			h, err := c.Resume(t.Context(), handle)
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
			require.NoError(t, <-got)
		})
	}
}

func TestReentriesLeaveNoMemoryBehind(t *testing.T) {
	redistest.Long(t)
	const holds = 1000
	c := connect(t)
	live := func() (bytes int64) {
		var m runtime.MemStats
		for range 3 { // memory that cleanups hold is freed only by a later collection
			runtime.GC()
		}
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	enter := func(from int) {
		for i := range holds {
			l := c.Lock(fmt.Sprint(t.Name(), from+i))
			h := held(t, l)
			again, err := l.Lock(h.Context())
			require.NoError(t, err)
			require.NoError(t, again.Context().Err())
			require.NoError(t, again.Unlock(t.Context()))
			require.NoError(t, h.Unlock(t.Context()))
		}
	}
	enter(0)
	before := live()
	enter(holds)
	require.Less(t, (live()-before)/holds, int64(500), "bytes for each hold")
}
