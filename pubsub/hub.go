package pubsub

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// Tasks runs the goroutines of a hub, so that its user can wait for them to exit.
type Tasks interface {
	// Go runs f on a new goroutine and reports whether it did. It may decline once Context is canceled.
	Go(f func()) bool
	// Context is canceled when the goroutines must exit.
	Context() context.Context
}

// Hub multiplexes subscriptions over shared connections. Create one with [New].
type Hub struct {
	rdb      redis.UniversalClient
	cluster  *redis.ClusterClient // the cluster client that rdb is or wraps, otherwise nil
	sharded  func(context.Context) (bool, error)
	tasks    Tasks
	log      *slog.Logger
	repeats  repeat.Limit
	refusals sched.RefusalSink // nil unless it is the hub of a holdfast.Client

	// routeBackoff delays a channel that has failed before it is routed again. Its jitter is drawn once, so that the
	// channels of one node stay together while clients drift apart.
	routeBackoff task.Backoff

	// mu guards all links, connections and topics, so that a channel can move between links. Only the mutex of
	// refusals is taken under it, and Redis, the logger and waiters are never called under it.
	mu          sync.Mutex
	idleTimeout time.Duration
	// links has the two links below by name, and the links of shards by node address.
	links map[string]*link
	// plain is the only connected link if pub/sub isn't sharded. It is nil until that is known.
	plain *link
	// unrouted has the channels whose link isn't known yet. It never connects.
	unrouted *link
	// stale is set when a node didn't serve a channel that the slot map assigns to it.
	stale bool
}

// New returns a hub that uses rdb. It connects at the first subscription.
//
// sharded reports whether to use SSUBSCRIBE on the node of each channel's slot. If sharded returns an error, the
// hub calls it again. If sharded is nil, the hub uses SUBSCRIBE.
//
// The hub runs its goroutines with tasks, and stops when the context of tasks is canceled. A nil log disables logging.
func New(rdb redis.UniversalClient, sharded func(context.Context) (bool, error), tasks Tasks, log *slog.Logger) *Hub {
	h := &Hub{
		rdb:     rdb,
		sharded: sharded,
		tasks:   tasks,
		log:     cmp.Or(log, slog.New(slog.DiscardHandler)),
		links:   make(map[string]*link),

		routeBackoff: task.Backoff{First: task.Jitter(minReconnect), Max: task.Jitter(maxReconnect)},
		idleTimeout:  idleAfter,
	}
	h.refusals, _ = tasks.(sched.RefusalSink)
	h.cluster, _ = transport.Unwrap(rdb).(*redis.ClusterClient)
	h.unrouted = h.linkLocked("unrouted", verbs{})
	h.unrouted.run = h.route
	if sharded == nil {
		h.usePlainLocked()
	}
	return h
}

// SetIdleTimeout sets how long a connection without channels is kept. The default is 30 s. Call it before Subscribe.
func (h *Hub) SetIdleTimeout(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.idleTimeout = d
}

// usePlainLocked makes all new channels use one unsharded link.
func (h *Hub) usePlainLocked() {
	h.plain = h.linkLocked("plain", plainVerbs)
	if transport.IsFailover(h.rdb) {
		h.plain.masterAddr = h.masterAddr
	}
}

// Subscribe registers a waiter on channel. It doesn't block: use [Subscription.Ready] to wait for the server's
// confirmation. The caller must close the subscription.
func (h *Hub) Subscribe(channel string) *Subscription {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := &Subscription{hub: h, topic: h.topicLocked(channel), wake: make(chan struct{}, 1)}
	s.topic.subs[s] = true
	return s
}

// topicLocked returns the topic of channel, creating it if necessary.
func (h *Hub) topicLocked(channel string) *topic {
	for _, l := range h.links {
		if t := l.topics[channel]; t != nil {
			return t
		}
	}
	t := &topic{channel: strings.Clone(channel), ready: make(chan struct{}), subs: make(map[*Subscription]bool)}
	cmp.Or(h.plain, h.unrouted).addLocked(t)
	return t
}

// topic is a channel with its waiters. It belongs to one link at a time.
type topic struct {
	channel string
	link    *link
	ready   chan struct{} // closed at the first confirmation
	subs    map[*Subscription]bool
	// confirmed is set while the link's current connection is subscribed to the channel.
	confirmed bool
	// alone is set after a SUBSCRIBE with several channels was rejected. This channel then gets its own command.
	alone bool
	// isRefused is set from a rejection that won't pass by itself, or a proxy's report of an outage, until the next confirmation.
	isRefused bool
	// retryAt is the earliest time for another SUBSCRIBE after a rejection.
	retryAt time.Time
	// routeAt is the earliest time to look up the channel's node again, and routeDelay is the backoff that led to it.
	routeAt    time.Time
	routeDelay time.Duration
	// idleSince is when the last subscription was closed.
	idleSince time.Time
}

func (t *topic) setRefusedLocked(isRefused bool) {
	if t.isRefused != isRefused {
		t.isRefused = isRefused
		if sink := t.link.hub.refusals; sink != nil {
			sink.SetRefused(t.channel, isRefused)
		}
	}
}

func (t *topic) wakeAll() {
	for s := range t.subs {
		task.Wake(s.wake)
	}
}

// Subscription is one waiter's registration on a channel.
type Subscription struct {
	hub   *Hub
	topic *topic
	wake  chan struct{} // buffers one wake-up
}

// Ready returns a channel that is closed once the server has confirmed the subscription.
func (s *Subscription) Ready() <-chan struct{} { return s.topic.ready }

// Wake returns a channel that receives a value when a message was published or may have been missed. Wake-ups
// that the waiter hasn't received yet are coalesced into one.
func (s *Subscription) Wake() <-chan struct{} { return s.wake }

// Close removes the waiter from the channel. It doesn't wait for the server.
func (s *Subscription) Close() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	t := s.topic
	isLast := t.subs[s] && len(t.subs) == 1
	delete(t.subs, s)
	if isLast {
		t.idleSince = time.Now()
		t.link.markUnsettledLocked(t)
	}
}
