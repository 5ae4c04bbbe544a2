package main

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// Whether a key may remain depends on its exact form and its owner.
func TestKeysLeft(t *testing.T) {
	top, err := topology.Start(t.Context(), topology.Single, topology.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	defer func() { require.NoError(t, top.Close()) }()
	rdb := top.Nodes()[0].Admin()
	x := excuse{killed: []int{3}, lost: func(name string) bool { return name == "chaos:fair-1-1" }}
	const day = 24 * time.Hour
	text := func(key string, ttl time.Duration) func() error {
		return func() error { return rdb.Set(t.Context(), key, "1", ttl).Err() }
	}
	list := func(key string, ttl time.Duration, members ...any) func() error {
		return func() error {
			if err := rdb.RPush(t.Context(), key, members...).Err(); err != nil || ttl == 0 {
				return err
			}
			return rdb.Expire(t.Context(), key, ttl).Err()
		}
	}
	sorted := func(key string, ttl time.Duration, until time.Time, members ...string) func() error {
		return func() error {
			for _, m := range members {
				if err := rdb.ZAdd(t.Context(), key, redis.Z{Score: float64(until.UnixMilli()), Member: m}).Err(); err != nil {
					return err
				}
			}
			if ttl == 0 {
				return nil
			}
			return rdb.Expire(t.Context(), key, ttl).Err()
		}
	}
	soon := time.Now().Add(time.Minute)
	for what, c := range map[string]struct {
		left bool
		put  func() error
	}{
		"a number":                        {false, text("chaos:semaphore-0-1", 0)},
		"a limiter's window":              {false, text("{chaos:limiter-0-1}:value", 0)},
		"a token":                         {false, text("redisson_lock_token:{chaos:fenced-0-1}", 0)},
		"a lock with the name of another": {true, text("chaos:lock-semaphore-0-1", 0)},
		"a lock":                          {true, text("chaos:lock-0-1", day)},
		"a token of what has none":        {true, text("redisson_lock_token:{chaos:fair-0-1}", 0)},
		"a latch was opened":              {false, text("chaos:latch-0-1:holdfast:{chaos:latch-0-1}:opened", time.Minute)},
		"a client's last command":         {false, text("chaos:latch-0-1:holdfast:{chaos:latch-0-1}:last:x", 10*time.Minute)},
		"a last command that stays":       {true, text("chaos:latch-0-1:holdfast:{chaos:latch-0-1}:last:x", day)},
		"a queue of clients":              {false, text("chaos:lock-0-1:holdfast:{chaos:lock-0-1}:queue", maxQueueTTL)},
		"a shard's tickets":               {false, text("chaos:group-0-1:shard:2:holdfast:{chaos:group-0-1:shard:2}:queue:tickets", maxQueueTTL)},
		"a queue of clients that stays":   {true, text("chaos:lock-0-1:holdfast:{chaos:lock-0-1}:queue", time.Minute)},
		"tickets without an expiry":       {true, text("chaos:lock-0-1:holdfast:{chaos:lock-0-1}:queue:tickets", 0)},
		"a permit":                        {true, sorted("{chaos:expirable-0-1}:timeout", 0, soon, "p")},
		"a permit that has expired":       {false, sorted("{chaos:expirable-0-1}:timeout", 0, time.Now().Add(-time.Minute), "p")},
		"a queue of one that was killed":  {false, list("redisson_lock_queue:{chaos:fair-0-1}", day, "id:3-1-1:7")},
		"a queue without an expiry":       {true, list("redisson_lock_queue:{chaos:fair-0-1}", 0, "id:3-1-1:7")},
		"a queue of one that lived":       {true, list("redisson_lock_queue:{chaos:fair-0-1}", day, "id:3-1-1:7", "id:33-1-1:7")},
		"a restored queue":                {false, list("redisson_lock_queue:{chaos:fair-1-1}", day, "id:33-1-1:7")},
		"a reader that was killed":        {false, sorted("{chaos:rw-0-1}:holdfast:readers", day, soon, "id:3-1-1:7", "")},
		"a reader that lived":             {true, sorted("{chaos:rw-0-1}:holdfast:readers", day, soon, "id:4-1-1:7", "")},
	} {
		require.NoError(t, rdb.FlushAll(t.Context()).Err())
		require.NoError(t, c.put())
		left, err := keysLeft(t.Context(), rdb, x)
		require.NoError(t, err)
		require.Equal(t, c.left, len(left) > 0, "%s: %v", what, left)
	}
}
