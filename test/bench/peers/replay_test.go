package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestPlayersGetTheSameSchedule(t *testing.T) {
	for i, m := range mixes {
		want := replayJob{Mix: i, Player: holdfastPlayer}.schedule()
		require.Equal(t, want, replayJob{Mix: i, Player: redissonPlayer}.schedule(), m.id)
		want.Lease = 0
		for r := range want.Requests {
			want.Requests[r].Kind = redisson.Lock
		}
		require.Equal(t, want, replayJob{Mix: i, Player: plainPlayer}.schedule(), m.id)
	}
}

func TestHoldfastPlaysEveryMix(t *testing.T) {
	srv := redistest.Start(t)
	for _, m := range mixes {
		s := m.schedule(0)
		s.MaxWait = redistest.Hang
		if s.Lease > 0 {
			s.Lease = redistest.Hang
		}
		s.Requests = s.Requests[:20]
		outcomes, err := playHoldfast(t.Context(), srv.URL(), s, holdfastPlayer, clienttest.Options()...)
		require.NoError(t, err, m.id)
		require.Len(t, outcomes, 20, m.id)
		require.NotContains(t, outcomes, redisson.Outcome{}, m.id)
	}
}

func TestReplayTellsGrantsTimeoutsAndErrorsApart(t *testing.T) {
	srv := redistest.Start(t)
	_, err := clienttest.New(t, srv.Client(t)).RWLock("held").Read().Lock(t.Context())
	require.NoError(t, err)

	s := redisson.Schedule{Name: "held", Clients: 2, Requests: []redisson.Request{
		{Client: 0, Kind: redisson.ReadLock},
		{Client: 1, Kind: redisson.WriteLock},
	}}
	outcomes, err := playHoldfast(t.Context(), srv.URL(), s, holdfastPlayer, clienttest.Options()...)
	require.NoError(t, err)
	require.True(t, outcomes[0].Served)
	require.Zero(t, outcomes[1])

	s.Requests[1].Kind = redisson.Semaphore
	_, err = playHoldfast(t.Context(), srv.URL(), s, holdfastPlayer, clienttest.Options()...)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

func TestReplayRowSeparatesReadsAndOmitsTheMargins(t *testing.T) {
	jobs, err := planReplays("writes-60/holdfast", 100*time.Second)
	require.NoError(t, err)
	j := jobs[0]
	var outcomes []redisson.Outcome
	for _, r := range j.schedule().Requests {
		isInWindow := r.Arrival >= replayMargin && r.Arrival < replayMargin+j.Window
		outcomes = append(outcomes, redisson.Outcome{Served: isInWindow && r.Kind == redisson.ReadLock, Waited: r.Work})
	}
	r := newReplayRow(j, outcomes, 7*float64(len(outcomes)))
	require.InEpsilon(t, 30000, r.Reads.offered, 0.05)
	require.InEpsilon(t, 6000, r.Others.offered, 0.05)

	text, err := render(replayText, replayPage{Runs: []replayRow{r}})
	require.NoError(t, err)
	require.Contains(t, string(text), "| holdfast | 0 % | - | - | 100 % | 2 | 2.98 | 7 |\n")
}

func TestReplayFlagSelects(t *testing.T) {
	jobs, err := planReplays("lease-170/plain", 0)
	require.NoError(t, err)
	require.Equal(t, []replayJob{{Player: plainPlayer, Window: replayWindow}}, jobs)

	_, err = planReplays("no such row", 0)
	require.ErrorContains(t, err, "selects nothing")
}
