package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// name is the form of the names that clients use (worker.NameOf).
const name = prefix + `[a-z]+-\d+-\d+`

// persistentKeys matches the keys that may remain without clients: permit counts, latch counts, rates and their windows,
// fencing tokens, and the recent terms of shards. All other keys are deleted by their client or expire.
var persistentKeys = regexp.MustCompile(`^(?:` +
	prefix + `(?:semaphore|expirable|latch|limiter)-\d+-\d+|` +
	`\{` + prefix + `limiter-\d+-\d+\}:(?:value|permits)|` +
	name + `:shard:\d+:holdfast:\{.*\}:leader|` +
	`redisson_lock_token:\{` + prefix + `(?:fenced-\d+-\d+|group-\d+-\d+:shard:\d+)\})$`)

// permits matches the key of held expirable permits. Expired ones remain until the next command, and count as
// released.
var permits = regexp.MustCompile(`^\{` + prefix + `expirable-\d+-\d+\}:timeout$`)

// recordKeys matches the command records and reports of clients, and the markers of opened latches.
// They outlive their client by at most
// maxRecordTTL. The run checks their TTL instead of waiting.
var recordKeys = regexp.MustCompile(`^` + name + `:holdfast:\{` + name + `\}:(?:last:|opened$)|^holdfast:waits$`)

const maxRecordTTL = 11 * time.Minute

// clientQueues matches the two keys of a queue of clients. They outlive their last client by at most maxQueueTTL.
var clientQueues = regexp.MustCompile(`^` + name + `(?::shard:\d+)?:holdfast:\{` + name + `(?::shard:\d+)?\}:queue(?::tickets)?$`)

const maxQueueTTL = 3 * poll

// queues matches the keys that store tickets. Tickets of a killed process, and tickets that a server restored, remain
// until the next command or until they expire.
var queues = regexp.MustCompile(`^(?:redisson_lock_(?:queue|timeout|alive):\{(` + name + `)\}|\{(` + name + `)\}:holdfast:(?:alive|writers|readers))$`)

// queueOf returns the name of the lock whose queue a key is, or "".
func queueOf(key string) string {
	if m := queues.FindStringSubmatch(key); m != nil {
		return m[1] + m[2]
	}
	return ""
}

// excuse lists the legitimate causes of leftover tickets.
type excuse struct {
	killed []int                  // processes
	lost   func(name string) bool // whether its data was lost, which may restore removed tickets
}

// allowsTicket reports whether a ticket may remain in the queue of a name. Its ID is <client ID>:<process>-<worker>-<number>.
func (x excuse) allowsTicket(queue, place string) bool {
	if x.lost(queue) || place == "" && len(x.killed) > 0 { // the end of the readers' turn
		return true
	}
	_, owner, _ := strings.Cut(place, ":")
	first, _, _ := strings.Cut(owner, "-")
	process, err := strconv.Atoi(first)
	return err == nil && slices.Contains(x.killed, process)
}

// leftovers returns what remains on the servers after all clients have exited. The holds of killed clients get one
// lease to expire.
func leftovers(ctx context.Context, top *topology.Topology, x excuse) (left []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*lease+faultTimeout/2)
	defer cancel()
	err = retry(ctx, func() error {
		var all []string
		for _, n := range top.Nodes() {
			found, err := leftAt(ctx, n, x)
			if err != nil {
				return fmt.Errorf("scan %s: %w", n.Name(), err) // keep the findings of the previous scan
			}
			all = append(all, found...)
		}
		if left = all; len(left) > 0 {
			return errors.New("something is left")
		}
		return nil
	})
	if len(left) > 0 {
		return left, nil
	}
	return nil, err
}

// leftAt scans one server.
func leftAt(ctx context.Context, n *topology.Node, x excuse) (left []string, err error) {
	say := func(format string, args ...any) {
		left = append(left, "left at "+n.Name()+": "+fmt.Sprintf(format, args...))
	}
	rdb := n.Admin()
	conns, err := rdb.ClientList(ctx).Result()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(conns) {
		if strings.Contains(line, " user="+appUser+" ") {
			say("connection %s", strings.TrimSpace(line))
		}
	}
	channels, err := rdb.PubSubChannels(ctx, "*").Result()
	if err != nil {
		return nil, err
	}
	if shards, err := rdb.PubSubShardChannels(ctx, "*").Result(); err == nil { // Redis 6.2 has none
		channels = append(channels, shards...)
	}
	for _, c := range channels {
		if !strings.HasPrefix(c, "__sentinel__") {
			say("subscription to %s", c)
		}
	}
	found, err := keysLeft(ctx, rdb, x)
	for _, k := range found {
		say("%s", k)
	}
	return left, err
}

// keysLeft describes the keys of a server that should be gone, and those that will never expire. A replica waits for
// its master to remove expired keys.
func keysLeft(ctx context.Context, rdb *redis.Client, x excuse) (left []string, err error) {
	keys := rdb.Scan(ctx, 0, "*", 1000).Iterator()
	var names []string
	for key := range keys.Vals(ctx) {
		if !persistentKeys.MatchString(key) {
			names = append(names, key)
		}
	}
	if err := keys.Err(); err != nil {
		return nil, err
	}
	slices.Sort(names)
	ttls, err := timesToLive(ctx, rdb, names)
	if err != nil {
		return nil, err
	}
	for i, key := range names {
		ttl, err := ttls[i].Result()
		var members []string
		if err == nil {
			members, err = membersLeft(ctx, rdb, key, ttl, x)
		}
		switch {
		case err != nil:
			if !strings.HasPrefix(err.Error(), "MOVED ") { // a cluster replica; its master is scanned too
				return nil, err
			}
		case ttl == -2: // it has gone
		case ttl > 0 && ttl <= maxRecordTTL && recordKeys.MatchString(key):
		case ttl > 0 && ttl <= maxQueueTTL && clientQueues.MatchString(key):
		case permits.MatchString(key) && len(members) == 0:
		case ttl > 0 && queueOf(key) != "" && len(members) == 0:
		default:
			left = append(left, fmt.Sprintf("key %s, time to live %v %q", key, ttl, members))
		}
	}
	return left, nil
}

// timesToLive pipelines its queries, because there are thousands of records. Each reply may be an error.
func timesToLive(ctx context.Context, rdb *redis.Client, keys []string) (ttls []*redis.DurationCmd, err error) {
	for some := range slices.Chunk(keys, 500) {
		_, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
			for _, key := range some {
				ttls = append(ttls, p.PTTL(ctx, key))
			}
			return nil
		})
		var said redis.Error
		if err != nil && !errors.As(err, &said) {
			return nil, err
		}
	}
	return ttls, nil
}

// membersLeft returns the unexcused members of a key: tickets, and permits that have not expired.
func membersLeft(ctx context.Context, rdb *redis.Client, key string, ttl time.Duration, x excuse) (members []string, err error) {
	queue := queueOf(key)
	switch {
	case permits.MatchString(key):
		var now time.Time
		if now, err = rdb.Time(ctx).Result(); err != nil {
			return nil, err
		}
		return rdb.ZRangeArgs(ctx, redis.ZRangeArgs{Key: key, ByScore: true, Start: now.UnixMilli(), Stop: "+inf"}).Result()
	case queue == "" || ttl == -2:
		return nil, nil
	case strings.HasPrefix(key, "redisson_lock_queue:"):
		members, err = rdb.LRange(ctx, key, 0, -1).Result()
	default:
		members, err = rdb.ZRange(ctx, key, 0, -1).Result()
	}
	return slices.DeleteFunc(members, func(m string) bool { return x.allowsTicket(queue, m) }), err
}
