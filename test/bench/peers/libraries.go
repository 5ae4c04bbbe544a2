package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"math"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/holdfast-go/holdfast"
)

// lockFunc blocks until it acquires a lock or ctx is done, and returns the unlock function.
type lockFunc func(ctx context.Context, name string) (unlock func(context.Context) error, err error)

// ours is the name of holdfast's contestants.
const ours = "holdfast"

// contestant is a library with its settings, which the package comment lists.
type contestant struct {
	Name   string
	Module string
	sends  string // a command that it sends besides scripts and subscriptions
	open   opener
	// openWhole, unless it is nil, is for a library that has a shorter way to lock and unlock with one context. Its lockFunc does both.
	openWhole opener
}

type opener = func(addr string) (lockFunc, io.Closer, error)

// permitContestants compare a permit with the simplest lock, because no other library has permits.
var permitContestants = []contestant{
	{Name: ours, open: openUse(doWithPermit)},
	{Name: "redislock", Module: "github.com/bsm/redislock", open: openRedislock(time.Second)},
}

// openUse returns an opener whose lockFunc calls use, and so has done it all.
func openUse(use func(context.Context, *holdfast.Client, string) error, opts ...holdfast.Option) opener {
	return func(addr string) (lockFunc, io.Closer, error) {
		client, err := holdfast.Open("redis://"+addr, opts...)
		return func(ctx context.Context, name string) (func(context.Context) error, error) {
			return nil, use(ctx, client, name)
		}, client, err
	}
}

func nothing(context.Context) error { return nil }

func doWithLock(ctx context.Context, c *holdfast.Client, name string) error {
	return c.Lock(name).Do(ctx, nothing)
}

func doWithPermit(ctx context.Context, c *holdfast.Client, name string) error {
	return c.ExpirableSemaphore(name).WithLimit(3).Do(ctx, nothing)
}

const lease = 30 * time.Second // where there is no default

// contestants are in page order: holdfast first, and the hand-written loop last.
var contestants = []contestant{
	{Name: ours, open: openHoldfast, openWhole: openUse(doWithLock)},
	{
		Name:   "redsync",
		Module: "github.com/go-redsync/redsync/v4",
		sends:  "set",
		open:   openRedsync(),
	},
	{
		Name:   "redsync, 5 ms",
		Module: "github.com/go-redsync/redsync/v4",
		sends:  "set",
		open:   openRedsync(redsync.WithRetryDelay(5 * time.Millisecond)),
	},
	{
		Name:   "redislock",
		Module: "github.com/bsm/redislock",
		open:   openRedislock(100 * time.Millisecond),
	},
	{
		Name:   "redislock, 5 ms",
		Module: "github.com/bsm/redislock",
		open:   openRedislock(5 * time.Millisecond),
	},
	{
		Name:      "rueidislock",
		Module:    "github.com/redis/rueidis",
		open:      openRueidislock,
		openWhole: openWholeRueidislock,
	},
	{
		Name:  "bare loop",
		sends: "set",
		open:  openLoop,
	},
}

func openHoldfast(addr string) (lockFunc, io.Closer, error) {
	client, err := holdfast.Open("redis://" + addr)
	return holdfastLock(client), client, err
}

func holdfastLock(client *holdfast.Client) lockFunc {
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		hold, err := client.Lock(name).Lock(ctx)
		if err != nil {
			return nil, err
		}
		return hold.Unlock, nil
	}
}

func openRedsync(options ...redsync.Option) func(string) (lockFunc, io.Closer, error) {
	return func(addr string) (lockFunc, io.Closer, error) {
		rdb := redis.NewClient(&redis.Options{Addr: addr})
		return redsyncLock(rdb, options...), rdb, nil
	}
}

func redsyncLock(rdb redis.UniversalClient, options ...redsync.Option) lockFunc {
	options = append(options, redsync.WithTries(math.MaxInt)) // the context ends the wait, as with the others
	client := redsync.New(goredis.NewPool(rdb))
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		mutex := client.NewMutex(name, options...)
		return func(ctx context.Context) error {
			held, err := mutex.UnlockContext(ctx)
			if err == nil && !held {
				err = errors.New("the lock was lost")
			}
			return err
		}, mutex.LockContext(ctx)
	}
}

func openRedislock(pause time.Duration) func(string) (lockFunc, io.Closer, error) {
	return func(addr string) (lockFunc, io.Closer, error) {
		rdb := redis.NewClient(&redis.Options{Addr: addr})
		return redislockLock(rdb, pause), rdb, nil
	}
}

func redislockLock(rdb redis.UniversalClient, pause time.Duration) lockFunc {
	client, options := redislock.New(rdb), &redislock.Options{RetryStrategy: redislock.LinearBackoff(pause)}
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		lock, err := client.Obtain(ctx, name, lease, options)
		return lock.Release, err
	}
}

func newRueidisLocker(addr string) (rueidislock.Locker, error) {
	return rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: []string{addr}},
		KeyMajority:  1, NoLoopTracking: true, TryNextAfter: time.Second,
	})
}

func openWholeRueidislock(addr string) (lockFunc, io.Closer, error) {
	locker, err := newRueidisLocker(addr)
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		_, release, err := locker.WithContext(ctx, name)
		if err == nil {
			release()
		}
		return nil, err
	}, rueidisCloser{locker}, err
}

func openRueidislock(addr string) (lockFunc, io.Closer, error) {
	locker, err := newRueidisLocker(addr)
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		// This library releases a lock when the call's context is done. Here the context must only end the wait.
		waiting, cancel := context.WithCancel(context.WithoutCancel(ctx))
		stop := context.AfterFunc(ctx, cancel)
		_, release, err := locker.WithContext(waiting, name)
		if !stop() || err != nil {
			cancel()
			return nil, errors.Join(err, ctx.Err())
		}
		return func(context.Context) error {
			defer cancel()
			release() // waits for Redis, and reports nothing
			return nil
		}, nil
	}, rueidisCloser{locker}, err
}

type rueidisCloser struct{ locker rueidislock.Locker }

func (c rueidisCloser) Close() error {
	c.locker.Close()
	return nil
}

// unlockScript returns nil, which go-redis reports as an error, if the lock was lost.
var unlockScript = redis.NewScript(`return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])`)

// openLoop opens the typical hand-written polling lock.
func openLoop(addr string) (lockFunc, io.Closer, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	return func(ctx context.Context, name string) (func(context.Context) error, error) {
		token := rand.Text()
		for ok := false; !ok; {
			var err error
			if ok, err = rdb.SetNX(ctx, name, token, lease).Result(); err != nil {
				return nil, err
			}
		}
		return func(ctx context.Context) error {
			return unlockScript.Run(ctx, rdb, []string{name}, token).Err()
		}, nil
	}, rdb, nil
}
