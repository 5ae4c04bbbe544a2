package pubsub

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	minReconnect = 10 * time.Millisecond
	maxReconnect = 500 * time.Millisecond
)

// verbs are the commands of one way of publishing, as the server calls them in its answers.
type verbs struct{ subscribe, unsubscribe string }

var (
	plainVerbs   = verbs{"subscribe", "unsubscribe"}
	shardedVerbs = verbs{"ssubscribe", "sunsubscribe"}
)

// send has the method of go-redis for each verb.
var send = map[string]func(*redis.PubSub, context.Context, ...string) error{
	"subscribe":    (*redis.PubSub).Subscribe,
	"unsubscribe":  (*redis.PubSub).Unsubscribe,
	"ssubscribe":   (*redis.PubSub).SSubscribe,
	"sunsubscribe": (*redis.PubSub).SUnsubscribe,
	"ping":         (*redis.PubSub).Ping,
}

// over is a context that has ended. On a connection that stands, all calls are given
// it, so that go-redis doesn't connect and subscribe again by itself: a new connection is
// ours to make, since it has to wake everybody, and while go-redis makes one neither read
// nor Close gets any further.
var over = task.CanceledContext

// link keeps its channels subscribed, on one connection after the other. One goroutine,
// run, writes to the connection; a second one, read, receives, and blocks on nothing else.
type link struct {
	hub   *Hub
	verbs verbs
	run   func()        // the link's goroutine, started with its first channel
	kick  chan struct{} // one slot: there may be something to do for run

	// The hub's mutex guards the rest.
	node    redis.UniversalClient // makes the connections
	conn    *connection           // nil between two sessions
	running bool
	topics  map[string]*topic
	// unsettled has every topic that is unconfirmed or without a waiter; next takes the others
	// out. So what is confirmed and in use, which may be many thousands, is not looked at.
	unsettled map[string]*topic
	lastDrop  time.Time // when a topic was last taken from the link

	// masterAddr returns the server that commands go to; nil if that can't change
	// without a connection that breaks. See follow.
	masterAddr func(context.Context) (string, error)
	server     string // what serving returned last
	following  bool   // follow is running
}

// linkLocked returns the link of that name, and makes it if there is none.
func (h *Hub) linkLocked(name string, v verbs) *link {
	l := h.links[name]
	if l == nil {
		l = &link{hub: h, verbs: v, node: h.rdb, kick: make(chan struct{}, 1), topics: map[string]*topic{}, unsettled: map[string]*topic{}}
		l.run = l.reconnectLoop
		h.links[name] = l
	}
	return l
}

func (l *link) sharded() bool { return l.verbs == shardedVerbs }

// takeLocked has this link subscribe to a topic: a new one, one of another link, or its own again.
func (l *link) takeLocked(t *topic) {
	if t.link != nil && t.link != l {
		t.link.dropLocked(t)
	}
	t.link, t.confirmed = l, false
	l.topics[t.channel] = t
	l.noteLocked(t)
	if !l.running {
		l.running = l.hub.tasks.Go(l.run)
	}
}

// noteLocked has run look at a topic.
func (l *link) noteLocked(t *topic) {
	l.unsettled[t.channel] = t
	task.Wake(l.kick)
}

// retryLocked has a topic asked for again that the server has lost. Its shard may be
// elsewhere by now, so a sharded one is routed anew.
func (l *link) retryLocked(t *topic) {
	to := l
	if l.sharded() {
		to, l.hub.stale = l.hub.nowhere, true
	}
	to.takeLocked(t)
}

// dropLocked takes a topic from this link.
func (l *link) dropLocked(t *topic) {
	delete(l.topics, t.channel)
	delete(l.unsettled, t.channel)
	l.lastDrop = time.Now()
}

// dropUnusedLocked forgets the channels that nobody waits on and that no
// connection carries. No SUBSCRIBE may be in flight.
func (l *link) dropUnusedLocked() {
	for _, t := range l.unsettled {
		if len(t.subs) == 0 && !t.confirmed {
			l.dropLocked(t)
		}
	}
}

// reconnectLoop keeps a connection as long as there are channels.
func (l *link) reconnectLoop() {
	pause := minReconnect
	for l.awaitTopics() {
		err := l.session()
		if l.reset() {
			pause = minReconnect
		}
		switch {
		case errors.Is(err, errIdle), l.hub.tasks.Context().Err() != nil:
			continue
		case errors.Is(err, errMoved):
			l.hub.log.Info("holdfast: pub/sub is reconnecting after a possible failover", "cause", err)
		default:
			l.hub.log.Warn("holdfast: pub/sub connection lost, reconnecting", "cause", err)
		}
		pause = l.hub.backOff(pause)
	}
}

// backOff sleeps for up to pause, or until the hub ends. It returns the next pause.
func (h *Hub) backOff(pause time.Duration) time.Duration {
	task.Sleep(pause/2+rand.N(pause/2), h.tasks.Context().Done())
	return min(2*pause, maxReconnect)
}

// awaitTopics returns when there is a channel to subscribe to; false when the hub has ended.
func (l *link) awaitTopics() bool {
	for ctx := l.hub.tasks.Context(); ctx.Err() == nil; {
		l.hub.mu.Lock()
		l.dropUnusedLocked()
		n := len(l.topics)
		l.hub.mu.Unlock()
		if n > 0 {
			return true
		}
		select {
		case <-l.kick:
		case <-ctx.Done():
		}
	}
	return false
}

// session is the life of one connection. It returns why that has ended.
func (l *link) session() error {
	ctx := l.hub.tasks.Context()
	ps := l.begin().Subscribe(ctx) // without a channel go-redis neither connects nor subscribes
	dead := make(chan error, 1)
	sending, reading := ctx, false // until the connection stands
	defer func() {
		_ = ps.Close() // ends read; nothing to do about an error
		for reading {
			_, reading = <-dead // until read has ended
		}
	}()
	for {
		verb, commands, sleep, err := l.next(time.Now())
		if err != nil {
			return err
		}
		for _, channels := range commands {
			if len(dead) > 0 { // go-redis would connect and subscribe again by itself
				return <-dead
			}
			if err := send[verb](ps, sending, channels...); err != nil {
				return err
			}
			if reading {
				continue
			}
			l.connected() // by the first command
			sending = over
			reading = l.hub.tasks.Go(func() {
				defer close(dead)
				dead <- l.read(ps)
			})
			if !reading {
				return ctx.Err()
			}
		}
		select {
		case <-l.kick:
		case <-time.After(sleep):
		case err := <-dead:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// begin notes that a connection is made from now on, and returns the client that makes it.
func (l *link) begin() redis.UniversalClient {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.conn = &connection{begun: time.Now(), pending: make(map[string]bool)}
	l.conn.heard(l.conn.begun)
	if l.masterAddr != nil && !l.following {
		l.following = l.hub.tasks.Go(l.watchMaster)
	}
	return l.node
}

// connected starts the clocks of a new connection: making it may have taken
// longer than an answer may.
func (l *link) connected() {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.conn.heard(time.Now())
	l.conn.pendingFrom = l.conn.lastRead
}

// reset forgets the connection that has ended, and reports whether it was sound.
func (l *link) reset() bool {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	for _, t := range l.topics {
		l.retryLocked(t)
	}
	sound := l.conn.sound
	l.conn = nil
	return sound
}
