package wait

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

func TestQueueIsFIFOAndOnlyItsHeadMakesAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := heldLock()
		b := newFixture(l.try)
		var calls []*call
		for i := range 50 {
			calls = append(calls, b.start(t.Context(), b.blocking(fmt.Sprint(i))))
		}
		time.Sleep(time.Minute - time.Second)
		synctest.Wait()
		attempts := b.attempts()
		require.Equal(t, []string{"0"}, waiterNames(attempts))
		require.Len(t, attempts, 2+11, "the first attempt, one after subscribing, and the polls")

		for i, c := range calls {
			require.False(t, c.done())
			b.release(l)
			require.True(t, c.done(), "%d was passed over", i)
			require.NoError(t, c.err)
			require.Len(t, b.attempts(), min(2, len(calls)-i), "one granted attempt, and one of the next head")
			time.Sleep(time.Second)
		}
		_, made := b.subscriptions()
		require.Equal(t, 1, made, "a queue needs one subscription")
		b.requireIdle(t)
	})
}

func TestWithoutQueueEveryWaiterMakesAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := heldLock()
		b := newFixture(l.try)
		var calls []*call
		for _, who := range []string{"a", "b", "c"} {
			s := b.blocking(who)
			s.QueueKey = ""
			calls = append(calls, b.start(t.Context(), s))
		}
		open, _ := b.subscriptions()
		require.Equal(t, 3, open)
		b.attempts()
		for range calls {
			b.release(l)
		}
		for _, c := range calls {
			require.True(t, c.done())
			require.NoError(t, c.err)
		}
		require.Len(t, b.attempts(), 3+2+1)
		b.requireIdle(t)
	})
}

// A head that leaves may have consumed the wakeup, so the next waiter must make an attempt.
func TestNextWaiterTriesWhenTheHeadLeaves(t *testing.T) {
	for title, leave := range map[string]func(b *fixture, ctx context.Context) (*call, func()){
		"cancelled": func(b *fixture, ctx context.Context) (*call, func()) {
			ctx, cancel := context.WithCancel(ctx)
			return b.start(ctx, b.blocking("first")), cancel
		},
		"late": func(b *fixture, ctx context.Context) (*call, func()) {
			old := b.handler
			b.handler = func(ctx context.Context, who string, u time.Time) (Outcome, error) {
				if who == "first" { // its final attempt fails, too
					return Outcome{TTL: time.Hour}, nil
				}
				return old(ctx, who, u)
			}
			return b.start(ctx, b.within("first", time.Second)), func() { time.Sleep(time.Second) }
		},
		"past its deadline": func(b *fixture, ctx context.Context) (*call, func()) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			return b.start(ctx, b.blocking("first")), func() { time.Sleep(time.Second); cancel() }
		},
		"permanent error": func(b *fixture, ctx context.Context) (*call, func()) {
			c := b.start(ctx, b.blocking("first"))
			old := b.handler
			b.handler = func(ctx context.Context, who string, u time.Time) (Outcome, error) {
				if who == "first" {
					return Outcome{}, errs.ErrDenied
				}
				return old(ctx, who, u)
			}
			return c, func() { b.publish(); synctest.Wait() }
		},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := heldLock()
				b := newFixture(l.try)
				first, leave := leave(b, t.Context())
				second := b.start(t.Context(), b.blocking("second"))
				b.attempts()
				l.free() // only the leaving head could get the message
				leave()
				synctest.Wait()
				require.True(t, first.done())
				require.Error(t, first.err)
				require.True(t, second.done(), "the wakeup was lost when the head left")
				require.NoError(t, second.err)
				require.Equal(t, first.at, second.at)
				b.requireIdle(t)
			})
		})
	}
}

// A waiter that is woken and canceled at once may handle either, but the wakeup isn't lost. The test repeats
// because select picks randomly.
func TestWakeupIsNotLostToASimultaneousCancel(t *testing.T) {
	for range 200 {
		synctest.Test(t, func(t *testing.T) {
			l := heldLock()
			b := newFixture(l.try)
			ctx, cancel := context.WithCancel(t.Context())
			first := b.start(ctx, b.blocking("first"))
			second := b.start(t.Context(), b.blocking("second"))
			l.free()
			cancel()
			b.publish()
			synctest.Wait()
			require.True(t, first.done())
			if first.err == nil {
				require.False(t, second.done())
				b.release(l)
			} else {
				require.ErrorIs(t, first.err, context.Canceled)
			}
			require.True(t, second.done(), "result of the first waiter: %v", first.err)
			require.NoError(t, second.err)
			b.requireIdle(t)
		})
	}
}

func TestCanceledWaitersKeepTheQueueInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := heldLock()
		b := newFixture(l.try)
		var calls []*call
		var cancels []func()
		for i := range 5 {
			ctx, cancel := context.WithCancel(t.Context())
			cancels = append(cancels, cancel)
			calls = append(calls, b.start(ctx, b.blocking(fmt.Sprint(i))))
		}
		b.attempts()
		for _, i := range []int{2, 4, 1} {
			cancels[i]()
			synctest.Wait()
			require.True(t, calls[i].done())
			require.ErrorIs(t, calls[i].err, context.Canceled)
		}
		require.Empty(t, b.attempts(), "a canceled waiter behind the head makes no attempt")
		late := b.start(t.Context(), b.blocking("late"))
		for _, c := range []*call{calls[0], calls[3], late} {
			require.False(t, c.done())
			b.release(l)
			require.True(t, c.done())
			require.NoError(t, c.err)
		}
		for _, cancel := range cancels {
			cancel()
		}
		b.requireIdle(t)
	})
}

// The previous head's result may be stale if the subscription wasn't confirmed when it was granted.
func TestNewHeadRetriesWhenTheSubscriptionIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := heldLock()
		b := newFixture(l.try)
		b.unconfirmed = true
		first := b.start(t.Context(), b.blocking("first"))
		second := b.start(t.Context(), b.blocking("second"))
		l.free()
		time.Sleep(poll)
		synctest.Wait()
		require.True(t, first.done())
		require.False(t, second.done())
		require.Equal(t, []attemptLog{{"first", 0}, {"first", poll}, {"second", poll}}, b.attempts())

		l.free()
		b.confirm() // messages published before this are lost
		synctest.Wait()
		require.True(t, second.done())
		require.NoError(t, second.err)
		require.Equal(t, poll, second.at)
		b.requireIdle(t)
	})
}

// A permanent error of one caller says nothing about the name.
func TestPermanentErrorIsNotSharedWithTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var denied bool
		b := newFixture(func(ctx context.Context, who string, _ time.Time) (Outcome, error) {
			switch {
			case who == "second":
				<-ctx.Done()
				return Outcome{}, ctx.Err()
			case denied && who == "first":
				return Outcome{}, errs.ErrDenied
			}
			return Outcome{TTL: time.Hour}, nil
		})
		first := b.start(t.Context(), b.blocking("first"))
		ctx, cancel := context.WithCancel(t.Context())
		second := b.start(ctx, b.blocking("second"))
		third := b.start(t.Context(), b.within("third", time.Second))
		denied = true
		b.publish()
		time.Sleep(time.Second)
		synctest.Wait()
		require.ErrorIs(t, first.err, errs.ErrDenied)
		require.ErrorIs(t, third.err, errs.ErrNotAcquired)
		require.NotErrorIs(t, third.err, errs.ErrDenied)
		cancel()
		synctest.Wait()
		require.ErrorIs(t, second.err, context.Canceled)
		b.requireIdle(t)
	})
}

// A waiter that joins behind another must make an attempt when it becomes the head, because its earlier result is
// stale. That holds even if the other has just left.
func TestSecondWaiterIsNotHeadUntilItWaits(t *testing.T) {
	loop, key := &Loop{}, queueKey{name, 0}
	first, second := &waiter{waits: loop}, &waiter{waits: loop, ctx: t.Context()}
	first.join(key)
	second.join(key)
	first.leaveQueue()
	require.True(t, first.isHead)
	require.False(t, second.isHead, "it must go through waitForHead, which forces an attempt")
	require.NoError(t, second.waitForHead())
	second.leaveQueue()
	require.Empty(t, loop.queues)
}
