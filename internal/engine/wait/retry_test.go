package wait

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

func TestZeroWaitMakesOneAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var until time.Time
		b := newFixture(func(_ context.Context, _ string, u time.Time) (Outcome, error) {
			until = u
			return Outcome{TTL: 7 * time.Second}, nil
		})
		for _, d := range []time.Duration{0, -1, -time.Hour} {
			err := b.Acquire(t.Context(), b.within("a", d))
			var e *errs.NotAcquiredError
			require.ErrorAs(t, err, &e)
			require.Equal(t, &errs.NotAcquiredError{Name: name, Remaining: 7 * time.Second}, e)
			require.Equal(t, b.created.Add(commandTimeout), until)
			require.Len(t, b.attempts(), 1)
		}
		b.handler = replies(Outcome{}, errs.ErrUnavailable)
		err := b.Acquire(t.Context(), b.within("a", 0))
		require.ErrorIs(t, err, errs.ErrUnavailable)
		require.NotErrorIs(t, err, errs.ErrNotAcquired)
		_, made := b.subscriptions()
		require.Zero(t, made, "a single attempt needs no subscription")
		require.Zero(t, b.now())
		b.requireIdle(t)
	})
}

func TestReleaseBeforeTheSubscriptionIsConfirmedIsSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := heldLock()
		l.ttl = time.Hour
		b := newFixture(l.try)
		b.unconfirmed = true
		c := b.start(t.Context(), b.blocking("a"))
		time.Sleep(time.Second)
		l.free() // without a message
		synctest.Wait()
		require.False(t, c.done())
		require.Len(t, b.attempts(), 1)

		b.confirm()
		synctest.Wait()
		require.True(t, c.done())
		require.NoError(t, c.err)
		require.Equal(t, time.Second, c.at)
		b.requireIdle(t)
	})
}

func TestUnsubscribedWaiterPolls(t *testing.T) {
	for _, ttl := range []time.Duration{-1, -2, time.Hour, poll} {
		t.Run(fmt.Sprint(ttl), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(replies(Outcome{TTL: ttl}, nil))
				b.unconfirmed = true
				ctx, cancel := context.WithCancel(t.Context())
				c := b.start(ctx, b.blocking("a"))
				synctest.Sleep(4*poll + time.Second)
				require.Equal(t, []time.Duration{0, poll, 2 * poll, 3 * poll, 4 * poll}, times(b.attempts()))
				cancel()
				synctest.Wait()
				require.ErrorIs(t, c.err, context.Canceled)
				b.requireIdle(t)
			})
		})
	}
}

func TestTTLSchedulesTheNextAttempt(t *testing.T) {
	for _, ttl := range []time.Duration{time.Millisecond, 700 * time.Millisecond, 3 * time.Second} {
		t.Run(fmt.Sprint(ttl), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := 0
				b := newFixture(func(context.Context, string, time.Time) (Outcome, error) {
					n++
					return Outcome{TTL: ttl, Granted: n == 4}, nil
				})
				b.unconfirmed = true
				c := b.start(t.Context(), b.blocking("a"))
				synctest.Sleep(3*(ttl+sched.Rounding) - time.Nanosecond)
				require.False(t, c.done())
				synctest.Sleep(time.Nanosecond)
				require.True(t, c.done())
				require.NoError(t, c.err)
				require.Equal(t, []time.Duration{0, ttl + sched.Rounding, 2 * (ttl + sched.Rounding), 3 * (ttl + sched.Rounding)}, times(b.attempts()))
				b.requireIdle(t)
			})
		})
	}
}

func TestZeroTTLCausesNoBusyLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(replies(Outcome{TTL: 0}, nil))
		c := b.start(t.Context(), b.within("a", time.Second))
		synctest.Sleep(time.Second)
		require.True(t, c.done())
		require.ErrorIs(t, c.err, errs.ErrNotAcquired)
		require.LessOrEqual(t, len(b.attempts()), 502)
		b.requireIdle(t)
	})
}

func TestTemporaryErrorsAreRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var err error
		n := 0
		b := newFixture(func(context.Context, string, time.Time) (Outcome, error) {
			n++
			err = fmt.Errorf("%w: number %d", errs.ErrUnavailable, n)
			return Outcome{}, err
		})
		b.unconfirmed = true
		cause := errors.New("the request was canceled")
		ctx, cancel := context.WithCancelCause(t.Context())
		c := b.start(ctx, b.blocking("a"))
		synctest.Sleep(4 * time.Second)
		ms := time.Millisecond
		require.Equal(t, []time.Duration{0, 50 * ms, 150 * ms, 350 * ms, 750 * ms, 1550 * ms, 2550 * ms, 3550 * ms}, times(b.attempts()))

		// A reply resets the backoff.
		b.mu.Lock()
		failing := b.handler
		b.handler = replies(Outcome{TTL: time.Second - sched.Rounding}, nil)
		b.mu.Unlock()
		synctest.Sleep(time.Second)
		require.Equal(t, []time.Duration{4550 * ms}, times(b.attempts()))
		b.mu.Lock()
		b.handler = failing
		b.mu.Unlock()
		synctest.Sleep(time.Second)
		require.Equal(t, []time.Duration{5550 * ms, 5600 * ms, 5700 * ms, 5900 * ms}, times(b.attempts()))

		cancel(cause)
		synctest.Wait()
		require.True(t, c.done())
		require.ErrorIs(t, c.err, context.Canceled)
		require.ErrorIs(t, c.err, cause)
		require.ErrorIs(t, c.err, errs.ErrUnavailable)
		require.ErrorIs(t, c.err, err, "the error includes the last failure")
		require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
		b.requireIdle(t)
	})
}

func TestRecoveryEndsInAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lock{}
		b := newFixture(replies(Outcome{}, errs.ErrUnavailable))
		c := b.start(t.Context(), b.within("a", time.Minute))
		time.Sleep(10 * time.Second)
		b.mu.Lock()
		b.handler = l.try
		b.mu.Unlock()
		synctest.Sleep(time.Second)
		require.True(t, c.done())
		require.NoError(t, c.err)
		b.requireIdle(t)
	})
}

func TestOtherErrorsEndTheWait(t *testing.T) {
	for _, err := range []error{errs.ErrDenied, errs.ErrInvalid, errs.ErrReentry, errors.New("whatever")} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(replies(Outcome{}, err))
			require.ErrorIs(t, b.Acquire(t.Context(), b.blocking("a")), err)
			require.Len(t, b.attempts(), 1)
			b.requireIdle(t)
		})
	}
}

// Busy and unavailable must stay distinct.
func TestNoReplyIsNeverReportedAsBusy(t *testing.T) {
	for title, handler := range map[string]func(n int) (Outcome, error){
		"never": func(int) (Outcome, error) { return Outcome{}, errs.ErrUnavailable },
		"not any more": func(n int) (Outcome, error) {
			if n == 1 {
				return Outcome{TTL: time.Millisecond}, nil
			}
			return Outcome{}, errs.ErrUnavailable
		},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var n atomic.Int64
				b := newFixture(func(context.Context, string, time.Time) (Outcome, error) {
					return handler(int(n.Add(1)))
				})
				first := b.start(t.Context(), b.within("first", 3*time.Second))
				second := b.start(t.Context(), b.within("second", 2*time.Second))
				third := b.start(t.Context(), b.within("third", 4*time.Second))
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				fourth := b.start(ctx, b.blocking("fourth"))
				synctest.Sleep(4 * time.Second)
				for i, c := range []*call{first, second, third, fourth} {
					require.True(t, c.done())
					require.ErrorIs(t, c.err, errs.ErrUnavailable)
					require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
					require.Equal(t, []time.Duration{3, 2, 4, 1}[i]*time.Second, c.at)
				}
				require.ErrorIs(t, fourth.err, context.DeadlineExceeded)
				require.NotErrorIs(t, first.err, context.DeadlineExceeded, "it was not the caller's deadline")
				b.requireIdle(t)
			})
		})
	}
}

// The context expires while an attempt hangs. The error includes the failure of the previous attempt.
func TestCancelDuringRetryReportsTheEarlierFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		b := newFixture(func(ctx context.Context, _ string, _ time.Time) (Outcome, error) {
			if n++; n == 1 {
				return Outcome{}, errs.ErrUnavailable
			}
			<-ctx.Done()
			return Outcome{}, ctx.Err()
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := b.Acquire(ctx, b.blocking("first"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, errs.ErrUnavailable)
		require.Equal(t, 2, n)
	})
}

// A hanging attempt ends at the wait's deadline, which is not reported as the context's.
func TestHangingAttemptEndsWithTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(func(ctx context.Context, _ string, _ time.Time) (Outcome, error) {
			<-ctx.Done()
			return Outcome{}, ctx.Err()
		})
		first := b.start(t.Context(), b.within("first", 2*time.Second))
		second := b.start(t.Context(), b.within("second", time.Second))
		synctest.Sleep(2 * time.Second)
		for i, c := range []*call{first, second} {
			require.True(t, c.done())
			require.ErrorIs(t, c.err, errs.ErrUnavailable)
			require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
			require.NotErrorIs(t, c.err, context.DeadlineExceeded)
			require.Equal(t, []time.Duration{2, 1}[i]*time.Second, c.at)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := b.Acquire(ctx, b.within("first", time.Minute))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		b.requireIdle(t)
	})
}

// slow returns a handler that replies after d, unless the context is canceled first.
func slow(d time.Duration, out Outcome) func(context.Context, string, time.Time) (Outcome, error) {
	return func(ctx context.Context, _ string, _ time.Time) (Outcome, error) {
		select {
		case <-time.After(d):
			return out, nil
		case <-ctx.Done():
			return Outcome{}, ctx.Err()
		}
	}
}

// A caller that waits for only a millisecond still learns whether the name is busy.
func TestShortWaitGetsAReply(t *testing.T) {
	for range 20 { // select picks randomly among ready cases
		synctest.Test(t, func(t *testing.T) {
			const trip = MinFirstAttempt - 100*time.Millisecond
			b := newFixture(slow(trip, Outcome{TTL: time.Hour}))
			first := b.start(t.Context(), b.within("first", time.Millisecond))
			second := b.start(t.Context(), b.within("second", time.Millisecond))
			synctest.Sleep(2 * MinFirstAttempt)
			for _, c := range []*call{first, second} {
				require.True(t, c.done())
				require.ErrorIs(t, c.err, errs.ErrNotAcquired)
				require.Equal(t, trip, c.at)
			}
			require.Len(t, b.attempts(), 2)
			b.requireIdle(t)

			// Without any reply the wait is still short, and is not reported as busy.
			b.created, b.handler = time.Now(), slow(time.Hour, Outcome{})
			first = b.start(t.Context(), b.within("first", time.Millisecond))
			second = b.start(t.Context(), b.within("second", time.Millisecond))
			synctest.Sleep(2 * MinFirstAttempt)
			for _, c := range []*call{first, second} {
				require.True(t, c.done())
				require.ErrorIs(t, c.err, errs.ErrUnavailable)
				require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
				require.Equal(t, MinFirstAttempt, c.at)
			}
			b.requireIdle(t)
		})
	}
}

// An attempt that overlaps the wait's deadline must not make a responsive Redis look unavailable.
func TestAttemptAtTheDeadlineReportsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(slow(10*time.Millisecond, Outcome{TTL: time.Hour}))
		spec := b.within("a", time.Second)
		var calls []*call
		for range 3 {
			calls = append(calls, b.start(t.Context(), spec))
		}
		later := b.start(t.Context(), b.within("b", time.Second+time.Millisecond))
		time.Sleep(time.Second - 5*time.Millisecond)
		b.publish()
		synctest.Sleep(time.Second)
		for _, c := range append(calls, later) {
			require.True(t, c.done())
			require.ErrorIs(t, c.err, errs.ErrNotAcquired)
			var e *errs.NotAcquiredError
			require.ErrorAs(t, c.err, &e)
			require.Equal(t, time.Hour, e.Remaining)
			require.LessOrEqual(t, c.at, time.Second+time.Millisecond+MinLaterAttempt)
		}
		b.requireIdle(t)
	})
}

func TestCloseEndsAllWaits(t *testing.T) {
	for range 20 { // select picks randomly among ready cases
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(replies(Outcome{TTL: -1}, nil))
			calls := []*call{
				b.start(t.Context(), b.blocking("first")),
				b.start(t.Context(), b.within("second", time.Hour)),
				b.start(t.Context(), b.blocking("third")),
			}
			time.Sleep(time.Second)
			b.attempts()
			close(b.closed)
			synctest.Wait()
			for _, c := range calls {
				require.True(t, c.done())
				require.ErrorIs(t, c.err, errs.ErrClosed)
				require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
				require.Equal(t, time.Second, c.at)
			}
			for _, s := range []Spec{b.blocking("a"), b.within("a", time.Second), b.within("a", 0)} {
				require.ErrorIs(t, b.Acquire(t.Context(), s), errs.ErrClosed)
			}
			require.Empty(t, b.attempts(), "nothing is sent after Close")
			b.requireIdle(t)
		})
	}
}

func TestCanceledContextMakesNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(replies(Outcome{Granted: true}, nil))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for _, s := range []Spec{b.blocking("a"), b.within("a", time.Second), b.within("a", 0)} {
			require.ErrorIs(t, b.Acquire(ctx, s), context.Canceled)
		}
		require.Empty(t, b.attempts())
		b.requireIdle(t)
	})
}

func TestWaitEndsWithAFinalAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := heldLock()
		b := newFixture(l.try)
		b.unconfirmed = true
		c := b.start(t.Context(), b.within("a", 2*time.Second))
		time.Sleep(time.Second)
		l.free() // without a message
		synctest.Sleep(time.Second)
		require.True(t, c.done())
		require.NoError(t, c.err, "a free lock was reported as busy")
		require.Equal(t, []time.Duration{0, 2 * time.Second}, times(b.attempts()))
		b.requireIdle(t)

		// A subscriber tries once more, too: no message tells it that Redis has failed.
		l, b.created = heldLock(), time.Now()
		b.unconfirmed, b.handler = false, l.try
		c = b.start(t.Context(), b.within("a", 2*time.Second))
		require.Len(t, b.attempts(), 2)
		synctest.Sleep(2 * time.Second)
		require.True(t, c.done())
		require.ErrorIs(t, c.err, errs.ErrNotAcquired)
		require.Len(t, b.attempts(), 1)
		b.requireIdle(t)
	})
}

func TestFinalAttemptHasAShortTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		b := newFixture(func(ctx context.Context, _ string, _ time.Time) (Outcome, error) {
			if n++; n == 1 {
				return Outcome{TTL: time.Hour}, nil
			}
			<-ctx.Done()
			return Outcome{}, ctx.Err()
		})
		b.unconfirmed = true
		c := b.start(t.Context(), b.within("a", time.Second))
		synctest.Sleep(time.Minute)
		require.True(t, c.done())
		require.Equal(t, time.Second+MinLaterAttempt, c.at)
		require.ErrorIs(t, c.err, errs.ErrUnavailable)
		require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
		b.requireIdle(t)
	})
}

// The subscription may be confirmed at the very end of the wait. An earlier release is still unseen then.
func TestReleaseIsSeenIfSubscribedAtTheDeadline(t *testing.T) {
	for range 20 { // select picks randomly among ready cases
		synctest.Test(t, func(t *testing.T) {
			l := heldLock()
			b := newFixture(l.try)
			b.Scheduler.Subscribe = func(channel string) sched.Subscription {
				time.Sleep(time.Second) // so that the confirmation and the timeout are both ready
				return b.subscribe(channel)
			}
			c := b.start(t.Context(), b.within("a", time.Second))
			l.free() // without a message
			synctest.Sleep(time.Second)
			require.True(t, c.done())
			require.NoError(t, c.err, "a free lock was reported as busy")
			b.requireIdle(t)

			l.ttl = time.Hour
			b.attempts()
			c = b.start(t.Context(), b.within("a", time.Second))
			synctest.Sleep(time.Second)
			require.True(t, c.done())
			require.ErrorIs(t, c.err, errs.ErrNotAcquired)
			require.Len(t, b.attempts(), 2)
			b.requireIdle(t)
		})
	}
}

func TestFailedFinalAttemptIsNotReportedAsBusy(t *testing.T) {
	for _, failure := range []error{errs.ErrUnavailable, errs.ErrDenied} {
		synctest.Test(t, func(t *testing.T) {
			n := 0
			b := newFixture(func(context.Context, string, time.Time) (Outcome, error) {
				if n++; n == 1 {
					return Outcome{TTL: time.Hour}, nil
				}
				return Outcome{}, failure
			})
			b.unconfirmed = true
			c := b.start(t.Context(), b.within("a", time.Second))
			synctest.Sleep(time.Second)
			require.True(t, c.done())
			require.ErrorIs(t, c.err, failure)
			require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
			b.requireIdle(t)
		})
	}
}

// A burst of messages during an attempt causes only one more attempt.
func TestMessagesCoalesceDuringAnAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		l := heldLock()
		b := newFixture(l.try)
		c := b.start(t.Context(), b.blocking("a"))
		b.attempts()
		b.mu.Lock()
		b.handler = func(ctx context.Context, who string, until time.Time) (Outcome, error) {
			<-gate
			return l.try(ctx, who, until)
		}
		b.mu.Unlock()
		b.publish()
		synctest.Wait()
		for range 1000 {
			b.publish()
		}
		synctest.Wait()
		close(gate)
		synctest.Wait()
		require.Len(t, b.attempts(), 2)
		b.release(l)
		require.True(t, c.done())
		b.requireIdle(t)
	})
}

// Without a channel there is no subscription. The TTL or the poll interval schedules the next attempt.
func TestWithoutChannelTTLAndPollScheduleAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		b := newFixture(func(context.Context, string, time.Time) (Outcome, error) {
			n++
			return Outcome{TTL: []time.Duration{time.Hour, 30 * time.Millisecond, -1, 0}[n-1], Granted: n == 4}, nil
		})
		spec := b.blocking("a")
		spec.Channel = ""
		c := b.start(t.Context(), spec)
		synctest.Sleep(10 * poll)
		require.True(t, c.done())
		require.NoError(t, c.err)
		at := poll + 30*time.Millisecond + sched.Rounding
		require.Equal(t, []time.Duration{0, poll, at, at + poll}, times(b.attempts()))
		_, made := b.subscriptions()
		require.Zero(t, made)
		b.requireIdle(t)
	})
}
