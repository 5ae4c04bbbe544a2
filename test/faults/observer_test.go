package faults

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"slices"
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
	"github.com/holdfast-go/holdfast/rlimiter"
)

// eventRecorder records the events that an observer receives.
type eventRecorder struct {
	mu     sync.Mutex
	events []holdfast.Event
}

func (d *eventRecorder) note(e holdfast.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, e)
}

func (d *eventRecorder) all() []holdfast.Event {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.events)
}

// kinds returns the type names of the events, except for Renewed and Wanted.
func (d *eventRecorder) kinds() string {
	var words []string
	for _, e := range d.all() {
		if word := reflect.TypeOf(e).Name(); word != "Renewed" && word != "Wanted" {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

// of returns the events of one type.
func of[E holdfast.Event](d *eventRecorder) (found []E) {
	for _, e := range d.all() {
		if e, ok := e.(E); ok {
			found = append(found, e)
		}
	}
	return found
}

// subjectOf returns an event's subject without its context.
func subjectOf(e holdfast.Event) holdfast.Subject {
	about := e.About()
	about.Context = nil
	return about
}

func TestObserverSeesHolds(t *testing.T) {
	t.Parallel()
	var d eventRecorder
	c := connect(t, holdfast.WithObserver(d.note))
	l, other := c.Lock(t.Name()), connect(t).Lock(t.Name())
	ctx := holdfast.WithOwner(t.Context())

	h, err := l.Lock(ctx)
	require.NoError(t, err)
	about := holdfast.Subject{Name: t.Name(), Kind: "lock", Owner: h.Owner(), Permits: 1}
	inner, err := l.Lock(ctx)
	require.NoError(t, err)
	require.NoError(t, inner.Unlock(ctx))
	require.NoError(t, l.Unlock(ctx))
	require.ErrorIs(t, l.Unlock(ctx), holdfast.ErrNotHeld)
	require.Equal(t, "Acquired Acquired Released Released", d.kinds())
	for _, e := range d.all() {
		if _, ok := e.(holdfast.Wanted); !ok {
			require.Equal(t, about, subjectOf(e))
		}
	}
	for _, e := range of[holdfast.Released](&d) {
		require.NoError(t, e.Err)
		require.Positive(t, e.Held)
	}

	// A busy lock emits Refused with the time waited; invalid arguments emit nothing.
	theirs, err := other.Lock(t.Context())
	require.NoError(t, err)
	const wait = 300 * time.Millisecond
	_, err = l.TryLock(ctx, holdfast.Wait(wait))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	_, err = l.TryLock(ctx, holdfast.Lease(0))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	refused := of[holdfast.Refused](&d)
	require.Len(t, refused, 1)
	require.ErrorIs(t, refused[0].Err, holdfast.ErrNotAcquired)
	require.GreaterOrEqual(t, refused[0].Waited, wait)
	require.Equal(t, holdfast.Subject{Name: t.Name(), Kind: "lock", Permits: 1}, subjectOf(refused[0]))
	require.NoError(t, theirs.Unlock(t.Context()))

	// Detached and resumed: released here, acquired there.
	h, err = l.Lock(ctx)
	require.NoError(t, err)
	handle, err := h.Detach()
	require.NoError(t, err)
	h, err = c.Resume(t.Context(), handle)
	require.NoError(t, err)
	_, err = c.Resume(t.Context(), handle)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.NoError(t, h.Unlock(t.Context()))
	require.Equal(t, "Acquired Acquired Released Released Refused Acquired Released Acquired Refused Released", d.kinds())
}

func TestObserverSeesLosses(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	for what, lose := range map[string]func(l holdfast.Locker, h *holdfast.Hold){
		"at a renewal": func(_ holdfast.Locker, h *holdfast.Hold) {
			require.NoError(t, rdb.Del(t.Context(), h.Name()).Err())
		},
		"at the unlock": func(_ holdfast.Locker, h *holdfast.Hold) {
			require.NoError(t, rdb.Del(t.Context(), h.Name()).Err())
			_ = h.Unlock(t.Context()) // or the renewal comes first
		},
		"by force": func(l holdfast.Locker, _ *holdfast.Hold) {
			_, err := l.ForceUnlock(t.Context())
			require.NoError(t, err)
		},
	} {
		t.Run(what, func(t *testing.T) {
			var d eventRecorder
			c := connect(t, holdfast.WithObserver(d.note), holdfast.WithLease(shortLease))
			l := c.Lock(t.Name())
			h, err := l.Lock(t.Context())
			require.NoError(t, err)
			lose(l, h)
			eventually(t, "HoldLost is emitted", func() bool { return len(of[holdfast.HoldLost](&d)) > 0 })
			require.Equal(t, "Acquired HoldLost", d.kinds())
			e := of[holdfast.HoldLost](&d)[0]
			require.ErrorIs(t, e.Cause, holdfast.ErrLost)
			require.Positive(t, e.Held)
			require.Equal(t, holdfast.Subject{Name: t.Name(), Kind: "lock", Owner: h.Owner(), Permits: 1}, subjectOf(e))
		})
	}
}

func TestObserverSeesRenewals(t *testing.T) {
	redistest.Long(t)
	t.Parallel() // it waits for renewals
	const lease = 3 * time.Second
	var d eventRecorder
	p, c := connectVia(t, redistest.For(t), func(o *redis.Options) {
		o.DialerRetries, o.MaxRetries = 1, -1 // or go-redis would retry until the lease expires
	}, holdfast.WithObserver(d.note), holdfast.WithLease(lease))
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	eventually(t, "Renewed is emitted", func() bool { return len(of[holdfast.Renewed](&d)) > 0 })
	e := of[holdfast.Renewed](&d)[0]
	require.Equal(t, holdfast.Subject{Name: t.Name(), Kind: "lock", Owner: h.Owner(), Permits: 1}, subjectOf(e))

	p.Refuse(true)
	p.Cut()
	eventually(t, "RenewalFailed is emitted", func() bool { return len(of[holdfast.RenewalFailed](&d)) > 0 })
	f := of[holdfast.RenewalFailed](&d)[0]
	require.ErrorIs(t, f.Err, holdfast.ErrUnavailable)
	require.Equal(t, subjectOf(e), subjectOf(f))
	redistest.Eventually(t, func() bool { return len(of[holdfast.HoldLost](&d)) > 0 }, "HoldLost is emitted")
	require.False(t, time.Now().Before(f.Until), "the hold was lost before RenewalFailed.Until")
	runtime.KeepAlive(h) // keeps the leak check quiet
	p.Refuse(false)
}

// Every acquired hold has exactly one ending event, so an observer can count the current holds.
func TestObserverSeesOneEndPerHold(t *testing.T) {
	t.Parallel()
	var d eventRecorder
	p, c := connectVia(t, redistest.For(t), readTimeout(200*time.Millisecond), holdfast.WithObserver(d.note), holdfast.WithCommandTimeout(time.Second))
	// One release gets no reply, one hold is left to Close, and one is normal.
	cut, err := c.Lock(t.Name() + "-cut").Lock(t.Context())
	require.NoError(t, err)
	_, err = c.Lock(t.Name() + "-left").Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Lock(t.Name()+"-usual").Do(t.Context(), func(context.Context) error { return nil }))
	p.Refuse(true)
	p.Cut()
	require.ErrorIs(t, cut.Unlock(t.Context()), holdfast.ErrUncertain)
	require.NoError(t, c.Close())

	ends := make(map[string][]string)
	for _, e := range d.all() {
		switch e := e.(type) {
		case holdfast.Acquired:
			ends[e.Name] = append(ends[e.Name], "acquired")
		case holdfast.Released:
			ends[e.Name] = append(ends[e.Name], fmt.Sprint("released ", e.Err == nil))
		case holdfast.HoldLost:
			require.ErrorIs(t, e.Cause, holdfast.ErrClosed)
			ends[e.Name] = append(ends[e.Name], "closed")
		}
	}
	require.Equal(t, map[string][]string{
		t.Name() + "-cut":   {"acquired", "released false"},
		t.Name() + "-left":  {"acquired", "closed"},
		t.Name() + "-usual": {"acquired", "released true"},
	}, ends)
}

// A hold that is being detached also has exactly one ending event, whatever happens to the handle.
func TestObserverSeesOneEndOfADetachedHold(t *testing.T) {
	t.Parallel()
	var d eventRecorder
	p, c := connectVia(t, redistest.For(t), readTimeout(200*time.Millisecond), holdfast.WithObserver(d.note), holdfast.WithCommandTimeout(500*time.Millisecond))
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	p.Refuse(true)
	p.Cut()
	_, err = h.Detach()
	require.ErrorIs(t, err, holdfast.ErrUncertain)
	require.NoError(t, c.Close())
	require.Equal(t, "Acquired Released", d.kinds())

	d = eventRecorder{}
	p, c = connectVia(t, redistest.For(t), nil, holdfast.WithObserver(d.note))
	h, err = c.Lock(t.Name() + "-2").Lock(t.Context())
	require.NoError(t, err)
	deliver := make(chan struct{})
	detaching := p.Add(faultproxy.Rule{Match: sending(t, "transfer.lua"), Times: 1, Do: faultproxy.HoldReply(deliver)})
	detached := async(func() (*holdfast.Hold, error) {
		_, err := h.Detach()
		return nil, err
	})
	<-detaching.Done()
	down := make(chan error, 1)
	go func() { down <- c.Shutdown(t.Context()) }()
	eventually(t, "Shutdown has begun", func() bool {
		_, err := c.Lock(t.Name() + "-3").TryLock(t.Context())
		return err != nil
	})
	close(deliver)
	require.NoError(t, <-down)
	require.NoError(t, (<-detached).err)
	require.Equal(t, 1, len(of[holdfast.Released](&d))+len(of[holdfast.HoldLost](&d)), d.kinds())
}

// A loss may be noticed only at the release, whose error is often thrown away.
func TestLossAtTheReleaseIsLogged(t *testing.T) {
	t.Parallel()
	var log logBuffer
	c := connect(t, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, redistest.For(t).Client(t).Del(t.Context(), t.Name()).Err())
	require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)
	require.NoError(t, c.Close()) // flushes the log
	require.Contains(t, log.String(), "hold lost")
}

// A panic in the observer is harmless on any goroutine: calls return, and renewal and loss detection continue.
func TestObserverPanicIsHarmless(t *testing.T) {
	redistest.Long(t)
	t.Parallel() // it waits for renewals
	var d eventRecorder
	var log logBuffer
	c := connect(t, holdfast.WithLease(3*time.Second), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))),
		holdfast.WithObserver(func(e holdfast.Event) {
			d.note(e)
			panic("no metrics today")
		}))
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	first := h.ExpiresAt()
	eventually(t, "it is renewed twice", func() bool { return len(of[holdfast.Renewed](&d)) > 1 })
	require.True(t, h.ExpiresAt().After(first))
	require.NoError(t, redistest.For(t).Client(t).Del(t.Context(), t.Name()).Err())
	locktest.RequireLost(t, h)
	eventually(t, "the panic is logged", func() bool { return strings.Contains(log.String(), "no metrics today") })
	require.NoError(t, c.Lock(t.Name()).Do(t.Context(), func(context.Context) error { return nil }))
}

func TestNilObserverIsInvalid(t *testing.T) {
	t.Parallel()
	_, err := holdfast.New(redistest.For(t).Client(t), holdfast.WithObserver(nil))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// An observer can count the waiters of every primitive at any moment, and their events carry their context.
func TestObserverCanCountWaiters(t *testing.T) {
	t.Parallel()
	var d eventRecorder
	c := connect(t, holdfast.WithObserver(d.note))
	type key struct{}
	ctx := context.WithValue(t.Context(), key{}, "a trace")
	wanted := func() (n int64) {
		for _, e := range d.all() {
			if _, renewal := e.(holdfast.Renewed); !renewal {
				require.Equal(t, "a trace", e.About().Context.Value(key{}), "%T", e)
			}
			switch e := e.(type) {
			case holdfast.Wanted:
				n += e.Permits
			case holdfast.Acquired:
				n -= e.Permits
			case holdfast.Refused:
				n -= e.Permits
			}
		}
		return n
	}
	semaphore, expirable, limiter := c.Semaphore(t.Name()+"-s"), c.ExpirableSemaphore(t.Name()+"-e"), c.RateLimiter(t.Name()+"-l")
	for _, set := range []func(context.Context, int64) (bool, error){semaphore.TrySetPermits, expirable.TrySetPermits, func(ctx context.Context, n int64) (bool, error) {
		return limiter.TrySetRate(ctx, rlimiter.Overall, n, time.Hour)
	}} {
		_, err := set(ctx, 3)
		require.NoError(t, err)
	}
	for kind, acquire := range map[string]func(ctx context.Context, n int) error{
		"lock": func(ctx context.Context, _ int) error {
			_, err := c.Lock(t.Name()).Lock(ctx)
			return err
		},
		"semaphore": func(ctx context.Context, n int) error { return semaphore.Acquire(ctx, int64(n)) },
		"permit": func(ctx context.Context, n int) error {
			_, err := expirable.AcquireN(ctx, n)
			return err
		},
		"limiter": func(ctx context.Context, n int) error { return limiter.Acquire(ctx, int64(n)) },
	} {
		require.NoError(t, acquire(ctx, 3), kind)
		require.Zero(t, wanted(), kind)
		leaving, leave := context.WithCancel(ctx)
		left := make(chan error)
		go func() { left <- acquire(leaving, 2) }()
		eventually(t, kind+": one waits", func() bool { return wanted() > 0 })
		leave()
		require.ErrorIs(t, <-left, context.Canceled, kind)
		require.Zero(t, wanted(), kind)
		all := d.all()
		require.Equal(t, kind, all[len(all)-1].About().Kind)
	}
	require.NoError(t, semaphore.Release(ctx, 2))
	require.NoError(t, limiter.Release(ctx, 2))
	released := of[holdfast.Released](&d)
	require.Len(t, released, 2)
	for _, e := range released {
		require.EqualValues(t, 2, e.Permits, e.Kind)
	}
}

// Permits and multi locks emit the same events as single locks.
func TestObserverSeesPermitsAndMultiLocks(t *testing.T) {
	t.Parallel() // it waits for renewals
	var d eventRecorder
	c := connect(t, holdfast.WithObserver(d.note), holdfast.WithLease(3*time.Second))
	h, err := c.MultiLock(c.Lock(t.Name()+"-1"), c.Lock(t.Name()+"-2")).Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	require.Equal(t, "Acquired Acquired Released Released", d.kinds())

	theirs, err := connect(t).Lock(t.Name() + "-2").Lock(t.Context())
	require.NoError(t, err)
	_, err = c.MultiLock(c.Lock(t.Name()+"-1"), c.Lock(t.Name()+"-2")).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	refused := of[holdfast.Refused](&d)
	require.Len(t, refused, 1, "one member refused")
	require.Equal(t, t.Name()+"-2", refused[0].Name)
	require.NoError(t, theirs.Unlock(t.Context()))

	s := c.ExpirableSemaphore(t.Name() + "-permits")
	_, err = s.TrySetPermits(t.Context(), 1)
	require.NoError(t, err)
	p, err := s.Acquire(t.Context())
	require.NoError(t, err)
	_, err = s.TryAcquire(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	eventually(t, "Renewed is emitted", func() bool {
		renewed := of[holdfast.Renewed](&d)
		return len(renewed) > 0 && renewed[len(renewed)-1].Kind == "permit"
	})
	require.NoError(t, p.Release(t.Context()))
	require.Equal(t, "Acquired Acquired Released Released Acquired Refused Released Acquired Refused Released", d.kinds())
	last := of[holdfast.Released](&d)[3]
	require.Equal(t, holdfast.Subject{Name: s.Name(), Kind: "permit", Owner: p.ID(), Permits: 1}, subjectOf(last))
}
