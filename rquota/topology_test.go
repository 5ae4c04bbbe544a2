package rquota_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestEveryCallWorksOnACluster(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	c := clienttest.New(t, redistest.StartCluster(t, 3).Client(t))
	for i := range 10 {
		q := c.Quota(fmt.Sprint("key:", i), rquota.Rate("a", 10, decade), rquota.Window("b", 10, decade))
		grant, err := q.Acquire(t.Context(), rquota.Cost("a", 8))
		require.NoError(t, err)
		require.NoError(t, grant.Settle(t.Context(), rquota.Cost("a", 3)))
		require.NoError(t, q.Pause(t.Context(), time.Hour))
		require.Equal(t, []int64{7, 9}, remaining(t, q))
	}
}

func TestCallThatNoReplicaAcknowledgesFails(t *testing.T) {
	t.Parallel()
	url, limit := redistest.For(t).URL(), rquota.Rate("a", 10, decade)
	q := connect(t, url, holdfast.WithReplicas(1, 10*time.Millisecond)).Quota("q", limit)
	_, err := q.Allow(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotReplicated)
	_, err = q.Acquire(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotReplicated)
	require.Equal(t, []int64{9}, remaining(t, connect(t, url).Quota("q", limit)), "only Acquire is undone")
}

func TestReplicaHasTheChargeOfAGrant(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	primary := redistest.Start(t)
	replica := primary.StartReplica(t).Client(t)
	q := connect(t, primary.URL(), holdfast.WithReplicas(1, redistest.Hang/3)).Quota("q", rquota.Rate("a", 10, decade))
	_, err := q.Acquire(t.Context(), rquota.Cost("a", 3))
	require.NoError(t, err)
	require.Contains(t, replica.Get(t.Context(), "q").Val(), " a 3.0")
}
