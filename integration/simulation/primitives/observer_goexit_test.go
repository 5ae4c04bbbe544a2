package primitives

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestGoexitOfTheObserverLeavesNoLockHeld(t *testing.T) {
	t.Parallel()
	for kind, newLock := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			playSerially(t, func(s scene) {
				onOwnGoroutine(func() { _, _ = newLock(exitingAt[holdfast.Acquired](s, 1), "x").Lock(s.Ctx) })
				s.must(newLock(s.client("other"), "x").TryLock(s.Ctx))
			})
		})
	}
}

func TestGoexitOfTheHoldHookLeavesNoLockHeld(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c", holdfast.WithInstrumentation(holdfast.Instrumentation{
			Hold: func(holdfast.Subject) (context.Context, func(holdfast.Event)) { runtime.Goexit(); return nil, nil },
		}))
		onOwnGoroutine(func() { _, _ = c.Lock("x").Lock(s.Ctx) })
		s.must(s.client("other").Lock("x").TryLock(s.Ctx))
	})
}

func TestGoexitOfTheObserverLeavesNoMemberHeld(t *testing.T) {
	play(t, func(s scene) {
		const members = 4
		for n := range int64(members) {
			for _, c := range []*holdfast.Client{exitingAt[holdfast.Wanted](s, n+1), exitingAt[holdfast.Acquired](s, n+1)} {
				onOwnGoroutine(func() { _, _ = c.MultiLock(seats(c, members)...).Lock(s.Ctx) })
				require.Empty(s, c.Holds())
				time.Sleep(settle) // attempts in flight are undone in the background
				require.Empty(s, s.keys("seat"))
			}
		}
	})
}

func TestGoexitOfTheObserverDoesNotBlockAQuorum(t *testing.T) {
	playOn(t, 3, func(s scene) {
		exiting, others := exitingAt[holdfast.Acquired](s, 1), s.clients("c")
		start := time.Now()
		h := s.must(rlock.Quorum(exiting.Lock("x"), others[1].Lock("x"), others[2].Lock("x")).Lock(s.Ctx))
		require.NoError(s, h.Unlock(s.Ctx))
		require.Empty(s, exiting.Holds())
		require.Less(s, time.Since(start), time.Second)
	})
}

func TestGoexitOfTheObserverLeavesNoPermitHeld(t *testing.T) {
	play(t, func(s scene) {
		other := s.client("other")
		_, err := other.Semaphore("plain").TrySetPermits(s.Ctx, 1)
		require.NoError(s, err)
		onOwnGoroutine(func() { _ = exitingAt[holdfast.Acquired](s, 1).Semaphore("plain").Acquire(s.Ctx, 1) })
		require.NoError(s, other.Semaphore("plain").TryAcquire(s.Ctx, 1))

		_, err = other.ExpirableSemaphore("expirable").TrySetPermits(s.Ctx, 1)
		require.NoError(s, err)
		onOwnGoroutine(func() { _, _ = exitingAt[holdfast.Acquired](s, 1).ExpirableSemaphore("expirable").Acquire(s.Ctx) })
		_, err = other.ExpirableSemaphore("expirable").TryAcquire(s.Ctx)
		require.NoError(s, err)
	})
}

type exitingBackoff struct{}

func (exitingBackoff) Delay(int) time.Duration { runtime.Goexit(); return 0 }

func TestGoexitOfABackoffFailsOnlyItsCall(t *testing.T) {
	play(t, func(s scene) {
		c, h := s.client("c"), s.must(s.client("other").Lock("x").Lock(s.Ctx))
		var err error
		onOwnGoroutine(func() { _, err = c.SpinLock("x", exitingBackoff{}).Lock(s.Ctx) })
		require.NoError(s, h.Unlock(s.Ctx))
		s.must(c.Lock("x").TryLock(s.Ctx))
		require.ErrorContains(s, err, "runtime.Goexit")
	})
}
