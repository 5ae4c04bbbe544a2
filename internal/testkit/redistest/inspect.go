package redistest

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// EachMaster calls f for each master of a cluster, one at a time. For any other client it calls f with rdb.
func EachMaster(ctx context.Context, rdb redis.UniversalClient, f func(context.Context, redis.UniversalClient) error) error {
	cluster, ok := rdb.(*redis.ClusterClient)
	if !ok {
		return f(ctx, rdb)
	}
	var mu sync.Mutex // ForEachMaster calls concurrently
	return cluster.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		return f(ctx, master)
	})
}

// bookkeeping matches the keys that outlive a call by design: clients' command records, their reports and their queues.
var bookkeeping = regexp.MustCompile(`(?s):holdfast:.*\blast:|:holdfast:.*\bqueue(:tickets)?$|holdfast:waits$`)

// Keys returns the keys on all masters whose names contain part. It omits the keys of bookkeeping, provided
// that they expire.
func Keys(ctx context.Context, rdb redis.UniversalClient, part string) (found []string, err error) {
	const noExpiry = -1
	err = EachMaster(ctx, rdb, func(ctx context.Context, master redis.UniversalClient) error {
		it := master.Scan(ctx, 0, "*", 1000).Iterator()
		for key := range it.Vals(ctx) {
			if !strings.Contains(key, part) {
				continue
			}
			if bookkeeping.MatchString(key) {
				ttl, err := rdb.PTTL(ctx, key).Result()
				if err != nil {
					return err
				}
				if ttl != noExpiry {
					continue
				}
			}
			found = append(found, key)
		}
		return it.Err()
	})
	return found, err
}

// Channels returns the subscribed channels on all masters whose names contain part. It includes sharded channels,
// which Redis 6 lacks.
func Channels(ctx context.Context, rdb redis.UniversalClient, part string) (found []string, err error) {
	err = EachMaster(ctx, rdb, func(ctx context.Context, master redis.UniversalClient) error {
		plain, err := master.PubSubChannels(ctx, "*").Result()
		if err != nil {
			return err
		}
		sharded, err := master.PubSubShardChannels(ctx, "*").Result()
		if err != nil && !strings.Contains(strings.ToLower(err.Error()), "unknown") {
			return err
		}
		for _, c := range slices.Concat(plain, sharded) {
			if strings.Contains(c, part) {
				found = append(found, c)
			}
		}
		return nil
	})
	return found, err
}
