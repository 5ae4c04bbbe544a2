package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"
)

// The times of another application's slow commands.
const shortestSleep, longestSleep = 80 * time.Millisecond, 400 * time.Millisecond

// blockRedis is another application on the server at addr. It sends one DEBUG SLEEP after the other, until ctx ends. Every
// run has the same sequence.
func blockRedis(ctx context.Context, addr string) error {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	random := rand.New(rand.NewPCG(1, 1))
	for ctx.Err() == nil {
		d := shortestSleep + time.Duration(random.Int64N(int64(longestSleep-shortestSleep)))
		if err := rdb.Do(context.WithoutCancel(ctx), "debug", "sleep", d.Seconds()).Err(); err != nil {
			return err
		}
	}
	return nil
}
