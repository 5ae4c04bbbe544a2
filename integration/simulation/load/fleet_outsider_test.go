package load

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
)

// outsider is a client without a ticket. It waits as Redisson does: it subscribes after a busy reply, tries again at
// each message, and unsubscribes once it has succeeded.
type outsider struct {
	channel string
	// acquire returns 1 if it succeeded. Release takes the channel as its argument.
	acquire, release string
}

var lockOutsider = outsider{
	channel: "redisson_lock__channel:{load}",
	acquire: `if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
		redis.call('HSET', KEYS[1], 'java:1', 1)
		return redis.call('PEXPIRE', KEYS[1], '30000')`,
	release: `redis.call('DEL', KEYS[1]) return redis.call('PUBLISH', ARGV[1], 0)`,
}

var outsiders = map[string]outsider{
	"plain":  lockOutsider,
	"fenced": lockOutsider,
	"write": {
		channel: "redisson_rwlock:{load}",
		acquire: `if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
			redis.call('HSET', KEYS[1], 'mode', 'write', 'java:1:write', 1)
			return redis.call('PEXPIRE', KEYS[1], '30000')`,
		release: `redis.call('DEL', KEYS[1]) return redis.call('PUBLISH', ARGV[1], 1)`,
	},
	"semaphore": {
		channel: "redisson_sc:{load}",
		acquire: `if tonumber(redis.call('GET', KEYS[1])) < 1 then return 0 end
			redis.call('DECR', KEYS[1])
			return 1`,
		release: `return redis.call('PUBLISH', ARGV[1], redis.call('INCR', KEYS[1]))`,
	},
	"expirable": {
		channel: "redisson_sc:{load}",
		acquire: `if tonumber(redis.call('GET', KEYS[1])) < 1 then return 0 end
			redis.call('DECR', KEYS[1])
			return redis.call('ZADD', KEYS[2], '922337203685477', 'a permit of Java')`,
		release: `redis.call('ZREM', KEYS[2], 'a permit of Java')
			return redis.call('PUBLISH', ARGV[1], redis.call('INCR', KEYS[1]))`,
	},
}

var outsiderKeys = []string{"load", "{load}:timeout"}

// loop acquires, works and releases until ctx ends or a command fails.
func (o outsider) loop(ctx context.Context, rdb *redis.Client, work func()) error {
	sub := rdb.Subscribe(ctx)
	defer sub.Close()
	for {
		if err := o.wait(ctx, rdb, sub); err != nil {
			return err
		}
		work()
		if err := rdb.Eval(context.WithoutCancel(ctx), o.release, outsiderKeys, o.channel).Err(); err != nil {
			return err
		}
	}
}

// wait returns once the outsider holds the lock or a permit.
func (o outsider) wait(ctx context.Context, rdb *redis.Client, sub *redis.PubSub) error {
	try := func() (bool, error) { return rdb.Eval(ctx, o.acquire, outsiderKeys).Bool() }
	if ok, err := try(); ok || err != nil {
		return err
	}
	if err := sub.Subscribe(ctx, o.channel); err != nil {
		return err
	}
	for subscribed := false; ctx.Err() == nil; {
		event, err := sub.ReceiveTimeout(ctx, time.Second)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		} else if err != nil {
			return err
		}
		if s, ok := event.(*redis.Subscription); ok {
			subscribed = s.Kind == "subscribe"
		}
		if !subscribed { // the event belongs to the previous wait
			continue
		}
		if ok, err := try(); ok || err != nil {
			return errors.Join(err, sub.Unsubscribe(ctx, o.channel))
		}
	}
	return ctx.Err()
}

func TestFleetLeavesTurnsToAClientWithoutATicket(t *testing.T) {
	for _, kind := range queuedOf(lockFamily, semaphoreFamily) {
		for _, clients := range []int{1, 3} {
			for _, callers := range []int{1, 4} {
				inBubble(t, fmt.Sprintf("%s/clients=%d/callers=%d", kind.name, clients, callers), func(t *testing.T) {
					f := newClientFleet(t, kind, clients, 1, 10*time.Millisecond)
					for i := range clients * callers {
						f.loop(i % clients)
					}
					f.awaitGrants(10)

					var turns atomic.Int64
					rdb := f.Redis(f.process(fleetTrip + time.Millisecond)[0])
					before := f.usage()
					f.callers.Go(func() {
						err := outsiders[kind.name].loop(f.ctx, rdb, func() {
							turns.Add(1)
							time.Sleep(f.work)
						})
						assert.ErrorIs(t, err, context.Canceled)
					})
					time.Sleep(time.Second)

					outside, inside := float64(turns.Load()), f.usageSince(before).grants
					equal := (outside + inside) / float64(clients+1)
					t.Logf("%.0f turns against %.0f: %.2f of an equal share", outside, inside, outside/equal)
					assert.GreaterOrEqual(t, outside, equal/4, "turns of the client without a ticket")
					assert.GreaterOrEqual(t, inside/float64(clients), equal/4, "turns of each other client")
					assert.GreaterOrEqual(t, outside+inside, 50.0, "turns in all: half of what the work allows")
				})
			}
		}
	}
}
