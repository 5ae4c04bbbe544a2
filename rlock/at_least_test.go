package rlock_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// A lock that is released early stays reserved against everyone, including its previous owner. Unlock
// doesn't wait, and no further command is needed to free the lock.
func TestAtLeastKeepsTheLockReserved(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const minHold = 400 * time.Millisecond
	c, other := connect(t), connect(t)
	all := kinds(c)
	all["Read"] = func(n string) holdfast.Locker { return c.RWLock(n).Read() }
	all["Multi"] = func(n string) holdfast.Locker { return c.MultiLock(c.Lock(n), c.FairLock(n+" 2")) }
	all["Quorum"] = func(n string) holdfast.Locker { return rlock.Quorum(c.Lock(n)) }
	for kind, lock := range all {
		t.Run(kind, func(t *testing.T) {
			owner := holdfast.WithOwner(t.Context())
			l := lock(t.Name())
			start := time.Now()
			h, err := l.Lock(owner, rlock.AtLeast(minHold))
			require.NoError(t, err)
			granted := time.Now()
			require.NoError(t, h.Unlock(owner))
			require.Less(t, time.Since(granted), minHold/2)

			theirs := kinds(other)["Lock"](t.Name())
			if kind == "Write" || kind == "Read" {
				theirs = other.RWLock(t.Name()).Write()
			}
			for _, again := range []func() (*rlock.Hold, error){
				func() (*rlock.Hold, error) { return l.TryLock(owner) },
				func() (*rlock.Hold, error) { return theirs.TryLock(t.Context()) },
			} {
				if kind == "Read" { // others may read
					again = func() (*rlock.Hold, error) { return theirs.TryLock(t.Context()) }
				}
				_, err = again()
				var busy *holdfast.NotAcquiredError
				require.ErrorAs(t, err, &busy)
				require.Positive(t, busy.Remaining)
				require.LessOrEqual(t, busy.Remaining, minHold)
			}
			count, err := l.HoldCount(owner)
			require.NoError(t, err)
			require.Zero(t, count)

			next, err := theirs.Lock(t.Context())
			require.NoError(t, err)
			require.GreaterOrEqual(t, time.Since(start), minHold)
			require.Less(t, time.Since(granted), minHold+time.Second, "the waiter acquires when the reservation ends")
			require.NoError(t, next.Unlock(t.Context()))
		})
	}
}

// The minimum hold time belongs to the lock, not to one hold. It survives nested holds, the expiry of a
// shorter fixed lease, and a transfer by handle.
func TestAtLeastOutlastsTheHold(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const minHold = 500 * time.Millisecond
	c, other := connect(t), connect(t)
	free := func(name string) bool {
		h, err := other.Lock(name).TryLock(t.Context())
		if err != nil {
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			return false
		}
		require.NoError(t, h.Unlock(t.Context()))
		return true
	}
	for name, use := range map[string]func(l *rlock.Lock) error{
		"re-entered": func(l *rlock.Lock) error {
			return l.Do(t.Context(), func(ctx context.Context) error {
				return l.Do(ctx, func(context.Context) error { return nil })
			}, rlock.AtLeast(minHold))
		},
		"set by a nested hold": func(l *rlock.Lock) error {
			return l.Do(t.Context(), func(ctx context.Context) error {
				return l.Do(ctx, func(context.Context) error { return nil }, rlock.AtLeast(minHold))
			})
		},
		"lease expired": func(l *rlock.Lock) error {
			h, err := l.Lock(t.Context(), rlock.AtLeast(minHold), rlock.Lease(50*time.Millisecond))
			if err == nil {
				<-h.Context().Done()
				require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
			}
			return err
		},
		"lease expired with a local waiter": func(l *rlock.Lock) error {
			_, err := l.Lock(t.Context(), rlock.AtLeast(minHold), rlock.Lease(50*time.Millisecond))
			if err != nil {
				return err
			}
			_, err = l.TryLock(t.Context(), rlock.Wait(minHold/2))
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			return nil
		},
		"detached": func(l *rlock.Lock) error {
			h, err := l.Lock(t.Context(), rlock.AtLeast(minHold))
			if err != nil {
				return err
			}
			handle, err := h.Detach()
			if err != nil {
				return err
			}
			h, err = other.Resume(t.Context(), handle)
			if err != nil {
				return err
			}
			return h.Unlock(t.Context())
		},
		"local handoff": func(l *rlock.Lock) error { // another caller of the same client is waiting
			h, err := l.Lock(t.Context(), rlock.AtLeast(minHold))
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(t.Context(), minHold/2)
			defer cancel()
			entered, waits := make(chan error, 1), make(chan struct{})
			go func() {
				_, err := l.Lock(signalingContext{ctx, new(sync.Once), waits})
				entered <- err
			}()
			<-waits
			if err := h.Unlock(t.Context()); err != nil {
				return err
			}
			require.ErrorIs(t, <-entered, context.DeadlineExceeded)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := c.Lock(t.Name())
			start := time.Now()
			require.NoError(t, use(l))
			require.False(t, free(t.Name()))
			redistest.Eventually(t, func() bool { return free(t.Name()) }, "the reservation ends")
			require.GreaterOrEqual(t, time.Since(start), minHold)
		})
	}
}

// A failed acquisition reserves nothing, because no work was done under it.
func TestAtLeastNeedsAGrant(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	h := held(t, other.Lock(t.Name()+" 2"))
	both := c.MultiLock(c.Lock(t.Name()+" 1"), c.Lock(t.Name()+" 2"))
	_, err := both.TryLock(t.Context(), rlock.AtLeast(time.Hour))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, h.Unlock(t.Context()))
	for _, n := range []string{" 1", " 2"} {
		h := held(t, other.Lock(t.Name()+n))
		require.NoError(t, h.Unlock(t.Context()))
	}
}

func TestAtLeastRejectsInvalidUse(t *testing.T) {
	t.Parallel()
	c := connect(t)
	for _, d := range []time.Duration{-1, 30} {
		_, err := c.Lock(t.Name()).TryLock(t.Context(), rlock.AtLeast(d))
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.ErrorContains(t, c.Latch(t.Name()).TryAwait(t.Context(), rlock.AtLeast(time.Second)), "omit the AtLeast option")
}
