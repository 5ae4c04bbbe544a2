package pubsub

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Tasks owns the goroutines of a hub, so that its user can wait for their end.
type Tasks interface {
	// Go runs f on a new goroutine and reports whether it did. It may refuse once Context has ended.
	Go(f func()) bool
	// Context ends when the goroutines are to end.
	Context() context.Context
}

// Hub hands out subscriptions. Make it with New.
type Hub struct {
	rdb     redis.UniversalClient
	cluster *redis.ClusterClient // rdb, if it is one
	sharded func(context.Context) (bool, error)
	tasks   Tasks
	log     *slog.Logger

	// mu guards all links, connections and topics, so that a channel can move from link
	// to link. It is a leaf: no call to Redis, to the log or to a waiter under it.
	mu sync.Mutex
	// links are all links: the two below by their names, those of shards by the address of their node.
	links map[string]*link
	// plain is the one link without shards; nil until that is decided.
	plain *link
	// nowhere has the channels whose link isn't known yet. It never connects.
	nowhere *link
	// stale: a node didn't serve a channel that it should.
	stale bool
}

// New makes a hub on rdb. It connects at the first subscription. sharded tells
// whether channels are subscribed to by SSUBSCRIBE, on the node of their slot; it
// is asked until it answers, and not at all if it is nil: SUBSCRIBE then. The
// hub's goroutines belong to tasks, and end with it. A nil log is silent.
func New(rdb redis.UniversalClient, sharded func(context.Context) (bool, error), tasks Tasks, log *slog.Logger) *Hub {
	h := &Hub{rdb: rdb, sharded: sharded, tasks: tasks, log: cmp.Or(log, slog.New(slog.DiscardHandler)), links: make(map[string]*link)}
	h.cluster, _ = rdb.(*redis.ClusterClient)
	h.nowhere = h.linkLocked("nowhere", verbs{})
	h.nowhere.run = h.route
	if sharded == nil {
		h.usePlainLocked()
	}
	return h
}

// usePlainLocked puts all new channels on one link without shards.
func (h *Hub) usePlainLocked() {
	h.plain = h.linkLocked("plain", plainVerbs)
	if h.failover() {
		h.plain.masterAddr = h.masterAddr
	}
}

// Subscribe registers a waiter on channel. It returns at once; Ready tells when
// the server has confirmed. The caller closes the subscription.
func (h *Hub) Subscribe(channel string) *Subscription {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := &Subscription{hub: h, topic: h.topicLocked(channel), wake: make(chan struct{}, 1)}
	s.topic.subs[s] = true
	return s
}

// Channels returns the number of channels that are subscribed or about to be. A channel
// stays subscribed for a short time after its last subscription is closed.
//
// Deprecated: Count your own subscriptions, or ask the server with PUBSUB CHANNELS.
func (h *Hub) Channels() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, l := range h.links {
		n += len(l.topics)
	}
	return n
}

// topicLocked returns the channel's topic, and makes it if there is none.
func (h *Hub) topicLocked(channel string) *topic {
	for _, l := range h.links {
		if t := l.topics[channel]; t != nil {
			return t
		}
	}
	t := &topic{channel: channel, ready: make(chan struct{}), subs: make(map[*Subscription]bool)}
	cmp.Or(h.plain, h.nowhere).takeLocked(t)
	return t
}

// topic is one channel with its waiters. One link has it at a time.
type topic struct {
	channel string
	link    *link
	ready   chan struct{} // closed at the first confirmation
	subs    map[*Subscription]bool
	// confirmed: the present connection of its link carries it.
	confirmed bool
	// alone: its SUBSCRIBE must not carry others, since one that carried
	// several was refused.
	alone bool
	// refusedUntil: not asked for before then.
	refusedUntil time.Time
	// idleSince is when the last waiter left.
	idleSince time.Time
}

func (t *topic) wakeAll() {
	for s := range t.subs {
		task.Wake(s.wake)
	}
}

// Subscription is one waiter's place on a channel.
type Subscription struct {
	hub   *Hub
	topic *topic
	wake  chan struct{} // one slot
}

// Ready is closed once the server has confirmed the channel.
func (s *Subscription) Ready() <-chan struct{} { return s.topic.ready }

// Wake yields a token when something was published since the last one, or when
// it may have been missed.
func (s *Subscription) Wake() <-chan struct{} { return s.wake }

// Close takes the waiter off the channel. It doesn't wait for the server.
func (s *Subscription) Close() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	t := s.topic
	isLast := t.subs[s] && len(t.subs) == 1
	delete(t.subs, s)
	if isLast {
		t.idleSince = time.Now()
		t.link.noteLocked(t)
	}
}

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
			h.log.Warn("holdfast: no shard for a channel, retrying", "cause", err)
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
