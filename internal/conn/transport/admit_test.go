package transport

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

func TestObjectionForEachPairOfAdmissions(t *testing.T) {
	always := func(err error) [3]error { return [3]error{err, err, err} }
	for byReplicas, wants := range map[replicas.Admission][3]error{
		replicas.Admitted:       {restarts.Admitted: nil, restarts.Paused: script.ErrRestarted, restarts.Unproven: errUnproven},
		replicas.Outdated:       {restarts.Admitted: errOutdated, restarts.Paused: errOutdated, restarts.Unproven: errUnproven},
		replicas.Unacknowledged: always(script.ErrSilentReplica),
		replicas.AwaitsCount:    always(errUncounted),
		replicas.AwaitsProbe:    always(errUncounted),
		replicas.AwaitsCensus:   always(errUncounted),
		replicas.Retired:        always(errRetired),
		replicas.ActiveReplica:  always(ErrActiveReplica),
	} {
		for i, want := range wants {
			byRestarts := restarts.Admission(i)
			assert.ErrorIs(t, objectionTo(byReplicas, byRestarts, &replication{need: 1}), want, "%v, %v", byReplicas, byRestarts)
		}
	}
}
