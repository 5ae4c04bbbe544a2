package main

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

const (
	quotaNames = 10_000
	// perHour is the limit of each name. No run reaches it. A call keeps its key for 1.8 s.
	perHour = 2000
)

// quotaContestants are the rate limiters. Their lockFunc is one call of Allow, and returns no unlock function.
var quotaContestants = []contestant{
	{Name: ours, open: openQuota},
	{Name: "redis_rate", Module: "github.com/go-redis/redis_rate/v10", open: openRedisRate},
}

var errRefused = errors.New("a call within the limit was refused")

func openQuota(addr string) (lockFunc, io.Closer, error) {
	client, err := holdfast.Open("redis://" + addr)
	return quotaAllow(client), client, err
}

func quotaAllow(client *holdfast.Client) lockFunc {
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		d, err := client.Quota(name, rquota.Rate("hour", perHour, time.Hour)).Allow(ctx)
		if err == nil && !d.Allowed {
			err = errRefused
		}
		return nil, err
	}
}

func openRedisRate(addr string) (lockFunc, io.Closer, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr, PoolSize: 64})
	limiter := redis_rate.NewLimiter(rdb)
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		result, err := limiter.Allow(ctx, name, redis_rate.PerHour(perHour))
		if err == nil && result.Allowed == 0 {
			err = errRefused
		}
		return nil, err
	}, rdb, nil
}

// allowMany has all goroutines call Allow on the names in turn, as often as they can. It uses every name at least
// once, so after the warm-up all are in use.
func allowMany(ctx context.Context, w workload, allow []lockFunc, _ string, t time.Duration) (figures, error) {
	start := time.Now()
	var calls atomic.Int64
	var all errgroup.Group
	for range w.goroutines {
		all.Go(func() error {
			for time.Since(start) < t || calls.Load() < quotaNames {
				if _, err := allow[0](ctx, "customer:"+strconv.FormatInt(calls.Add(1)%quotaNames, 10)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := all.Wait()
	n := float64(calls.Load())
	return figures{acquisitions: n, rate: n / time.Since(start).Seconds()}, err
}
