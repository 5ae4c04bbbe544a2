package pubsub

import (
	"context"
	"maps"
	"slices"
	"time"
)

// route is the life of the link to nowhere: it finds the link of each channel
// that has none, and moves the channel there.
func (h *Hub) route() {
	ctx := h.tasks.Context()
	pause := minReconnect
	var trouble time.Time // the last
	for h.nowhere.awaitTopics() {
		if time.Since(trouble) > 2*maxReconnect { // else a channel came back at once: nobody serves it
			pause = minReconnect
		}
		h.mu.Lock()
		stale := h.stale
		h.stale = false
		h.mu.Unlock()
		if !stale {
			err := h.settle(ctx)
			if err == nil {
				continue
			}
			h.log.Warn("holdfast: no shard for a channel, looking again", "cause", err)
		}
		if h.cluster != nil {
			h.cluster.ReloadState(ctx) // in the background: the pause gives it the time
		}
		pause = h.backOff(pause)
		trouble = time.Now()
	}
}

// settle moves the channels that are nowhere to their links. Only route takes
// channels from nowhere, so they stay there while it asks for their nodes.
func (h *Hub) settle(ctx context.Context) error {
	sharded, err := h.sharded(ctx)
	if err != nil {
		return err
	}
	h.mu.Lock()
	homeless := slices.Collect(maps.Values(h.nowhere.topics))
	if !sharded && h.plain == nil {
		h.usePlainLocked()
	}
	h.mu.Unlock()
	for _, t := range homeless {
		addr, node := "", h.rdb // the only shard, if it isn't a cluster
		if sharded && h.cluster != nil {
			master, err := h.cluster.MasterForKey(ctx, t.channel)
			if err != nil {
				return err
			}
			addr, node = master.Options().Addr, master
		}
		h.mu.Lock()
		l := h.plain
		if sharded {
			l = h.linkLocked(addr, shardedVerbs)
			l.node = node // go-redis makes a node's client anew when the node has been away
		}
		l.takeLocked(t)
		h.mu.Unlock()
	}
	return nil
}
