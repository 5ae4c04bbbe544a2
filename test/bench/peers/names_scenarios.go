package main

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlimiter"
)

const (
	// slowScript gives a server a capacity of 1,000 locks and unlocks a second.
	slowScript = 500 * time.Microsecond
	// peerPool is the size of the other libraries' go-redis pools, summed over all clients.
	peerPool = 200
)

// scenario is a deployment and its load, in which each request uses a new name.
type scenario struct {
	id, title  string
	entrants   []entrant
	topology   topology
	delay      time.Duration
	scriptTime time.Duration // zero means the server's full speed
	rate       float64       // offered per second
	clients    int
	isShared   bool // another application keeps the server busy; see blockRedis
}

var scenarios = []scenario{
	{id: "usual", title: "2 ms away", entrants: allLocks, delay: linkDelay, rate: 500, clients: 1},
	{id: "2ms", title: "2 ms away", entrants: allLocks, delay: linkDelay, rate: 4000, clients: 1},
	{id: "kinds", title: "2 ms away", entrants: otherPrimitives, delay: linkDelay, rate: 2000, clients: 1},
	{id: "replica-4000", title: "with a replica", entrants: allLocks[:1], topology: withReplica, delay: linkDelay, rate: 4000, clients: 1},
	{id: "replica-8000", title: "with a replica", entrants: allLocks[:1], topology: withReplica, delay: linkDelay, rate: 8000, clients: 1},
	{id: "replica-5ms", title: "with a replica, 5 ms away", entrants: allLocks[:1], topology: withReplica, delay: 5 * time.Millisecond, rate: 2500, clients: 1},
	{id: "cluster", title: "cluster of three", entrants: allLocks, topology: threeShards, delay: linkDelay, rate: 4000, clients: 1},
	{id: "shared", title: "slowed by another application", entrants: allLocks, delay: linkDelay, isShared: true, rate: 150, clients: 1},
	{id: "overload-1", title: "capacity 1,000, one client", entrants: allLocks, delay: linkDelay, scriptTime: slowScript, rate: 2000, clients: 1},
	{id: "overload-20", title: "capacity 1,000, 20 clients", entrants: allLocks, delay: linkDelay, scriptTime: slowScript, rate: 2000, clients: 20},
	{id: "overload-50", title: "capacity 1,000, 50 clients", entrants: allLocks[:1], delay: linkDelay, scriptTime: slowScript, rate: 2000, clients: 50},
}

// plan returns the load of a run. A zero window means the default.
func (s scenario) plan(window time.Duration) load.Plan {
	p := load.Plan{Seed: 1, Rate: s.rate, Warmup: 500 * time.Millisecond, Window: cmp.Or(window, 1500*time.Millisecond)}
	if s.scriptTime > 0 || s.isShared { // an overload needs time to build its queues
		p.Warmup = 2 * time.Second
	}
	if s.scriptTime > 0 && s.clients > 1 { // after seconds, the clients of a fleet take each other's queue for distance
		p.Window *= 10
	}
	if s.isShared { // the window must span many slow commands
		p.Timeout, p.Window = time.Second, 10*p.Window
	}
	return p
}

// entrant is one primitive of one library. If there is nothing to release, its lockFunc returns no unlock function.
type entrant struct {
	name string
	open func(s scenario, addr string) (lockFunc, io.Closer, error)
}

var allLocks = []entrant{
	holdfastEntrant("holdfast", holdfastLock),
	goRedisEntrant("redsync", func(rdb redis.UniversalClient) lockFunc { return redsyncLock(rdb) }),
	goRedisEntrant("redislock", func(rdb redis.UniversalClient) lockFunc { return redislockLock(rdb, 100*time.Millisecond) }),
	{"rueidislock", func(_ scenario, addr string) (lockFunc, io.Closer, error) { return openRueidislock(addr) }}, // detects a cluster
}

var otherPrimitives = []entrant{
	holdfastEntrant("holdfast permit", func(c *holdfast.Client) lockFunc {
		return func(ctx context.Context, name string) (func(context.Context) error, error) {
			permit, err := c.ExpirableSemaphore(name).WithLimit(10).Acquire(ctx)
			if err != nil {
				return nil, err
			}
			return permit.Release, nil
		}
	}),
	holdfastEntrant("holdfast limiter", func(c *holdfast.Client) lockFunc {
		return func(ctx context.Context, name string) (func(context.Context) error, error) {
			return nil, c.RateLimiter(name, rlimiter.Default(rlimiter.Overall, perHour, time.Hour)).Acquire(ctx, 1)
		}
	}),
	holdfastEntrant("holdfast quota", quotaAllow),
}

func holdfastEntrant(name string, use func(*holdfast.Client) lockFunc) entrant {
	return entrant{name, func(s scenario, addr string) (lockFunc, io.Closer, error) {
		scheme := "redis://"
		if s.topology == threeShards {
			scheme = "redis+cluster://"
		}
		var options []holdfast.Option
		if s.scriptTime > 0 && s.clients > 1 { // each client is below the default rate, but together they overload the slowed server
			options = append(options, holdfast.WithLoadSheddingAbove(0))
		}
		client, err := holdfast.Open(scheme+addr, options...)
		return use(client), client, err
	}}
}

func goRedisEntrant(name string, use func(redis.UniversalClient) lockFunc) entrant {
	return entrant{name, func(s scenario, addr string) (lockFunc, io.Closer, error) {
		rdb := redis.NewUniversalClient(&redis.UniversalOptions{
			Addrs: []string{addr}, IsClusterMode: s.topology == threeShards, PoolSize: peerPool / s.clients,
		})
		return use(rdb), rdb, nil
	}}
}
