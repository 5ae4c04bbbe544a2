package sched

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// deadlineIn returns the Deadline of a caller that arrives now.
func deadlineIn(t *testing.T, d time.Duration) Deadline {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	return DeadlineOf(ctx, time.Now(), time.Time{})
}

func TestTicketListensWhereItsPlaceCallsFor(t *testing.T) {
	for title, c := range map[string]struct {
		name   Name
		status Status
		want   []string
	}{
		"front":                   {name, Status{Place: Front}, []string{sharedChannel}},
		"front of a moving queue": {name, Status{Place: Front, ListenIn: ms}, []string{ownChannel}},
		"behind the front":        {name, Status{Place: 2}, []string{ownChannel}},
		"unqueued":                {name, Status{}, []string{sharedChannel}},
		"denied":                  {name, Status{Place: Denied}, []string{sharedChannel}},
		"timed and denied":        {Name{Channel: sharedChannel, Timed: true}, Status{Place: Denied}, nil},
		"timed behind the front":  {Name{Channel: sharedChannel, Timed: true}, Status{Place: 2}, []string{ownChannel}},
		"variant":                 {Name{Channel: sharedChannel, Variant: ":v"}, Status{Place: 2}, []string{"channel:holdfast:{me:v}"}},
		"no channel":              {Name{}, Status{}, nil},
	} {
		t.Run(title, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fixture) {
				for range 2 {
					f.ticket.OnReply(c.status)
					f.ticket.Await(time.Now(), c.name, c.status, -1, f.wake)
					require.Equal(t, c.want, f.channels())
				}
			})
		})
	}
}

func TestFrontListensOnTheSharedChannelOnceTheQueueStandsStill(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		for range 3 {
			f.refuse(Status{Place: Front, ListenIn: grace}, -1)
			pass(grace - 1)
			require.Equal(t, []string{ownChannel}, f.channels())
		}
		pass(1)
		require.Equal(t, []string{sharedChannel, ownChannel}, f.channels())

		f.refuse(Status{Place: 2}, -1)
		require.Equal(t, []string{ownChannel}, f.channels())
	})
}

func TestTicketWakesItsOwnerAtTheConfirmationAndAtMessages(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.refuse(Status{Place: 2}, -1)
		pass(ms)
		require.Zero(t, f.wakes.Load())
		f.confirm()
		require.EqualValues(t, 1, f.wakes.Load(), "a message may have been missed until now")
		f.publish()
		require.EqualValues(t, 2, f.wakes.Load())
	})
}

func TestAttemptReportsOnlySubscriptionsThatRedisCounts(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.refuse(Status{Place: 2}, -1)
		f.refuse(Status{Place: Front}, -1)
		pass(ms)
		require.False(t, f.attempt().own)
		require.False(t, f.attempt().shared)

		f.confirm()
		require.True(t, f.attempt().own)
		require.True(t, f.attempt().shared)

		f.cannotCount = true
		require.False(t, f.attempt().own)
		require.Zero(t, f.attempt().gap)

		f.ticket.Close()
		pass(Linger - 1)
		require.True(t, f.Request(name, Offer).shared, "the subscription lingers")
		pass(1)
		require.False(t, f.Request(name, Offer).shared)
	})
}

func TestNextAttemptIsDueWhenNoMessageWouldCome(t *testing.T) {
	const second = time.Second
	for title, c := range map[string]struct {
		status    Status
		ttl, want time.Duration
	}{
		"no TTL":                       {Status{Place: Front}, -1, poll},
		"a TTL beyond the poll":        {Status{Place: Front}, time.Hour, poll},
		"the front, at the TTL":        {Status{Place: Front}, second, second + Rounding},
		"a TTL of zero":                {Status{Place: Front}, 0, ms + Rounding},
		"denied":                       {Status{Place: Denied}, second, second + Rounding},
		"an offer that lapses":         {Status{Place: Front, OfferEnds: 3 * ms}, -1, 3*ms + Rounding},
		"a TTL before the lapse":       {Status{Place: Front, OfferEnds: 30 * ms}, 3 * ms, 3*ms + Rounding},
		"the second, a gap later":      {Status{Place: 2}, second, second + Rounding + Gap(roundTrip)},
		"a grace for each further one": {Status{Place: 4}, second, second + Rounding + Gap(roundTrip) + 2*grace},
		"far behind":                   {Status{Place: math.MaxInt32}, second, poll},
	} {
		t.Run(title, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fixture) { require.Equal(t, c.want, f.refuse(c.status, c.ttl)) })
		})
	}
}

func TestClientsAheadGetOnlyTheirRoundTripsAfterALongWait(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		pass(f.refuse(Status{Place: 3}, time.Hour))
		require.Equal(t, time.Second+Rounding+2*Gap(roundTrip), f.refuse(Status{Place: 3}, time.Second))
	})
}

func TestTicketLastsAsLongAsItsLongestWait(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		requireTimes := func(useful, expires time.Duration) {
			t.Helper()
			r := f.attempt()
			require.Equal(t, [2]time.Duration{useful, expires}, [2]time.Duration{r.useful, r.expires})
		}
		f.ticket.AddCaller(deadlineIn(t, time.Second), 100*ms, time.Time{})
		requireTimes(900*ms, time.Second)
		f.ticket.AddCaller(deadlineIn(t, 500*ms), 100*ms, time.Time{})
		requireTimes(900*ms, time.Second)
		f.ticket.AddCaller(deadlineIn(t, time.Hour), 100*ms, time.Now().Add(2*time.Second))
		requireTimes(2*time.Second, 2*time.Second)
		f.ticket.AddCaller(Deadline{}, 100*ms, time.Time{})
		requireTimes(3*poll+time.Second, 3*poll+time.Second)

		f.Poll = math.MaxInt64
		require.Greater(t, f.attempt().expires, 24*time.Hour, "no overflow")

		f.ticket.Close()
		f.ticket.AddCaller(deadlineIn(t, time.Second), unknownNeed, time.Time{})
		requireTimes(750*ms, time.Second)
	})
}

func TestTicketIsRefreshedForALaterCallerBeforeItIsPassedOver(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.ticket.AddCaller(deadlineIn(t, time.Second), 100*ms, time.Time{})
		require.Zero(t, f.ticket.RefreshAt(), "it isn't queued")
		f.attempt()
		f.refuse(Status{Place: 2}, -1)
		require.Zero(t, f.ticket.RefreshAt(), "Redis knows every caller")

		f.ticket.AddCaller(deadlineIn(t, 2*time.Second), 100*ms, time.Time{})
		require.Equal(t, 900*ms-Gap(roundTrip), time.Until(f.ticket.RefreshAt()))
		f.attempt()
		require.Zero(t, f.ticket.RefreshAt())
	})
}

func TestClosedTicketStaysQueuedUntilItLeaves(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.refuse(Status{Place: Front, ListenIn: grace}, -1)
		f.ticket.Close()
		pass(grace)
		require.Empty(t, f.channels(), "a delayed subscription must not begin")
		require.True(t, f.ticket.IsQueued())

		require.Equal(t, Leave, f.ticket.Leave(name).Mode)
		require.False(t, f.ticket.IsQueued())

		f.refuse(Status{Place: 2}, -1)
		require.Equal(t, []string{ownChannel}, f.channels(), "it can be used again")
	})
}

func TestListenersEndWithTheClient(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		start := time.Now()
		f.refuse(Status{Place: Front, ListenIn: grace}, -1)
		synctest.Wait() // the listeners have begun
		f.close()
		require.Empty(t, f.channels())
		require.Zero(t, time.Since(start))
	})
}
