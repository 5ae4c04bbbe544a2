package sched

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Redis counts no subscriber for x.
func TestTicketOfALiveClientGetsItsPlaceBack(t *testing.T) {
	t.Parallel()
	q := newQueueTest(t)
	q.play(joins("a", "a"))
	arrival := q.run(step{by: "x", want: 1}).status.Arrival
	require.Zero(t, q.run(step{by: "x", want: 1, arrival: arrival}).status.Arrival, "the ticket was still there")
	q.play(joins("b", "a x b"), step{by: "a", want: 1, free: 1, taken: 1, queue: "b", notified: "b"})

	status := q.run(step{at: ms, by: "x", want: 1, arrival: arrival}).status
	require.Equal(t, Front, status.Place)
	require.Equal(t, arrival, status.Arrival)
	q.play(
		step{at: 2 * ms, by: "a", free: 1, released: true, queue: "x+1 b"},
		step{at: 3 * ms, by: "x", want: 1, free: 1, wantsMore: true, arrival: arrival, taken: 1, queue: "b x", notified: "b"},
	)
}

func TestRestoredTicketReliesOnNoMessageUntilItIsServed(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.ticket.AddCaller(Deadline{}, 0, time.Time{})
		f.attempt()
		require.Equal(t, poll, f.nextPoll(Status{Place: 3, Arrival: epoch}))
		f.confirm()
		require.EqualValues(t, epoch, f.attempt().arrival)

		for _, lasts := range []time.Duration{poll, 2 * poll, 4 * poll} {
			require.Equal(t, minGrace, f.nextPoll(Status{Place: 2, Arrival: epoch}))
			pass(lasts - 1)
			require.Equal(t, minGrace/2, f.nextPoll(Status{Place: Front}))
			pass(1)
			require.Equal(t, poll, f.nextPoll(Status{Place: Front}))
			require.False(t, f.attempt().own)
		}

		f.refuse(Status{Place: Front, Arrival: epoch}, -1)
		require.Equal(t, poll, f.nextPoll(Status{Place: 3, Arrival: epoch + 1}), "it was served, and is at the back")
		require.True(t, f.attempt().own)
	})
}

func TestTicketThatWasPassedOverIsNotRestored(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.ticket.AddCaller(deadlineIn(t, time.Second), 100*ms, time.Time{})
		f.attempt()
		f.refuse(Status{Place: 2, Arrival: epoch}, -1)
		pass(900 * ms)
		f.ticket.AddCaller(Deadline{}, 0, time.Time{})
		require.Zero(t, f.attempt().arrival)
	})
}
