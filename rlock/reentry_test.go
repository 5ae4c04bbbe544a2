package rlock_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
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
	t.Parallel()
	const goroutines, rounds = 20, 3
	c := clienttest.Connect(t)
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
	l := clienttest.Connect(t).Lock(t.Name())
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
		{"extend", func() error { return h.Extend(queryingContext{t.Context(), h}, 2*redistest.Never) }, nil},
		{"extend too late", func() error { return h.Extend(queryingContext{ended, h}, 2*redistest.Never) }, context.Canceled},
		{"wait", func() error { _, err := l.Lock(queryingContext{soon, h}); return err }, context.DeadlineExceeded},
		{"unlock", func() error { return h.Unlock(queryingContext{t.Context(), h}) }, nil},
	} {
		done := make(chan error, 1)
		go func() { done <- call.call() }()
		require.ErrorIs(t, redistest.Receive(t, done, call.name), call.want, call.name)
	}
}

// An unrelated waiter that arrived first must not block re-entries. The hold ends only after they are
// done, so that would deadlock.
func TestWaitersDontBlockReentry(t *testing.T) {
	t.Parallel()
	c, other := clienttest.Connect(t), clienttest.Connect(t)
	for kind, lock := range kinds(c) {
		t.Run(kind, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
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
				inner, err := lock(t.Name()).Lock(h.Context(), rlock.Wait(redistest.Hang))
				require.NoError(t, err)
				require.NoError(t, inner.Unlock(ctx))
			}
			require.NoError(t, h.Unlock(ctx))
			require.NoError(t, strangers.Wait())
		})
	}
}

// WithInnerOwner is the fix where the older context can't be replaced.
func TestInnerOwnerLocksAgainWithAnOlderContext(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).Lock(t.Name())
	outer := held(t, l)
	ctx := holdfast.WithInnerOwner(outer.Context())
	inner, err := l.Lock(ctx)
	require.NoError(t, err)
	again, err := l.TryLock(ctx)
	require.NoError(t, err)
	for _, h := range []*rlock.Hold{again, inner, outer} {
		require.NoError(t, h.Unlock(t.Context()))
	}
}

// Two clients in one process exclude each other. A context still re-enters a hold of one client after it
// has passed through a hold of the other.
func TestContextReentersThroughAnotherClientsHold(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t), clienttest.Connect(t)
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

// A detached hold can be resumed while other callers of the same client wait for the lock.
func TestResumeOvertakesLocalWaiters(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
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
			require.NoError(t, redistest.Receive(t, got, "the waiter acquires"))
		})
	}
}

func TestReentriesLeaveNoMemoryBehind(t *testing.T) {
	redistest.Long(t)
	const holds = 1000
	// A busy machine makes the client open more connections, whose default buffers would count as 260 bytes for each hold.
	c := clienttest.New(t, redistest.For(t).Client(t, func(o *redis.Options) {
		o.ReadBufferSize, o.WriteBufferSize, o.PipelineReadBufferSize, o.PipelineWriteBufferSize = 4096, 4096, 4096, 4096
	}))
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
