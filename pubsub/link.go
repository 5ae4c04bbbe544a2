package pubsub

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

const (
	minReconnect = 10 * time.Millisecond
	maxReconnect = 500 * time.Millisecond
)

// verbs are the command names of plain or sharded pub/sub, as they appear in the server's replies.
type verbs struct{ subscribe, unsubscribe string }

var (
	plainVerbs   = verbs{"subscribe", "unsubscribe"}
	shardedVerbs = verbs{"ssubscribe", "sunsubscribe"}
)

// send maps each verb to its go-redis method.
var send = map[string]func(*redis.PubSub, context.Context, ...string) error{
	"subscribe":    (*redis.PubSub).Subscribe,
	"unsubscribe":  (*redis.PubSub).Unsubscribe,
	"ssubscribe":   (*redis.PubSub).SSubscribe,
	"sunsubscribe": (*redis.PubSub).SUnsubscribe,
	"ping":         (*redis.PubSub).Ping,
}

// noReconnect is a canceled context. Every call on an established connection uses it, so that go-redis can't
// reconnect and resubscribe by itself. The link must do that, because a reconnect has to wake all waiters, and
// because a reconnect inside go-redis blocks both read and Close.
var noReconnect = task.CanceledContext

// link keeps a set of channels subscribed, reconnecting as needed. One goroutine (run) writes to the connection.
// A second one (read) receives, and blocks on nothing else.
type link struct {
	hub   *Hub
	name  string // see Hub.links
	verbs verbs
	run   func()        // the link's goroutine, started when it gets a channel
	wake  chan struct{} // wakes run; buffers one signal

	// The hub's mutex guards the rest.
	node    redis.UniversalClient // creates the connections
	conn    *connection           // nil between two sessions
	running bool
	topics  map[string]*topic
	// unsettled includes every topic that is unconfirmed or has no waiters; next removes the others. This avoids
	// scanning the confirmed topics in use, of which there may be many thousands.
	unsettled map[string]*topic
	lastDrop  time.Time // when a topic was last removed from the link

	// masterAddr returns the server that commands go to. It is nil without Sentinel. See checkMaster.
	masterAddr     func(context.Context) (string, error)
	server         string // the last result of masterAddr
	watchingMaster bool   // watchMaster is running
}

// linkLocked returns the link with the given name, creating it if necessary.
func (h *Hub) linkLocked(name string, v verbs) *link {
	l := h.links[name]
	if l == nil {
		l = &link{
			hub:       h,
			name:      name,
			verbs:     v,
			node:      h.rdb,
			wake:      make(chan struct{}, 1),
			topics:    map[string]*topic{},
			unsettled: map[string]*topic{},
		}
		l.run = l.reconnectLoop
		h.links[name] = l
	}
	return l
}

func (l *link) sharded() bool { return l.verbs == shardedVerbs }

// isOfShard reports whether the link belongs to one node of a cluster.
func (l *link) isOfShard() bool { return l.sharded() && l.hub.cluster != nil }

// addLocked makes this link subscribe to t, which may be new, belong to another link, or already belong to this one.
func (l *link) addLocked(t *topic) {
	if t.link != nil && t.link != l {
		t.link.dropLocked(t)
	}
	t.link = l
	t.confirmed = false
	l.topics[t.channel] = t
	l.markUnsettledLocked(t)
	if !l.running {
		l.running = l.hub.tasks.Go(l.run)
	}
}

// markUnsettledLocked makes run check t.
func (l *link) markUnsettledLocked(t *topic) {
	l.unsettled[t.channel] = t
	task.Wake(l.wake)
}

// retryLocked resubscribes to a topic that the server has dropped. A sharded topic is routed again, because its slot
// may have moved.
func (l *link) retryLocked(t *topic) {
	if l.sharded() {
		l.hub.rerouteLocked(t)
	} else {
		l.addLocked(t)
	}
}

// dropLocked removes t from this link.
func (l *link) dropLocked(t *topic) {
	delete(l.topics, t.channel)
	delete(l.unsettled, t.channel)
	l.lastDrop = time.Now()
}

// dropUnusedLocked removes the topics that have no waiters and aren't subscribed. It returns how many of them the server
// had rejected. No SUBSCRIBE may be in flight.
func (l *link) dropUnusedLocked() (rejected int) {
	for _, t := range l.unsettled {
		if len(t.subs) == 0 && !t.confirmed {
			if t.isRefused || t.alone {
				rejected++
			}
			t.setRefusedLocked(false)
			l.dropLocked(t)
		}
	}
	return rejected
}

// reconnectLoop keeps a connection as long as there are channels.
func (l *link) reconnectLoop() {
	backoff := minReconnect
	for l.keepsRunning() {
		err := l.session()
		if l.reset() {
			backoff = minReconnect
		}
		switch {
		case errors.Is(err, errIdle), errors.Is(err, errFull), l.hub.tasks.Context().Err() != nil:
			continue
		case errors.Is(err, errMoved):
			l.hub.log.Info("holdfast: pub/sub is reconnecting after a possible failover", "cause", transport.Redact(err))
		default:
			l.hub.log.Warn("holdfast: pub/sub connection lost, reconnecting", "cause", transport.Redact(err))
		}
		backoff = l.hub.backOff(backoff)
	}
}

// backOff sleeps for up to backoff, or until the hub stops. It returns the next backoff.
func (h *Hub) backOff(backoff time.Duration) time.Duration {
	task.Sleep(task.Jitter(backoff), h.tasks.Context().Done())
	return task.Backoff{First: minReconnect, Max: maxReconnect}.After(backoff)
}

// keepsRunning reports whether the link has a channel and the hub hasn't stopped. Otherwise the link's goroutine must
// return. The next channel starts another.
func (l *link) keepsRunning() bool {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.dropUnusedLocked()
	l.running = len(l.topics) > 0 && l.hub.tasks.Context().Err() == nil
	return l.running
}

// session runs one connection, and returns the reason why it ended.
func (l *link) session() error {
	ctx := l.hub.tasks.Context()
	ps := l.begin().Subscribe(ctx) // without a channel go-redis neither connects nor subscribes
	dead := make(chan error, 1)
	sending, lastDialed := transport.WatchDials(ctx) // until the connection is established
	reading := false
	defer func() {
		_ = ps.Close() // stops read; an error changes nothing
		for reading {
			_, reading = <-dead // wait for read to exit
		}
	}()
	for {
		verb, commands, sleep, err := l.next(time.Now())
		if err != nil {
			return err
		}
		for _, channels := range commands {
			if len(dead) > 0 { // go-redis would reconnect and resubscribe by itself
				return <-dead
			}
			if err := send[verb](ps, sending, channels...); err != nil {
				return err
			}
			if reading {
				continue
			}
			l.connected(lastDialed()) // the first command opens the connection
			sending = noReconnect
			reading = l.hub.tasks.Go(func() {
				defer close(dead)
				dead <- l.read(ps)
			})
			if !reading {
				return ctx.Err()
			}
		}
		select {
		case <-l.wake:
		case <-time.After(sleep):
		case err := <-dead:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// begin records the start of a new connection, and returns the client that creates it.
func (l *link) begin() redis.UniversalClient {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.conn = &connection{begun: time.Now(), pending: make(map[string]bool)}
	l.conn.markAlive(l.conn.begun)
	mayFailOver := l.masterAddr != nil || l.isOfShard()
	if mayFailOver && !l.watchingMaster {
		l.watchingMaster = l.hub.tasks.Go(l.watchMaster)
	}
	return l.node
}

// connected restarts the timeouts of a new connection, because dialing may have taken longer than a reply may.
func (l *link) connected(socket transport.Socket) {
	if socket != nil {
		socket.StopAckTimer() // it would end the connection sooner than a ping does, and cost a handshake
	}
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.conn.socket = socket
	l.conn.markAlive(time.Now())
	l.conn.pendingFrom = l.conn.lastRead
}

// reset discards the state of the ended connection, and reports whether it ever confirmed a subscription.
func (l *link) reset() bool {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	for _, t := range l.topics {
		l.retryLocked(t)
	}
	healthy := l.conn.healthy
	l.conn = nil
	return healthy
}
