package failovers

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// This is a limit of the server, which docs/reliability.md names. The source of a migrating slot fails over after a lock
// has moved. The lock gets a second holder exactly if the promoted replica doesn't know of the migration.
func TestFailoverDuringMigrationLosesALockOnlyIfTheMigrationIsForgotten(t *testing.T) {
	t.Parallel()
	const name = "order"
	ctx, slot, cluster := t.Context(), keys.Slot(name), redistest.StartCluster(t, 2)
	source, target := cluster.Nodes()[0], cluster.Nodes()[1]
	if cluster.Owner(t, slot) == target {
		source, target = target, source
	}
	promoted := cluster.StartReplica(t, source).Client(t)
	cluster.StartReplica(t, target)
	src, dst := source.Client(t), target.Client(t)
	connect := func() *party {
		return newParty(t, cluster.Client(t), noTimeout, holdfast.WithLease(time.Hour), holdfast.WithReplicas(1, redistest.Hang/2))
	}
	first, err := connect().Lock(name).Lock(ctx)
	require.NoError(t, err)

	require.NoError(t, dst.Do(ctx, "cluster", "setslot", slot, "importing", src.Do(ctx, "cluster", "myid").Val()).Err())
	require.NoError(t, src.Do(ctx, "cluster", "setslot", slot, "migrating", dst.Do(ctx, "cluster", "myid").Val()).Err())
	host, port, err := net.SplitHostPort(target.Addr())
	require.NoError(t, err)
	require.NoError(t, src.Migrate(ctx, host, port, name, 0, redistest.Hang).Err())
	redistest.Eventually(t, func() bool { return promoted.DBSize(ctx).Val() == src.DBSize(ctx).Val() }, "the replica has caught up")
	redistest.Eventually(t, func() bool { // so that the new epoch is the highest, and every node accepts the takeover
		nodes := promoted.ClusterNodes(ctx).Val()
		return strings.Count(nodes, " connected") == 4 && strings.Count(nodes, "slave") == 2 &&
			strings.Count(src.ClusterNodes(ctx).Val(), "slave") == 2 && strings.Count(dst.ClusterNodes(ctx).Val(), "slave") == 2
	}, "the nodes know each other")
	require.NoError(t, promoted.Do(ctx, "cluster", "failover", "takeover").Err()) // a plain failover has a time limit
	redistest.Eventually(t, func() bool {
		return strings.Contains(src.Info(ctx, "replication").Val(), "master_link_status:up") &&
			strings.Contains(promoted.Info(ctx, "replication").Val(), "state=online")
	}, "the old source follows the promoted replica")

	knowsMigration := strings.Contains(promoted.ClusterNodes(ctx).Val(), "->-")
	_, err = connect().Lock(name).TryLock(ctx)
	t.Log("the promoted replica knows of the migration:", knowsMigration)
	if knowsMigration {
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	} else {
		require.NoError(t, err)
		require.NoError(t, first.Context().Err(), "the first holder learns of it only at its next renewal")
	}
}
