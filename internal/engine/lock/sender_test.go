package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// The outer hold is released first. The inner one then hands the lock off to the last waiter.
func TestSubscriptionClosesAfterAHandoffFromANestedHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		var subs []*fakeSubscription
		s.Scheduler.Subscribe = func(string) sched.Subscription {
			subs = append(subs, newConfirmedSubscription())
			return subs[len(subs)-1]
		}
		s.holdElsewhere(time.Second)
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
		require.True(t, task.IsClosed(subs[0].closed), "the subscription outlives the last waiter")
	})
}

// An effect runs user code, such as a log handler, and the caller may recover from its panic.
func TestEntryKeepsWorkingIfAnEffectPanicsDuringAnInlineSend(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e := s.entry(t)
		e.lock()
		e.afterUnlockLocked(func() { panic("log handler") })
		require.PanicsWithValue(t, "log handler", e.sendInlineAndUnlock)

		h, err := s.lock(s.plain).TryLock(t.Context())
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	})
}
