package primitives

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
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

// all returns the events once nothing more happens at the current time.
func (d *eventRecorder) all() []holdfast.Event {
	synctest.Wait()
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
	play(t, func(s scene) {
		var d eventRecorder
		c := s.Connect(holdfast.WithObserver(d.note))
		l, other := c.Lock("n"), s.Connect().Lock("n")
		ctx := holdfast.WithOwner(s.Ctx)

		h, err := l.Lock(ctx)
		require.NoError(s, err)
		about := holdfast.Subject{Name: "n", Kind: "lock", Owner: h.Owner(), Permits: 1}
		inner, err := l.Lock(ctx)
		require.NoError(s, err)
		time.Sleep(time.Second)
		require.NoError(s, inner.Unlock(ctx))
		require.NoError(s, l.Unlock(ctx))
		require.ErrorIs(s, l.Unlock(ctx), holdfast.ErrNotHeld)
		require.Equal(s, "Acquired Acquired Released Released", d.kinds())
		var subjects []holdfast.Subject
		for _, e := range d.all() {
			if _, ok := e.(holdfast.Wanted); !ok {
				subjects = append(subjects, subjectOf(e))
			}
		}
		reentry := about
		reentry.Reentry = true
		require.Equal(s, []holdfast.Subject{about, reentry, reentry, about}, subjects)
		for _, e := range of[holdfast.Released](&d) {
			require.NoError(s, e.Err)
			require.InDelta(s, time.Second, e.Held, float64(3*bubble.RoundTrip))
		}

		// A busy lock emits Refused with the time waited; invalid arguments emit nothing.
		theirs, err := other.Lock(s.Ctx)
		require.NoError(s, err)
		const wait = 300 * time.Millisecond
		_, err = l.TryLock(ctx, holdfast.Wait(wait))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		_, err = l.TryLock(ctx, holdfast.Lease(0))
		require.ErrorIs(s, err, holdfast.ErrInvalid)
		refused := of[holdfast.Refused](&d)
		require.Len(s, refused, 1)
		require.ErrorIs(s, refused[0].Err, holdfast.ErrNotAcquired)
		require.InDelta(s, wait+bubble.RoundTrip, refused[0].Waited, float64(bubble.RoundTrip))
		require.Equal(s, holdfast.Subject{Name: "n", Kind: "lock", Permits: 1}, subjectOf(refused[0]))
		require.NoError(s, theirs.Unlock(s.Ctx))

		// Detached and resumed: released here, acquired there.
		h, err = l.Lock(ctx)
		require.NoError(s, err)
		handle, err := h.Detach()
		require.NoError(s, err)
		h, err = c.Resume(s.Ctx, handle)
		require.NoError(s, err)
		_, err = c.Resume(s.Ctx, handle)
		require.ErrorIs(s, err, holdfast.ErrNotHeld)
		require.NoError(s, h.Unlock(s.Ctx))
		require.Equal(s, "Acquired Acquired Released Released Refused Acquired Released Acquired Refused Released", d.kinds())
	})
}

func TestObserverSeesLosses(t *testing.T) {
	playEach(t, 1, map[string]func(s scene, l holdfast.Locker, h *holdfast.Hold){
		"at a renewal": func(s scene, _ holdfast.Locker, _ *holdfast.Hold) {
			s.del("n")
			time.Sleep(renewal + bubble.Moment)
		},
		"at the unlock": func(s scene, _ holdfast.Locker, h *holdfast.Hold) {
			s.del("n")
			require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
		},
		"by force": func(s scene, l holdfast.Locker, _ *holdfast.Hold) {
			require.NoError(s, bubble.ErrOf(l.ForceUnlock(s.Ctx)))
		},
	}, func(s scene, lose func(scene, holdfast.Locker, *holdfast.Hold)) {
		var d eventRecorder
		c := s.party(holdfast.WithObserver(d.note))
		h := s.lock(c.Lock("n"))
		lose(s, c.Lock("n"), h)
		require.Equal(s, "Acquired HoldLost", d.kinds())
		e := of[holdfast.HoldLost](&d)[0]
		require.ErrorIs(s, e.Cause, holdfast.ErrLost)
		require.Positive(s, e.Held)
		require.Equal(s, holdfast.Subject{Name: "n", Kind: "lock", Owner: h.Owner(), Permits: 1}, subjectOf(e))
	})
}

func TestObserverSeesRenewals(t *testing.T) {
	play(t, func(s scene) {
		var d eventRecorder
		c := s.party(holdfast.WithObserver(d.note))
		h := s.lock(c.Lock("n"))
		about := holdfast.Subject{Name: "n", Kind: "lock", Owner: h.Owner(), Permits: 1}
		time.Sleep(renewal + bubble.Moment)
		renewed := of[holdfast.Renewed](&d)
		require.Len(s, renewed, 1)
		require.Equal(s, about, subjectOf(renewed[0]))

		c.disconnect()
		<-h.Context().Done()
		failed := of[holdfast.RenewalFailed](&d)
		require.NotEmpty(s, failed)
		require.ErrorIs(s, failed[0].Err, holdfast.ErrUnavailable)
		require.Equal(s, about, subjectOf(failed[0]))
		require.Len(s, of[holdfast.HoldLost](&d), 1)
		s.RequireElapsed(failed[0].Until, 0, 0, "lost")
	})
}

// Every acquired hold has exactly one ending event, so an observer can count the current holds.
func TestObserverSeesOneEndPerHold(t *testing.T) {
	play(t, func(s scene) {
		var d eventRecorder
		c := s.party(holdfast.WithObserver(d.note))
		// One release gets no reply, one hold is left to Close, and one is normal.
		cut, err := c.Lock("n-cut").Lock(s.Ctx)
		require.NoError(s, err)
		_, err = c.Lock("n-left").Lock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, c.Lock("n-usual").Do(s.Ctx, func(context.Context) error { return nil }))
		c.disconnect()
		require.ErrorIs(s, cut.Unlock(s.Ctx), holdfast.ErrUncertain)
		require.NoError(s, c.Close())

		ends := make(map[string][]string)
		for _, e := range d.all() {
			switch e := e.(type) {
			case holdfast.Acquired:
				ends[e.Name] = append(ends[e.Name], "acquired")
			case holdfast.Released:
				ends[e.Name] = append(ends[e.Name], fmt.Sprint("released ", e.Err == nil))
			case holdfast.HoldLost:
				require.ErrorIs(s, e.Cause, holdfast.ErrClosed)
				ends[e.Name] = append(ends[e.Name], "closed")
			}
		}
		require.Equal(s, map[string][]string{
			"n-cut":   {"acquired", "released false"},
			"n-left":  {"acquired", "closed"},
			"n-usual": {"acquired", "released true"},
		}, ends)
	})
}

// A hold that is being detached also has exactly one ending event, whatever happens to the handle.
func TestObserverSeesOneEndOfADetachedHold(t *testing.T) {
	play(t, func(s scene) {
		var d eventRecorder
		c := s.party(holdfast.WithObserver(d.note))
		h, err := c.Lock("n").Lock(s.Ctx)
		require.NoError(s, err)
		c.disconnect()
		_, err = h.Detach()
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.NoError(s, c.Close())
		require.Equal(s, "Acquired Released", d.kinds())

		d = eventRecorder{}
		c = s.party(holdfast.WithObserver(d.note))
		h, err = c.Lock("n-2").Lock(s.Ctx)
		require.NoError(s, err)
		deliver := make(chan struct{})
		detaching := c.proxy.Add(faultproxy.Rule{Match: s.sending("transfer.lua"), Times: 1, Do: faultproxy.HoldReply(deliver)})
		detached := bubble.Async(func() (*holdfast.Hold, error) {
			_, err := h.Detach()
			return nil, err
		})
		<-detaching.Done()
		down := make(chan error, 1)
		go func() { down <- c.Shutdown(s.Ctx) }()
		synctest.Wait()
		close(deliver)
		require.NoError(s, <-down)
		require.NoError(s, (<-detached).Err)
		require.Equal(s, 1, len(of[holdfast.Released](&d))+len(of[holdfast.HoldLost](&d)), d.kinds())
	})
}

// A panic in the observer is harmless on any goroutine: calls return, and renewal and loss detection continue.
func TestObserverPanicIsHarmless(t *testing.T) {
	play(t, func(s scene) {
		c := s.party(holdfast.WithObserver(func(holdfast.Event) { panic("no metrics today") }))
		h := s.lock(c.Lock("n"))
		time.Sleep(2*renewal + bubble.Moment)
		s.requireRenewed("n")
		s.del("n")
		s.requireLost(h)
		require.Positive(s, c.logged("no metrics today"))
		require.NoError(s, c.Lock("n").Do(s.Ctx, nothing))
	})
}

// An observer can count the waiters of every primitive at any moment, and their events carry their context.
func TestObserverCanCountWaiters(t *testing.T) {
	play(t, func(s scene) {
		var d eventRecorder
		c := s.Connect(holdfast.WithObserver(d.note))
		type key struct{}
		ctx := context.WithValue(s.Ctx, key{}, "a trace")
		wanted := func() (n int64) {
			for _, e := range d.all() {
				if _, renewal := e.(holdfast.Renewed); !renewal {
					require.Equal(s, "a trace", e.About().Context.Value(key{}), "%T", e)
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
		semaphore, expirable, limiter := c.Semaphore("n-s"), c.ExpirableSemaphore("n-e"), c.RateLimiter("n-l")
		for _, set := range []func(context.Context, int64) (bool, error){semaphore.TrySetPermits, expirable.TrySetPermits, func(ctx context.Context, n int64) (bool, error) {
			return limiter.TrySetRate(ctx, rlimiter.Overall, n, time.Hour)
		}} {
			_, err := set(ctx, 3)
			require.NoError(s, err)
		}
		for kind, acquire := range map[string]func(ctx context.Context, n int) error{
			"lock": func(ctx context.Context, _ int) error {
				_, err := c.Lock("n").Lock(ctx)
				return err
			},
			"semaphore": func(ctx context.Context, n int) error { return semaphore.Acquire(ctx, int64(n)) },
			"permit": func(ctx context.Context, n int) error {
				_, err := expirable.AcquireN(ctx, n)
				return err
			},
			"limiter": func(ctx context.Context, n int) error { return limiter.Acquire(ctx, int64(n)) },
		} {
			require.NoError(s, acquire(ctx, 3), kind)
			require.Zero(s, wanted(), kind)
			leaving, leave := context.WithCancel(ctx)
			left := make(chan error)
			go func() { left <- acquire(leaving, 2) }()
			time.Sleep(bubble.Moment)
			require.Positive(s, wanted(), kind)
			leave()
			require.ErrorIs(s, <-left, context.Canceled, kind)
			require.Zero(s, wanted(), kind)
			all := d.all()
			require.Equal(s, kind, all[len(all)-1].About().Kind)
		}
		require.NoError(s, semaphore.Release(ctx, 2))
		require.NoError(s, limiter.Release(ctx, 2))
		released := of[holdfast.Released](&d)
		require.Len(s, released, 2)
		for _, e := range released {
			require.EqualValues(s, 2, e.Permits, e.Kind)
		}
	})
}

// Permits and multi locks emit the same events as single locks.
func TestObserverSeesPermitsAndMultiLocks(t *testing.T) {
	play(t, func(s scene) {
		var d eventRecorder
		c := s.Connect(holdfast.WithObserver(d.note))
		h, err := c.MultiLock(c.Lock("n-1"), c.Lock("n-2")).Lock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, h.Unlock(s.Ctx))
		require.Equal(s, "Acquired Acquired Released Released", d.kinds())

		theirs, err := s.Connect().Lock("n-2").Lock(s.Ctx)
		require.NoError(s, err)
		_, err = c.MultiLock(c.Lock("n-1"), c.Lock("n-2")).TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		refused := of[holdfast.Refused](&d)
		require.Len(s, refused, 1, "one member refused")
		require.Equal(s, "n-2", refused[0].Name)
		require.NoError(s, theirs.Unlock(s.Ctx))

		permits := c.ExpirableSemaphore("n-permits")
		_, err = permits.TrySetPermits(s.Ctx, 1)
		require.NoError(s, err)
		p, err := permits.Acquire(s.Ctx)
		require.NoError(s, err)
		_, err = permits.TryAcquire(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		time.Sleep(renewal + renewalSlack + bubble.Moment)
		renewed := of[holdfast.Renewed](&d)
		require.Len(s, renewed, 1)
		require.Equal(s, "permit", renewed[0].Kind)
		require.NoError(s, p.Release(s.Ctx))
		require.Equal(s, "Acquired Acquired Released Released Acquired Refused Released Acquired Refused Released", d.kinds())
		last := of[holdfast.Released](&d)[3]
		require.Equal(s, holdfast.Subject{Name: permits.Name(), Kind: "permit", Owner: p.ID(), Permits: 1}, subjectOf(last))
	})
}
