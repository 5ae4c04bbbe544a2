package transport

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Any other node may be frozen. go-redis picks nodes at random, so the test uses many clients.
func TestQuestionAboutShardingGoesToTheNodeOfTheKey(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	for i := range 20 {
		key := fmt.Sprint("name-", i)
		owner := cluster.Owner(t, keys.Slot(key)).Client(t)
		require.NoError(t, owner.ConfigResetStat(t.Context()).Err())
		isSharded, err := New(cluster.Client(t), Config{}).shardedAt(t.Context(), key)
		require.NoError(t, err)
		if stats := owner.Info(t.Context(), "commandstats").Val(); isSharded {
			require.Contains(t, stats, "cmdstat_pubsub|shardnumsub:calls=1,")
		} else { // Redis 6.2
			require.Contains(t, stats, "cmdstat_pubsub:calls=1,")
		}
	}
}
