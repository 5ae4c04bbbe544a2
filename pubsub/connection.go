package pubsub

import (
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

const (
	// linger is how long a channel stays subscribed after its last waiter.
	linger = sched.Linger
	// pingAfter is the idle time after which a connection is pinged. After twice that time it counts as dead.
	pingAfter = 3 * time.Second
	// probeTimeout is how long a connection has to reply to a probe.
	probeTimeout = 500 * time.Millisecond
	// minConnectionAge is how old a connection must be before a suspected failover replaces it. This limits the
	// rate of reconnects when commands keep failing.
	minConnectionAge = time.Second
	// idleAfter is how long a connection without channels is kept by default.
	idleAfter = 30 * time.Second
	// rejectedBackoff is the delay before a rejected SUBSCRIBE is retried.
	rejectedBackoff = 5 * time.Second
	// maxAbandoned is after how many abandoned channels a connection is replaced. go-redis remembers a rejected channel until
	// it sends UNSUBSCRIBE, which the server may reject too.
	maxAbandoned = 10_000
)

// The reasons for which a link ends its connection.
var (
	errDead  = errors.New("pub/sub connection is unresponsive")
	errIdle  = errors.New("no channels")
	errMoved = errors.New("the server may no longer be the master")
	errFull  = errors.New("too many abandoned channels")
)

// connection is the state of a link's current connection.
type connection struct {
	socket transport.Socket // nil without the stall timeout

	begun      time.Time
	lastRead   time.Time
	deadAt     time.Time // unless something is read before
	pingedAt   time.Time // zero if there was no ping since lastRead
	stallEnd   time.Time // until when an acknowledged ping may outlast deadAt; otherwise zero
	needsProbe bool      // since lastRead
	moved      bool      // a failover is suspected, so the link must reconnect
	healthy    bool      // it has confirmed a subscription

	abandoned     int       // the channels that were rejected, and then lost their last waiter
	sharedRetryAt time.Time // see retryTime

	// The commands in flight all have the same verb.
	verb        string
	sent        [][]string      // their channels, in the order of sending
	pending     map[string]bool // the channels that have no reply yet
	pendingFrom time.Time       // when the commands were sent, or got their latest reply
}

// markAlive records that the connection was responsive at now.
func (c *connection) markAlive(now time.Time) {
	c.lastRead = now
	c.deadAt = now.Add(2 * pingAfter)
	c.pingedAt = time.Time{}
	c.stallEnd = time.Time{}
	c.needsProbe = false
}

// checkPingAck sets stallEnd if the server's kernel has acknowledged the ping. It must precede every further write, because the
// socket doesn't tell which write is unacknowledged.
func (c *connection) checkPingAck() {
	if c.socket == nil || c.pingedAt.IsZero() || !c.stallEnd.IsZero() {
		return
	}
	if timeout := c.socket.StallTimeout(); timeout > 0 {
		c.stallEnd = c.pingedAt.Add(timeout)
	}
}

// next returns the commands to send now, which share one verb, and how long to sleep if nothing happens. An error
// ends the connection.
func (l *link) next(now time.Time) (verb string, commands [][]string, sleep time.Duration, err error) {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	sleep = pingAfter
	// due reports whether at has been reached. If not, it shortens the sleep to end then.
	due := func(at time.Time) bool {
		if at.After(now) {
			sleep = min(sleep, at.Sub(now))
		}
		return !at.After(now)
	}

	c := l.conn
	// The probe's timeout counts from now, not from the call of Doubt, because this goroutine may run late.
	if probeDeadline := now.Add(probeTimeout); c.needsProbe && probeDeadline.Before(c.deadAt) {
		c.deadAt = probeDeadline
	}
	c.checkPingAck()
	mayPing := c.pingedAt.IsZero()
	switch {
	case c.moved && due(c.begun.Add(minConnectionAge)):
		return "", nil, 0, errMoved
	case due(c.deadAt) && due(c.stallEnd), len(c.pending) > 0 && due(c.pendingFrom.Add(2*pingAfter)):
		return "", nil, 0, errDead
	case mayPing && c.needsProbe, mayPing && due(c.lastRead.Add(pingAfter)):
		c.pingedAt = now
		return "ping", [][]string{nil}, 0, nil // the rest doesn't wait for the pong
	case len(c.pending) > 0:
		return "", nil, sleep, nil // channels added in the meantime share the next command
	}

	c.abandoned += l.dropUnusedLocked()
	if c.abandoned >= maxAbandoned {
		return "", nil, 0, errFull
	}
	if len(l.topics) == 0 && due(l.lastDrop.Add(l.hub.idleTimeout)) {
		return "", nil, 0, errIdle
	}
	var wanted, unused []*topic
	for _, t := range l.unsettled {
		switch {
		case t.confirmed && len(t.subs) > 0:
			delete(l.unsettled, t.channel)
		case t.confirmed && due(t.idleSince.Add(linger)):
			unused = append(unused, t)
		case !t.confirmed && due(t.retryAt):
			wanted = append(wanted, t)
		}
	}
	switch {
	case len(wanted) > 0:
		verb = l.verbs.subscribe
		commands = l.sendLocked(wanted)
	case len(unused) > 0:
		verb = l.verbs.unsubscribe
		commands = l.sendLocked(unused)
		// A waiter that arrives from now on gets a new topic, whose SUBSCRIBE waits for this reply.
		for _, t := range unused {
			l.dropLocked(t)
		}
	}
	c.verb = verb
	c.sent = commands
	c.pendingFrom = now
	return verb, commands, sleep, nil
}

// maxChannels limits the channels in one command. ElastiCache Serverless accepts at most 3,999 arguments.
const maxChannels = 3000

// sendLocked marks topics as pending, and groups their channels into as few commands as possible.
func (l *link) sendLocked(topics []*topic) [][]string {
	commands := make(map[any][]string)
	for _, t := range topics {
		var group any // what the channels of one command have in common
		switch {
		case t.alone:
			group = t
		case l.sharded():
			group = keys.Slot(t.channel)
		}
		commands[group] = append(commands[group], t.channel)
		l.conn.pending[t.channel] = true
	}
	var all [][]string
	for _, channels := range commands {
		all = slices.AppendSeq(all, slices.Chunk(channels, maxChannels))
	}
	return all
}

// read receives until the connection ends.
func (l *link) read(ps *redis.PubSub) error {
	for {
		msg, err := ps.Receive(noReconnect)
		if err != nil && !transport.IsReply(err) {
			return err
		}
		if rejected := l.receive(msg, err); rejected != "" {
			l.hub.logRejection(rejected, err)
		}
	}
}

// receive handles a message, a confirmation, a pong or an error reply. It returns the rejected channel, if known.
func (l *link) receive(msg any, replyErr error) (rejected string) {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.conn.markAlive(time.Now())
	if replyErr != nil && !transport.IsRefusedPing(replyErr) { // a refused ping is as good as a pong
		return l.handleRejectionLocked(rejectionOf(replyErr))
	}
	switch m := msg.(type) {
	case *redis.Subscription:
		l.handleReplyLocked(m.Kind, m.Channel)
	case *redis.Message:
		if t := l.topics[m.Channel]; t != nil {
			t.wakeAll()
		}
	}
	return ""
}

// handleReplyLocked handles the server's confirmation that a channel is subscribed or unsubscribed.
func (l *link) handleReplyLocked(verb, channel string) {
	c := l.conn
	t := l.topics[channel]
	switch {
	case verb == shardedVerbs.unsubscribe && t != nil && t.confirmed:
		l.retryLocked(t) // unsolicited: the slot has moved
		return
	case verb != c.verb || !c.pending[channel]:
		return
	case verb == l.verbs.subscribe:
		t.confirmed = true
		t.setRefusedLocked(false)
		t.alone = false
		t.routeDelay = 0
		c.healthy = true
		if task.IsClosed(t.ready) {
			t.wakeAll() // messages may have been lost since the last confirmation
		} else {
			close(t.ready)
		}
	}
	l.endPendingLocked(channel)
}

// endPendingLocked records that a channel got its reply. After the last one, the next commands can be sent.
func (l *link) endPendingLocked(channel string) {
	delete(l.conn.pending, channel)
	l.conn.pendingFrom = l.conn.lastRead
	if len(l.conn.pending) == 0 {
		task.Wake(l.wake)
	}
}
