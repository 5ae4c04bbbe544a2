package redisson_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/redisson"
)

func TestScheduleTellsGrantsTimeoutsAndErrorsApart(t *testing.T) {
	j := shared(t, newest)
	c, _ := connect(t)
	_, err := c.RWLock(t.Name()).Read().Lock(t.Context())
	require.NoError(t, err)

	s := redisson.Schedule{Name: t.Name(), Clients: 2, Requests: []redisson.Request{
		{Client: 0, Kind: redisson.ReadLock},
		{Client: 1, Kind: redisson.WriteLock},
	}}
	outcomes, err := j.Play(t.Context(), s)
	require.NoError(t, err)
	require.Len(t, outcomes, 2)
	require.True(t, outcomes[0].Served)
	require.Zero(t, outcomes[1])

	s.Requests[1].Kind = redisson.Semaphore
	_, err = j.Play(t.Context(), s)
	require.ErrorContains(t, err, "WRONGTYPE")
}
