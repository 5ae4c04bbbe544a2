package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// An outer hold is released before the one inside it, and the release of that one hands the name on to
// the last waiter. Nobody needs the subscription any more: it has to end.
func TestSubscriptionEndsAfterHandingOnFromInside(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		var subs []*silence
		s.Waits.Subscribe = func(string) wait.Subscription {
			subs = append(subs, newSilent())
			return subs[len(subs)-1]
		}
		s.take(time.Second)
		lock := func() (hold.Impl, error) { return s.lock(s.plain).Lock(context.Background()) }
		first := start(lock)
		synctest.Wait()
		second := start(lock)
		outer := (<-first).hold
		inner, err := s.lock(s.plain).Lock(outer.Context())
		require.NoError(t, err)
		require.NoError(t, outer.Unlock(t.Context()))
		require.NoError(t, inner.Unlock(t.Context()))
		next := (<-second).hold
		require.NoError(t, next.Unlock(t.Context()))
		time.Sleep(time.Minute)
		require.Len(t, subs, 1)
		require.True(t, task.IsClosed(subs[0].closed), "nobody holds or wants the name, and the subscription stands")
	})
}

// The same, and the name was lost: the release of the inner hold, the last one of its owner, is told so.
func TestLossIsToldAtAReleaseFromInsideThatHandsOn(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		inner, err := s.lock(s.plain).Lock(outer.Context())
		require.NoError(t, err)
		require.NoError(t, outer.Unlock(t.Context()))
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(context.Background()) })
		synctest.Wait()
		s.take(time.Second) // the key is another client's
		require.ErrorIs(t, inner.Unlock(t.Context()), errs.ErrNotHeld)
		h := (<-next).hold
		_ = h.Unlock(t.Context())
	})
}

// Who enters again needs Redis' word for a lease of its own. It waits for a moment only, but Redis answers.
func TestShortWaitOfWhoEntersAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(func(string) error { time.Sleep(5 * time.Millisecond); return nil })
		inner, err := s.lock(s.plain).TryLock(outer.Context(), hold.Wait(time.Millisecond), hold.Lease(10*time.Second))
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// A waiter whose time is over shortly before half a second asks once more. The answer gets some time.
func TestLastQuestionOfAWaitOfNearlyHalfASecond(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		other := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(time.Second)
		s.setFault(func(string) error { time.Sleep(5 * time.Millisecond); return nil })
		_, err := s.lock(s.plain).TryLock(t.Context(), hold.Wait(497*time.Millisecond))
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		cancel()
		<-other
	})
}

// A hold with a lease of its own runs out, behind a shorter visit of its owner that made the key last
// longer. Nobody has the name then: it is free for other clients.
func TestFixedLeaseRunsOutAfterAVisitThatMadeTheKeyLastLonger(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(40*time.Second))
		require.NoError(t, err)
		time.Sleep(35 * time.Second)
		inner, err := s.lock(s.plain).Lock(outer.Context()) // renewed: for 30 s
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(6 * time.Second)
		require.Error(t, outer.Context().Err())
		require.Empty(t, s.present(), "nobody has it, and it stays taken")
	})
}

// The name was lost, and another client had it meanwhile. A fenced lock inside the old hold asks Redis, which
// must not take the name anew for the hold that was lost.
func TestFencedLockInsideALostHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.take(time.Second) // forced open, say: another client is in
		time.Sleep(2 * time.Second)
		inner, err := s.lock(s.fenced).TryLock(outer.Context())
		if err == nil {
			defer func() { _ = inner.Unlock(context.Background()) }()
		}
		require.ErrorIs(t, context.Cause(outer.Context()), errs.ErrLost, "another client had the name since")
	})
}

// The same while the other client has it: Redis says so.
func TestFencedLockInsideAHoldThatAnotherClientHas(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.take(time.Second)
		_, err = s.lock(s.fenced).TryLock(outer.Context())
		require.Error(t, err)
		require.ErrorIs(t, context.Cause(outer.Context()), errs.ErrLost, "another client has the name: %v", err)
	})
}

// This client waits for a name with one kind of lock, and asks once with another: the answer to the one is none to the
// other, so Redis is asked for both, and not again and again.
func TestTryOfAnotherKindBesideAWaiter(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		waits := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(time.Second)
		before := s.sent()
		_, err := s.lock(s.fenced).TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		require.Less(t, s.sent()-before, 5)
		cancel()
		require.Error(t, (<-waits).err)
	})
}

// Shutdown may come between the grant and the holder's first look at its context.
func TestHoldIsAskedToReleaseBeforeItHasAContext(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.plain.HolderReleases = true
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		require.NoError(t, tableFor(s.Services).Drain(t.Context()))
		require.ErrorIs(t, context.Cause(h.Context()), errs.ErrClosed)
		require.NoError(t, h.Unlock(t.Context()))
	})
}
