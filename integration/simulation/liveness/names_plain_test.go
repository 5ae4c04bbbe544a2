package liveness

import (
	"cmp"
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// plainLock is the least that a lock can do on go-redis: one script to acquire, and one to release if it has a release.
// It has as many connections as it wants, and no deadline closes them.
func plainLock(rdb *redis.Client, name string, isReplicated, hasRelease bool) primitive {
	send := func(source string, waits bool) error {
		ctx, pipe := context.Background(), rdb.Pipeline()
		acks := redis.NewIntCmd(ctx, "wait", 1, slowAckTimeout.Milliseconds())
		if pipe.Eval(ctx, source, []string{name}); waits {
			_ = pipe.Process(ctx, acks) // only queues it
		}
		if _, err := pipe.Exec(ctx); err != nil || waits && acks.Val() == 0 {
			return holdfast.ErrUnavailable
		}
		return nil
	}
	release := func() error {
		if !hasRelease {
			return nil
		}
		return send("return redis.call('DEL', KEYS[1])", false)
	}
	return primitive{acquire: func(ctx context.Context, _ int64, _ time.Duration) (func() error, error) {
		err := send("redis.call('SET', KEYS[1], 1) return 1", isReplicated)
		if err == nil && ctx.Err() != nil {
			_ = release() // the request has failed anyway
		}
		return release, cmp.Or(err, ctx.Err())
	}}
}
