package wait

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

func times64(count int, n int64) []int64 { return slices.Repeat([]int64{n}, count) }

func TestOneCommandServesManyWaiters(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.addSilently(401)
		calls := s.wants(t.Context(), times64(401, 1)...)
		settle()
		require.Len(t, granted(calls...), 401)
		require.Equal(t, []int{1, 400}, s.takeAsks())
		_, made := s.subscriptions()
		require.Zero(t, made, "nobody had to wait")
	})
}

func TestBlockedQueueCostsLittlePerEvent(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		calls := s.wants(t.Context(), 1)
		settle()
		s.takeAsks()
		calls = append(calls, s.wants(t.Context(), times64(1499, 1)...)...)
		settle()
		require.Empty(t, s.takeAsks(), "a newcomer caused a command")
		for i := range 3 {
			s.add(1)
			require.Equal(t, []int{0, 1, 2}[:i+1], granted(calls...))
			require.Equal(t, []int{2 * blockedCost}, s.takeAsks())
		}
		s.add(1497)
		require.Len(t, granted(calls...), 1500)
		require.Len(t, s.takeAsks(), 4)
		_, made := s.subscriptions()
		require.Equal(t, 1, made)
	})
}

func TestNewcomerDoesNotOvertakeItsSize(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		first := s.wants(t.Context(), 1)[0]
		settle()
		s.addSilently(1)
		single := s.tries(t.Context(), 1, 0)
		settle()
		require.Equal(t, []int{0}, granted(first, single))
		require.ErrorIs(t, single.err, errs.ErrNotAcquired)
	})
}

func TestFirstFitSkipsWhatDoesNotFit(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		calls := s.wants(t.Context(), 5, 2, 3, 1, 1)
		settle()
		s.add(3)
		require.Equal(t, []int{1, 3}, granted(calls...))
		s.add(5)
		require.Equal(t, []int{0, 1, 3}, granted(calls...), "the first request that fits goes first")
	})
}

func TestSmallRequestsAreFoundBehindManyLargeOnes(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		for n := range int64(1000) {
			s.wants(t.Context(), 100+n)
		}
		small := s.wants(t.Context(), 7, 3, 3, 1)
		settle()
		s.takeAsks()
		s.add(4)
		require.Equal(t, []int{1, 3}, granted(small...))
		require.LessOrEqual(t, len(s.takeAsks()), 3)

		s.addSilently(2)
		require.Empty(t, granted(s.wants(t.Context(), 3)...))
		smaller := s.wants(t.Context(), 2)
		settle()
		require.Len(t, granted(smaller...), 1, "no refusal applied to it")
	})
}

func TestStrictOrderStopsAtWhatDoesNotFit(t *testing.T) {
	inBubble(t, Strict, func(t *testing.T, s *stock) {
		ctx, cancel := context.WithCancel(t.Context())
		calls := slices.Concat(s.wants(t.Context(), 5, 1), s.wants(ctx, 9), s.wants(t.Context(), 1, 1))
		settle()
		s.add(4)
		require.Empty(t, granted(calls...))
		s.add(3)
		require.Equal(t, []int{0, 1}, granted(calls...))
		cancel()
		settle()
		require.Equal(t, []int{0, 1, 3}, granted(calls...), "the next waiter fits once the large one has left")
	})
}

func TestStrictQueueFailsAWaitThatIsTooShort(t *testing.T) {
	inBubble(t, Strict, func(t *testing.T, s *stock) {
		s.ttl = time.Second
		short, long := s.tries(t.Context(), 1, time.Second/2), s.tries(t.Context(), 1, 2*time.Second)
		settle()
		require.True(t, short.done())
		require.Equal(t, &errs.NotAcquiredError{Name: name, Remaining: time.Second, Wanted: 1}, short.err)
		require.False(t, long.done())
	})
}

func TestGrantOfACanceledWaiterGoesToTheNext(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		ctx, cancel := context.WithCancel(t.Context())
		first, second := s.wants(ctx, 1)[0], s.wants(t.Context(), 1)[0]
		settle()
		s.addSilently(1)
		s.publish()
		pass(roundTrip / 2)
		cancel()
		pass(roundTrip / 2)
		require.ErrorIs(t, first.err, context.Canceled)
		require.Equal(t, []int{1}, granted(first, second))
		require.Zero(t, s.undone)
	})
}

// Redis may have made the grant before the later call began.
func TestGrantIsUndoneIfOnlyLaterCallersWait(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.addSilently(2)
		ctx, cancel := context.WithCancel(t.Context())
		s.wants(ctx, 2)
		pass(roundTrip * 3 / 4)
		later := s.wants(t.Context(), 2)[0]
		cancel()
		settle()
		require.EqualValues(t, 2, s.undone)
		require.Len(t, granted(later), 1)
		require.Equal(t, 2*roundTrip, later.at)
	})
}

func TestWaiterNearItsDeadlineIsPassedOver(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		calls := append([]*call{s.tries(t.Context(), 1, 3200*time.Millisecond)}, s.wants(ctx, 1, 1)...)
		calls = append(calls, s.wants(t.Context(), 1)...)
		pass(3100 * time.Millisecond)
		s.add(1)
		require.Equal(t, []int{0}, granted(calls...), "a Wait is no deadline")
		s.add(1)
		require.Equal(t, []int{0, 3}, granted(calls...))
		s.add(1)
		require.Equal(t, []int{0, 2, 3}, granted(calls...), "the latest gets what nobody else wants")
		pass(time.Second)
		require.ErrorIs(t, calls[1].err, context.DeadlineExceeded)
		require.Equal(t, 4*time.Second, calls[1].at)
	})
}

func TestPassedWaiterGetsPermitsThatNoOtherCanUse(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.wants(t.Context(), times64(40, 5)...)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		small := s.wants(ctx, 1)
		pass(3100 * time.Millisecond)
		s.add(1)
		settle()
		require.Equal(t, []int{0}, granted(small...))
	})
}

func TestShortHoldTimeKeepsTheOrderLonger(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		calls := append(s.wants(ctx, 1, 1), s.wants(t.Context(), 1)...)
		s.ObserveHold(name, 50*time.Millisecond)
		pass(3800 * time.Millisecond)
		s.add(1)
		pass(100 * time.Millisecond)
		s.add(1)
		require.Equal(t, []int{0, 2}, granted(calls...))
	})
}

func TestQueueAsksAgainAtConfirmationTTLPollAndWakeAll(t *testing.T) {
	for title, c := range map[string]struct {
		ttl   time.Duration
		event func(*stock)
		want  time.Duration
	}{
		"confirmation": {-1, (*stock).confirm, time.Second + roundTrip},
		"WakeAll":      {-1, func(s *stock) { s.WakeAll(name) }, time.Second + roundTrip},
		"TTL":          {3 * time.Second, func(*stock) {}, 3*time.Second + sched.Rounding + roundTrip},
		"poll":         {time.Hour, func(s *stock) { s.WakeAll("another") }, poll + roundTrip},
	} {
		t.Run(title, func(t *testing.T) {
			inBubble(t, FirstFit, func(t *testing.T, s *stock) {
				s.unconfirmed, s.ttl = true, c.ttl
				call := s.wants(t.Context(), 1)[0]
				pass(time.Second)
				s.addSilently(1)
				c.event(s)
				pass(time.Minute)
				require.Len(t, granted(call), 1)
				require.Equal(t, c.want, call.at)
			})
		})
	}
}

func TestWakeupDuringAnAskIsNotLost(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.unconfirmed = true
		call := s.wants(t.Context(), 1)[0]
		pass(roundTrip * 3 / 4) // the refusal is on its way
		s.addSilently(1)
		s.WakeAll(name)
		settle()
		require.Len(t, granted(call), 1)
	})
}

func TestQueuedWaitEndsWithAFinalAsk(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		first, second := s.tries(t.Context(), 3, time.Second), s.tries(t.Context(), 3, time.Second)
		settle()
		s.addSilently(5)
		pass(time.Second)
		require.Equal(t, []int{0}, granted(first, second))
		require.Equal(t, &errs.NotAcquiredError{Name: name, Remaining: -1, Wanted: 3, Free: 2}, second.err)
	})
}

func TestTimeoutsShareTheirFinalAsks(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		var calls []*call
		for range 1000 {
			calls = append(calls, s.tries(t.Context(), 1, time.Second))
			pass(time.Millisecond / 5)
		}
		s.takeAsks()
		pass(2 * time.Second)
		for _, c := range calls {
			require.ErrorIs(t, c.err, errs.ErrNotAcquired)
		}
		require.LessOrEqual(t, len(s.takeAsks()), 11, "200 ms of timeouts")
	})
}

func TestStalledQueueIsNeverReportedAsBusy(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		blocking, waiting := s.wants(ctx, 1)[0], s.tries(t.Context(), 1, time.Second)
		settle()
		stall := make(chan struct{})
		defer close(stall)
		s.with(func() { s.stall, s.lastErr = stall, errs.ErrUnavailable })
		pass(time.Second + MinLaterAttempt)
		require.True(t, waiting.done())
		start := s.now()
		short, single := s.tries(t.Context(), 1, time.Millisecond), s.tries(t.Context(), 1, 0)
		pass(time.Minute)
		for _, c := range []*call{blocking, waiting, short, single} {
			require.ErrorIs(t, c.err, errs.ErrUnavailable)
			require.NotErrorIs(t, c.err, errs.ErrNotAcquired)
		}
		require.ErrorIs(t, blocking.err, context.DeadlineExceeded)
		require.Equal(t, start+MinFirstAttempt, short.at)
		require.Equal(t, start+commandTimeout, single.at)
	})
}

func TestFailedAsksAreRetriedWithBackoff(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.fail = func(int64) error { return errs.ErrUnavailable }
		blocking, waiting := s.wants(t.Context(), 1)[0], s.tries(t.Context(), 1, time.Second)
		pass(2 * time.Second)
		require.Len(t, s.takeAsks(), 6)
		require.ErrorIs(t, waiting.err, errs.ErrUnavailable)
		require.Equal(t, time.Second, waiting.at)
		s.with(func() { s.fail, s.free = nil, 1 })
		pass(backoff.Max)
		require.Len(t, granted(blocking), 1)
	})
}

func TestPermanentErrorEndsOnlyItsRun(t *testing.T) {
	for _, order := range []Order{FirstFit, Strict} {
		inBubble(t, order, func(t *testing.T, s *stock) {
			s.fail = func(n int64) error { return map[int64]error{9: errs.ErrInvalid}[n] }
			calls := s.wants(t.Context(), 1, 9, 1)
			s.add(2)
			require.Equal(t, []int{0, 2}, granted(calls...))
			require.ErrorIs(t, calls[1].err, errs.ErrInvalid)
		})
	}
}

func TestCloseEndsQueuedWaitsAndUndoesTheirGrants(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.addSilently(1)
		calls := s.wants(t.Context(), 1, 1)
		close(s.closed)
		settle()
		for _, c := range calls {
			require.ErrorIs(t, c.err, errs.ErrClosed)
			require.Zero(t, c.at)
		}
		require.EqualValues(t, 1, s.undone)
		require.Len(t, s.takeAsks(), 1, "nothing is asked after Close")
	})
}

func TestQueuedClientLeavesWithItsLastWaiter(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.status, s.unconfirmed = "2,0,0,0", true
		ctx, cancel := context.WithCancel(t.Context())
		s.wants(ctx, 3)
		settle()
		cancel()
		settle()
		require.Equal(t, []string{"wait", "leave"}, s.modes)
	})
}

func TestReleaseWithoutWaitersMakesAnOfferAndFollowsItUp(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.status = "0,50,50,0"
		s.Releasing(name, s, clients)
		settle()
		s.with(func() { s.status = "0,0,0,0" })
		pass(time.Minute)
		require.Equal(t, []string{"offer", "offer"}, s.modes)
	})
}

func TestClientKeepsItsPermitsForOneTimeSlice(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.status, s.unconfirmed, s.free = "1,0,0,0", true, 1
		s.wants(t.Context(), 1)
		s.wants(t.Context(), 1, 1)
		settle()
		for _, want := range []string{"keep", "wait"} {
			s.with(func() { s.modes = nil })
			s.Releasing(name, s, clients)
			pass(sched.Slice(roundTrip))
			require.Equal(t, []string{want}, s.modes)
		}
	})
}
