package transport

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

type (
	embedding struct{ redis.UniversalClient }
	nested    struct{ *embedding }
	// hiddenClient keeps reflection from the client that opaque embeds.
	hiddenClient interface{ redis.UniversalClient }
	opaque       struct{ hiddenClient }
	unwrapping   struct{ opaque }
)

func (u unwrapping) Unwrap() redis.UniversalClient { return u.hiddenClient }

// watchless is a test double that doesn't implement Watch.
type watchless struct{ opaque }

func (watchless) Watch(context.Context, func(*redis.Tx) error, ...string) error {
	panic("not implemented")
}

func TestUnwrap(t *testing.T) {
	single := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	defer single.Close()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer cluster.Close()
	for name, rdb := range map[string]redis.UniversalClient{
		"bare":      cluster,
		"value":     embedding{cluster},
		"pointer":   &embedding{cluster},
		"concrete":  struct{ *redis.ClusterClient }{cluster},
		"twice":     embedding{&embedding{cluster}},
		"nested":    nested{&embedding{cluster}},
		"by method": embedding{unwrapping{opaque{cluster}}},
	} {
		require.Same(t, cluster, Unwrap(rdb), name)
		require.False(t, HidesShards(rdb), name)
	}
	require.True(t, HidesShards(opaque{cluster}))

	cycle := &embedding{}
	cycle.UniversalClient = cycle
	require.Same(t, cycle, Unwrap(cycle))
	for _, rdb := range []redis.UniversalClient{opaque{single}, embedding{}, nested{}, watchless{}} {
		require.Equal(t, rdb, Unwrap(rdb))
		require.False(t, HidesShards(rdb))
	}
}
