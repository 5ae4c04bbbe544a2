package rsemaphore_test

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// A request whose reply is lost takes effect once, and the retry returns its result.
func TestLostRepliesCountOnceExpirable(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c, proxy := connectViaProxy(t)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 10)
	lose := func(call func() error) {
		t.Helper()
		f := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Times: 1, Do: faultproxy.DropReply})
		require.NoError(t, call())
		require.Equal(t, 1, f.Hits())
		f.Remove()
	}
	ctx := t.Context()
	for range 3 { // with the script loaded and without
		var ps []*rsemaphore.Permit
		lose(func() (err error) { ps, err = e.AcquireN(ctx, 4); return err })
		require.EqualValues(t, 6, available(t, e))
		require.EqualValues(t, 4, acquired(t, e))
		lose(func() error { return ps[0].Release(ctx) })
		lose(func() error { return e.Release(ctx, ps[1].ID()) })
		lose(func() error {
			n, err := e.TryRelease(ctx, ps[2].ID(), strings.Repeat("0", 32))
			require.Equal(t, 1, n)
			return err
		})
		require.EqualValues(t, 9, available(t, e))
		lose(func() error { return e.Extend(ctx, ps[3].ID(), time.Hour) })
		lose(func() error { return e.SetPermits(ctx, 12) })
		require.EqualValues(t, 11, available(t, e))
		lose(func() error { return e.AddPermits(ctx, -2) })
		require.NoError(t, ps[3].Release(ctx))
		require.EqualValues(t, 10, available(t, e))
	}
}

// An acquisition that is canceled in flight is undone, and its permit is not renewed.
func TestCanceledExpirableAcquireIsUndone(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	e := c.ExpirableSemaphore(t.Name())
	look := connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 5)
	p, err := e.Acquire(t.Context()) // the scripts are loaded
	require.NoError(t, err)
	require.NoError(t, p.Release(t.Context()))
	release := make(chan struct{})
	f := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Do: faultproxy.HoldReply(release)})
	ctx, cancel := context.WithCancel(t.Context())
	back := make(chan error, 1)
	go func() { _, err := e.AcquireN(ctx, 2); back <- err }()
	eventually(t, "they are taken", func() bool { return acquired(t, look) == 2 })
	cancel()
	require.ErrorIs(t, <-back, context.Canceled)
	f.Remove()
	close(release)
	eventually(t, "they are released", func() bool { return acquired(t, look) == 0 && available(t, look) == 5 })
}

// Canceling an acquisition at any moment leaks no permit.
func TestCanceledExpirableAcquiresLeakNoPermit(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	proxy.SetLatency(time.Millisecond, 10*time.Millisecond)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 5)
	var wg sync.WaitGroup
	for g := range 20 {
		wg.Go(func() {
			for i := range 20 {
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration((g*7+i*3)%25)*time.Millisecond)
				switch p, err := e.Acquire(ctx); {
				case err == nil:
					if err := p.Release(ctx); err != nil && !errors.Is(err, holdfast.ErrUncertain) {
						t.Error(err)
					}
				case !errors.Is(err, context.DeadlineExceeded):
					t.Error(err)
				}
				cancel()
			}
		})
	}
	wg.Wait()
	require.NoError(t, c.Shutdown(t.Context()), "it waits for the background releases")
	require.True(t, hasValue(t, t.Name(), "5"))
	require.Zero(t, members(t, t.Name()))
}

func TestExpirableReleaseSucceedsWithCanceledContext(t *testing.T) {
	t.Parallel()
	e := connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 2)
	ctx, cancel := context.WithCancel(t.Context())
	ps, err := e.AcquireN(ctx, 2)
	require.NoError(t, err)
	cancel()
	require.ErrorIs(t, ps[0].Context().Err(), context.Canceled)
	require.EqualValues(t, 2, acquired(t, e), "the end of the context gives nothing back")
	locktest.RequireReleaseSent(t, ps[0].Release(ctx))
	locktest.RequireReleaseSent(t, e.Release(ctx, ps[1].ID()))
	redistest.Eventually(t, func() bool { return available(t, e) == 2 }, "both are released")
}

// Shutdown releases permits. Close leaves them to expire.
func TestShutdownReleasesPermitsAndCloseDoesNot(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	look := connect(t).ExpirableSemaphore(t.Name())
	set(t, look, 10)
	c := connect(t)
	ps, err := c.ExpirableSemaphore(t.Name()).AcquireN(ctx, 4)
	require.NoError(t, err)
	require.NoError(t, c.Shutdown(ctx))
	require.EqualValues(t, 10, available(t, look))
	require.ErrorIs(t, context.Cause(ps[0].Context()), holdfast.ErrReleased)
	require.ErrorIs(t, ps[0].Release(ctx), holdfast.ErrNotHeld)
	_, err = c.ExpirableSemaphore(t.Name()).Acquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrClosed)

	c = connect(t)
	ps, err = c.ExpirableSemaphore(t.Name()).AcquireN(ctx, 4)
	require.NoError(t, err)
	permit := ps[0].Context()
	require.NoError(t, c.Close())
	require.ErrorIs(t, context.Cause(permit), holdfast.ErrClosed)
	require.ErrorIs(t, ps[0].Release(ctx), holdfast.ErrClosed)
	require.EqualValues(t, 6, available(t, look))
}

// logBuffer collects log output for a test to read.
type logBuffer struct{ redistest.Diary }

func (b *logBuffer) has(text string) bool { return strings.Contains(b.String(), text) }

// A leaked permit stays acquired, and the leak is logged.
func TestLeakedPermitStaysAcquired(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context()) // a parent that outlives them
	defer cancel()
	log := &logBuffer{}
	e := connect(t, holdfast.WithLease(shortLease), holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil)))).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	var used, dropped, released string
	kept := func() context.Context {
		ps, err := e.AcquireN(ctx, 3)
		require.NoError(t, err)
		_ = ps[1].Context()
		used, dropped, released = ps[0].ID(), ps[1].ID(), ps[2].ID()
		require.NoError(t, ps[2].Release(ctx))
		return ps[0].Context()
	}()
	redistest.Eventually(t, func() bool {
		runtime.GC()
		return log.has(dropped)
	}, "it is logged")
	last := shortLease
	redistest.Eventually(t, func() bool {
		left, err := e.LeaseOf(ctx, dropped)
		require.NoError(t, err)
		renewed := left > last
		last = left
		return renewed
	}, "it is renewed")
	require.EqualValues(t, 1, available(t, e))
	require.NoError(t, kept.Err())
	require.False(t, log.has(used), "its context is in use")
	require.False(t, log.has(released))
	runtime.KeepAlive(kept)
}

// Each Acquired is followed by one Released or one HoldLost.
func TestPermitsAreObserved(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	var mu sync.Mutex
	balance, counts := map[string]int{}, map[string]int{}
	c := connect(t, holdfast.WithLease(shortLease), holdfast.WithObserver(func(e holdfast.Event) {
		mu.Lock()
		defer mu.Unlock()
		counts[reflect.TypeOf(e).Name()]++
		switch e.(type) {
		case holdfast.Acquired:
			balance[e.About().Owner]++
		case holdfast.Released, holdfast.HoldLost:
			balance[e.About().Owner]--
		}
	}))
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 6)
	ps, err := e.AcquireN(ctx, 6)
	require.NoError(t, err)
	_, err = e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, ps[0].Release(ctx))
	require.NoError(t, e.Release(ctx, ps[1].ID()))
	_, err = ps[2].Detach()
	require.NoError(t, err)
	require.NoError(t, connect(t).ExpirableSemaphore(t.Name()).Release(ctx, ps[3].ID(), ps[4].ID()))
	require.ErrorIs(t, ps[3].Release(ctx), holdfast.ErrLost)
	<-ps[4].Context().Done()
	require.NoError(t, c.Shutdown(ctx))
	mu.Lock()
	defer mu.Unlock()
	for id, n := range balance {
		require.Zero(t, n, id)
	}
	require.Len(t, balance, 6)
	require.Equal(t, [4]int{6, 1, 4, 2}, [4]int{counts["Acquired"], counts["Refused"], counts["Released"], counts["HoldLost"]})
	require.Positive(t, counts["Renewed"])
}

// If Redis rejects PUBLISH, a release still wakes the waiters of the same client.
func TestReleaseWakesLocalWaitersWithoutPublish(t *testing.T) {
	t.Parallel()
	admin := redistest.For(t).Client(t)
	user := t.Name()
	require.NoError(t, admin.Do(t.Context(), "acl", "setuser", user, "on", ">pw", "~*", "resetchannels", "+@all").Err())
	rdb := redistest.For(t).Client(t, func(o *redis.Options) { o.Username, o.Password = user, "pw" })
	e := newClient(t, rdb, holdfast.WithPollFallback(time.Hour)).ExpirableSemaphore(t.Name())
	_, err := e.TrySetPermits(t.Context(), 1)
	require.NoError(t, err)
	p, err := e.Acquire(t.Context())
	require.NoError(t, err)
	var sent redistest.CommandCounter
	rdb.AddHook(&sent)
	// Wait for a fixed time, so that the holder's lease cannot be what ends the wait.
	got := make(chan error, 1)
	go func() {
		_, err := e.Acquire(t.Context(), rsemaphore.Wait(20*time.Second))
		got <- err
	}()
	redistest.Eventually(t, func() bool { return sent.Count("evalsha") > 0 }, "nobody asked")
	began := time.Now()
	require.NoError(t, p.Release(t.Context()))
	require.NoError(t, <-got)
	require.Less(t, time.Since(began), 10*time.Second, "it waited for the lease")
}

// A permit's context is canceled before others can get the permit, even while a Detach or a release
// by ID has no reply.
func TestContextEndsOnTimeDuringDetachOrRelease(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for desc, do := range map[string]func(*rsemaphore.Expirable, *rsemaphore.Permit) error{
		"detach": func(_ *rsemaphore.Expirable, p *rsemaphore.Permit) error { _, err := p.Detach(); return err },
		"release, with one that is unknown": func(e *rsemaphore.Expirable, p *rsemaphore.Permit) error {
			return e.Release(context.Background(), p.ID(), strings.Repeat("0", 32))
		},
	} {
		t.Run(desc, func(t *testing.T) {
			t.Parallel() // it waits for a lease to expire
			c, proxy := connectViaProxy(t, holdfast.WithLease(600*time.Millisecond))
			e, other := c.ExpirableSemaphore(t.Name()), connect(t).ExpirableSemaphore(t.Name())
			set(t, e, 1)
			p, err := e.Acquire(t.Context())
			require.NoError(t, err)
			ctx := p.Context()
			proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Do: faultproxy.DropRequest})
			back := make(chan error, 1)
			go func() { back <- do(e, p) }()
			_, err = other.Acquire(t.Context())
			require.NoError(t, err)
			require.Error(t, ctx.Err(), "somebody else has the permit")
			require.Error(t, <-back)
		})
	}
}

// The first of many permits have expired when the last is granted, so the call gets none.
func TestAcquireNFailsIfLeaseExpiresMidway(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 300)
	proxy.SetLatency(100*time.Millisecond, 100*time.Millisecond)
	_, err := e.AcquireN(t.Context(), 300, rsemaphore.Lease(200*time.Millisecond))
	require.ErrorIs(t, err, holdfast.ErrLost)
	eventually(t, "none stays taken", func() bool { return acquired(t, e) == 0 })
}

// An unresponsive server does not block a release of many permits by ID, a Resume, or an acquisition
// that no replica acknowledges.
func TestUnresponsiveServerBlocksNoCaller(t *testing.T) {
	t.Parallel()
	const soon = 200 * time.Millisecond
	c, proxy := connectViaProxy(t, holdfast.WithCommandTimeout(time.Minute))
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 200)
	many, err := e.AcquireN(t.Context(), 150)
	require.NoError(t, err)
	var ids []string
	for _, p := range many[1:] {
		ids = append(ids, p.ID())
	}
	handle, err := many[0].Detach()
	require.NoError(t, err)
	never := make(chan struct{})
	silence := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Do: faultproxy.HoldReply(never)})
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	began := time.Now()
	require.ErrorIs(t, e.Release(ctx, ids...), holdfast.ErrUncertain)
	_, err = e.Resume(t.Context(), handle, rsemaphore.Wait(soon))
	require.Error(t, err)
	require.Less(t, time.Since(began), 30*time.Second)
	silence.Remove()
	close(never)
}
