package sched

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// quickPoll is the shortest interval of the front after a refusal, while the budget is ample.
const quickPoll = 25 * ms / 3

func TestRefusedWaiterPollsAfterAnEighthOfItsWait(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		front := Status{Place: Front}
		require.Equal(t, poll, f.nextPoll(front))
		f.SetRefused(sharedChannel, true)
		pass(quickPoll - 1)
		require.Zero(t, f.wakes.Load())
		pass(1)
		require.EqualValues(t, 1, f.wakes.Load(), "it needed no attempt to begin")
		pass(8*time.Second - quickPoll)
		require.EqualValues(t, 1, f.wakes.Load(), "each attempt causes one poll")
		require.Equal(t, time.Second, f.nextPoll(front))
		pass(time.Minute)
		require.Equal(t, poll, f.nextPoll(front))
		require.Equal(t, quickPoll, f.nextPoll(Status{Place: Front, Arrival: epoch}), "it was served, and waits again")
	})
}

func TestEveryPollHonorsThePlace(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.PublishRefused()
		for place, want := range map[Place]time.Duration{Front: quickPoll, 9: 75 * ms, 900: poll, Unqueued: 100 * ms, Denied: 100 * ms} {
			require.Equal(t, want, f.nextPoll(Status{Place: place}), place)
			before := f.wakes.Load()
			pass(want - 1)
			require.Equal(t, before, f.wakes.Load(), "no listener polls by itself")
		}
	})
}

func TestPollsAreQuickerOnlyWhileOverHalfOfTheBurstIsLeft(t *testing.T) {
	for spent, want := range map[int]map[Place]time.Duration{
		4: {Front: quickPoll, 3: 25 * ms, Reader: 100 * ms / 3, Unqueued: 100 * ms},
		5: {Front: 25 * ms, 3: 75 * ms, Reader: 100 * ms, Unqueued: 100 * ms},
	} {
		for place, interval := range want {
			inBubble(t, func(t *testing.T, f *fixture) {
				f.PublishRefused()
				for range spent {
					require.True(t, f.budget.take(time.Now(), false))
				}
				require.Equal(t, interval, f.timeToPoll(place, 0), "at place %d, after %d polls", place, spent)
			})
		}
	}
}

func TestMissAloneMakesNoPollQuicker(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		require.Equal(t, 25*ms, f.timeToPoll(Front, shortestPoll(Front)))
	})
}

func TestRefusedChannelConcernsOnlyItsListeners(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.SetRefused(sharedChannel, true)
		require.Equal(t, poll, f.nextPoll(Status{Place: 2}))
		require.Equal(t, quickPoll, f.nextPoll(Status{Place: Front}))
		f.SetRefused(sharedChannel, false)
		pass(poll)
		require.Zero(t, f.wakes.Load())
	})
}

func TestRefusedPublishConcernsAllWaitersForAMinute(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.nextPoll(Status{Place: 2})
		f.PublishRefused()
		pass(50 * ms)
		require.EqualValues(t, 1, f.wakes.Load())
		pass(time.Minute - 50*ms - 1)
		require.Equal(t, quickPoll, f.nextPoll(Status{Place: Front}))
		pass(1)
		require.Equal(t, poll, f.nextPoll(Status{Place: Front}))
	})
}

func TestAttemptCancelsTheExtraPoll(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.PublishRefused()
		f.nextPoll(Status{Place: Front})
		f.attempt()
		pass(poll)
		require.Zero(t, f.wakes.Load())
	})
}

func TestAllExtraPollsShareOneBudget(t *testing.T) {
	for title, afterMiss := range map[string]time.Duration{"refused": 0, "missed": 25 * ms} {
		t.Run(title, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fixture) {
				if afterMiss == 0 {
					f.PublishRefused()
				}
				var polls atomic.Int64
				for range 1000 {
					var p *Poller
					p = f.NewPoller(func() {
						polls.Add(1)
						p.Arm(time.Now(), Front, afterMiss)
					})
					p.Arm(time.Now(), Front, afterMiss)
				}
				pass(3 * time.Second)
				require.InDelta(t, 300, polls.Load(), 15)
			})
		})
	}
}

func TestPollsAfterAMissComeFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.PublishRefused()
		keepPolling := func(afterMiss time.Duration, polls *atomic.Int64) {
			var p *Poller
			p = f.NewPoller(func() {
				polls.Add(1)
				p.Arm(time.Now(), Front, afterMiss)
			})
			p.Arm(time.Now(), Front, afterMiss)
		}
		var others, missed atomic.Int64
		for range 1000 {
			keepPolling(0, &others)
		}
		keepPolling(25*ms, &missed)
		pass(time.Second)
		require.EqualValues(t, 40, missed.Load())
		require.InDelta(t, 60, others.Load(), 10)
	})
}
