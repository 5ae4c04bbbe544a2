package primitives

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

const limit = 70 * time.Second // beyond two leases

// requireEndsAtLimit blocks until ctx ends, which must be at the limit.
func (s scene) requireEndsAtLimit(ctx context.Context, granted time.Time) {
	s.Helper()
	<-ctx.Done()
	require.Equal(s, limit, time.Since(granted))
	require.ErrorIs(s, context.Cause(ctx), holdfast.ErrHeldTooLong)
	require.ErrorIs(s, context.Cause(ctx), holdfast.ErrLost)
}

func TestHungHolderIsReleasedAfterTheMargin(t *testing.T) {
	t.Parallel()
	kinds := map[string]func(c []*holdfast.Client) holdfast.Locker{
		"multi": func(c []*holdfast.Client) holdfast.Locker { return c[0].MultiLock(c[0].Lock("a"), c[1].FairLock("b")) },
		"quorum": func(c []*holdfast.Client) holdfast.Locker {
			return rlock.Quorum(c[0].Lock("a"), c[1].Lock("a"), c[2].Lock("a"))
		},
	}
	for name, of := range maps.All(lockKinds) {
		kinds[name] = func(c []*holdfast.Client) holdfast.Locker { return of(c[0], "a") }
	}
	for name, of := range kinds {
		for _, waiter := range []string{"same process", "other process"} {
			t.Run(name+"/"+waiter, func(t *testing.T) {
				playSeriallyOn(t, 3, func(s scene) {
					holder := s.clients("holder")
					next := holder
					if waiter == "other process" {
						next = s.clients("next")
					}
					h := s.must(of(holder).Lock(s.Ctx, holdfast.AtMost(limit)))
					granted := time.Now()
					require.NoError(s, h.Extend(s.Ctx, time.Hour))
					require.Equal(s, granted.Add(limit), h.ExpiresAt())
					_, err := h.Detach()
					require.ErrorIs(s, err, holdfast.ErrInvalid)
					inner := s.must(of(holder).Lock(h.Context()))
					entered := make(chan time.Time)
					go func() {
						s.must(of(next).Lock(s.Ctx))
						entered <- time.Now()
					}()
					s.requireEndsAtLimit(inner.Context(), granted)
					s.requireEndsAtLimit(h.Context(), granted)
					require.WithinRange(s, <-entered, granted.Add(limit+margin), granted.Add(limit+margin+300*time.Millisecond))
					err = h.Unlock(s.Ctx)
					require.ErrorIs(s, err, holdfast.ErrHeldTooLong)
					require.ErrorIs(s, err, holdfast.ErrNotHeld)
				})
			})
		}
	}
}

func TestLimitLeavesOtherHoldsAlone(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		reader := s.must(c.RWLock("rw").Read().Lock(s.Ctx))
		limitedReader := s.must(c.RWLock("rw").Read().Lock(s.Ctx, holdfast.AtMost(limit)))
		outer := s.must(c.Lock("a").Lock(s.Ctx))
		limitedInner := s.must(c.Lock("a").Lock(outer.Context(), holdfast.AtMost(limit)))

		first := s.must(c.Lock("handed").Lock(s.Ctx, holdfast.AtMost(limit)))
		handed := make(chan *holdfast.Hold)
		go func() { handed <- s.must(c.Lock("handed").Lock(s.Ctx)) }()
		time.Sleep(time.Millisecond)
		require.NoError(s, first.Unlock(s.Ctx))
		successor := <-handed

		time.Sleep(3 * limit)
		require.ErrorIs(s, context.Cause(limitedReader.Context()), holdfast.ErrHeldTooLong)
		require.ErrorIs(s, context.Cause(limitedInner.Context()), holdfast.ErrHeldTooLong)
		for _, h := range []*holdfast.Hold{reader, outer, successor} {
			require.NoError(s, h.Context().Err())
			require.NoError(s, h.Unlock(s.Ctx))
		}
		s.must(s.client("other").RWLock("rw").Write().TryLock(s.Ctx))
		s.must(s.client("other").Lock("a").TryLock(s.Ctx))
	})
}

func TestUnlockInTheMarginReleasesAtOnce(t *testing.T) {
	t.Parallel()
	for name, of := range lockKinds {
		t.Run(name, func(t *testing.T) {
			playSerially(t, func(s scene) {
				c := s.client("c")
				err := of(c, "a").Do(s.Ctx, func(ctx context.Context) error { <-ctx.Done(); return nil }, holdfast.AtMost(limit))
				require.ErrorIs(s, err, holdfast.ErrHeldTooLong)
				require.ErrorContains(s, err, "lock_at_most_test.go")
				s.Kill(c)
				s.must(of(s.client("other"), "a").TryLock(s.Ctx))
			})
		})
	}
}

func TestMinimumHoldTimeOutlastsTheLimit(t *testing.T) {
	play(t, func(s scene) {
		s.must(s.client("c").Lock("a").Lock(s.Ctx, holdfast.AtMost(time.Second), holdfast.AtLeast(time.Minute)))
		granted := time.Now()
		s.must(s.client("other").Lock("a").Lock(s.Ctx))
		require.InDelta(s, time.Minute, time.Since(granted), float64(bubble.Moment))
	})
}

func TestPermitIsReleasedAfterItsLimit(t *testing.T) {
	play(t, func(s scene) {
		sem := s.client("c").ExpirableSemaphore("s")
		require.NoError(s, sem.SetPermits(s.Ctx, 1))
		p, err := sem.Acquire(s.Ctx, holdfast.AtMost(limit))
		require.NoError(s, err)
		granted := time.Now()
		_, err = p.Detach()
		require.ErrorIs(s, err, holdfast.ErrInvalid)
		s.requireEndsAtLimit(p.Context(), granted)

		next, err := sem.Acquire(s.Ctx, holdfast.AtMost(limit))
		require.NoError(s, err)
		require.WithinRange(s, time.Now(), granted.Add(limit+margin), granted.Add(limit+margin+bubble.Moment))
		require.ErrorIs(s, p.Release(s.Ctx), holdfast.ErrHeldTooLong)
		_, err = sem.TryAcquire(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired, "the late Release has freed the next holder's permit")

		<-next.Context().Done()
		require.ErrorIs(s, next.Release(s.Ctx), holdfast.ErrHeldTooLong)
		_, err = sem.TryAcquire(s.Ctx)
		require.NoError(s, err, "Release ends the margin")
	})
}

func TestInvalidLimit(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		_, err := c.Lock("a").Lock(s.Ctx, holdfast.AtMost(30))
		require.ErrorContains(s, err, "is a unit missing")
		require.ErrorContains(s, c.Semaphore("s").TryAcquire(s.Ctx, 1, holdfast.AtMost(limit)), "omit the AtMost option")
	})
}

func TestUnlockOfALostReentryLeavesTheOuterHold(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]rlock.Option{"AtMost": holdfast.AtMost(time.Second), "Lease": holdfast.Lease(time.Second)} {
		for _, style := range []string{"inner context", "outer context", "explicit owner"} {
			t.Run(name+"/"+style, func(t *testing.T) {
				playSerially(t, func(s scene) {
					l, ctx := s.client("c").Lock("a"), s.Ctx
					if style == "explicit owner" {
						ctx = holdfast.WithOwner(ctx)
					}
					outer := s.must(l.Lock(ctx))
					if style != "explicit owner" {
						ctx = outer.Context()
					}
					inner := s.must(l.Lock(ctx, limit))
					if style == "inner context" {
						ctx = inner.Context()
					}
					time.Sleep(2 * time.Second)
					require.ErrorIs(s, l.Unlock(ctx), holdfast.ErrLost)
					require.NoError(s, outer.Context().Err())
					require.NoError(s, l.Unlock(ctx))
					require.ErrorIs(s, context.Cause(outer.Context()), holdfast.ErrReleased)
				})
			})
		}
	}
}

func TestReentryKeepsTheLimitOfAReleasedHold(t *testing.T) {
	play(t, func(s scene) {
		l := s.client("c").Lock("a")
		outer := s.must(l.Lock(s.Ctx, holdfast.AtMost(2*time.Second)))
		s.must(l.Lock(outer.Context()))
		require.NoError(s, outer.Unlock(s.Ctx))
		s.must(s.client("other").Lock("a").TryLock(s.Ctx, holdfast.Wait(3*time.Second)))
	})
}

func TestOverduePermitIsReleasedAfterAnOutage(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		require.NoError(s, c.ExpirableSemaphore("s").SetPermits(s.Ctx, 1))
		_, err := c.ExpirableSemaphore("s").Acquire(s.Ctx, holdfast.Lease(time.Hour), holdfast.AtMost(time.Second))
		require.NoError(s, err)
		s.Link(c).Refuse(true)
		s.Link(c).Cut(false)
		time.Sleep(5 * time.Minute)
		s.Link(c).Refuse(false)
		_, err = s.client("other").ExpirableSemaphore("s").TryAcquire(s.Ctx, holdfast.Wait(10*time.Second))
		require.NoError(s, err)
	})
}

func TestMarginOutlastsCloseAndDetach(t *testing.T) {
	play(t, func(s scene) {
		c, other := s.client("c"), s.client("other")
		require.NoError(s, c.ExpirableSemaphore("s").SetPermits(s.Ctx, 1))
		_, err := c.ExpirableSemaphore("s").Acquire(s.Ctx, holdfast.AtMost(time.Second))
		require.NoError(s, err)
		h := s.must(c.MultiLock(c.Lock("a"), c.Lock("b")).Lock(s.Ctx, holdfast.AtMost(time.Second)))
		time.Sleep(time.Second + bubble.Moment)
		_, err = h.Detach()
		require.Error(s, err)
		require.NoError(s, c.Close())

		_, err = other.Lock("a").TryLock(s.Ctx, holdfast.Wait(bubble.Moment))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		_, err = other.ExpirableSemaphore("s").TryAcquire(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
	})
}
