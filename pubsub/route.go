package pubsub

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// route is the goroutine of the unrouted link. It moves each of that link's channels to the link that serves it.
func (h *Hub) route() {
	ctx := h.tasks.Context()
	for h.unrouted.keepsRunning() {
		due, sleep, stale := h.nextToRoute(time.Now())
		if stale && h.cluster != nil {
			h.cluster.ReloadState(ctx) // asynchronous; the backoff gives it time
		}
		if len(due) == 0 {
			select {
			case <-h.unrouted.wake:
			case <-time.After(sleep):
			case <-ctx.Done():
			}
		} else if left, err := h.assignLinks(ctx, due); err != nil {
			h.log.Warn("holdfast: no shard for a channel, retrying", "cause", transport.Redact(err))
			h.mu.Lock()
			for _, t := range left {
				h.rerouteLocked(t)
			}
			h.mu.Unlock()
		}
	}
}

// rerouteLocked makes route look up the node of t again. Each channel has its own backoff, so that the channels of a
// failed node delay no others.
func (h *Hub) rerouteLocked(t *topic) {
	t.routeDelay = h.routeBackoff.After(t.routeDelay)
	t.routeAt = time.Now().Add(t.routeDelay)
	h.stale = true
	h.unrouted.addLocked(t)
}

// nextToRoute returns the unrouted channels whose backoff has ended, and the time until the next backoff ends. It also
// returns and clears h.stale.
func (h *Hub) nextToRoute(now time.Time) (due []*topic, sleep time.Duration, stale bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	sleep = maxReconnect
	for _, t := range h.unrouted.topics {
		if left := t.routeAt.Sub(now); left > 0 {
			sleep = min(sleep, left)
		} else {
			due = append(due, t)
		}
	}
	stale = h.stale
	h.stale = false
	return due, sleep, stale
}

// assignLinks moves unrouted channels to their links. After an error it returns the channels that are left. Only route
// removes channels from the unrouted link, so they stay there while it looks up their nodes without the mutex.
func (h *Hub) assignLinks(ctx context.Context, topics []*topic) (left []*topic, err error) {
	sharded, err := h.sharded(ctx)
	if err != nil {
		return topics, err
	}
	h.mu.Lock()
	if !sharded && h.plain == nil {
		h.usePlainLocked()
	}
	h.mu.Unlock()
	for i, t := range topics {
		addr := ""
		node := h.rdb // the only shard, if it isn't a cluster
		if sharded && h.cluster != nil {
			master, lookupErr := h.cluster.MasterForKey(ctx, t.channel)
			if errors.Is(lookupErr, redis.ErrClusterTopologyUnhealthy) { // it concerns only this channel's node
				left = append(left, t)
				err = lookupErr
				continue
			} else if lookupErr != nil {
				return append(left, topics[i:]...), lookupErr
			}
			addr = master.Options().Addr
			node = master
		}
		h.mu.Lock()
		l := h.plain
		if sharded {
			l = h.linkLocked(addr, shardedVerbs)
			l.node = node // go-redis replaces a node's client when the node rejoins
		}
		l.addLocked(t)
		h.mu.Unlock()
	}
	return left, err
}
