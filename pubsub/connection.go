package pubsub

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// linger is how long a channel stays subscribed after its last waiter.
	linger = 100 * time.Millisecond
	// pingAfter is the silence after which a connection is pinged, and after twice
	// of which it counts as dead.
	pingAfter = 3 * time.Second
	// proofWithin is how long a connection in doubt has for a sign of life once it is asked.
	proofWithin = 500 * time.Millisecond
	// settled is how old a connection has to be before it is made anew because of a
	// doubt: a connection that breaks again and again isn't worth more.
	settled = time.Second
	// idleAfter is how long a connection without channels is kept.
	idleAfter = 30 * time.Second
	// askAgain is the pause before a refused channel is asked for again.
	askAgain = 5 * time.Second
)

// The reasons for which a link ends its connection.
var (
	errDead  = errors.New("pub/sub connection is unresponsive")
	errIdle  = errors.New("no channels")
	errMoved = errors.New("the server may no longer be the master")
)

// connection is what a link knows of its present connection, and forgets with it.
type connection struct {
	begun      time.Time
	lastRead   time.Time
	deadAt     time.Time // unless something is read before
	pinged     bool      // since lastRead
	needsProbe bool      // since lastRead
	moved      bool      // it is to be made anew
	sound      bool      // something was confirmed on it

	// The commands in flight all have the same verb.
	verb        string
	sent        [][]string      // their channels, in the order of sending
	pending     map[string]bool // the channels that have no answer yet
	pendingFrom time.Time       // when the commands were sent, or answered last
}

// heard notes a sign of life.
func (c *connection) heard(now time.Time) {
	c.lastRead, c.deadAt = now, now.Add(2*pingAfter)
	c.pinged, c.needsProbe = false, false
}

// next decides what to send now: commands with one verb, which are then in flight
// together; and how long to sleep when nothing comes. An error ends the connection.
func (l *link) next(now time.Time) (verb string, commands [][]string, sleep time.Duration, err error) {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	sleep = pingAfter
	// due reports whether a moment has come. If not, the sleep ends then.
	due := func(at time.Time) bool {
		if at.After(now) {
			sleep = min(sleep, at.Sub(now))
		}
		return !at.After(now)
	}

	c := l.conn
	// The time counts from here, not from the doubt: a busy machine may be late.
	if proofBy := now.Add(proofWithin); c.needsProbe && proofBy.Before(c.deadAt) {
		c.deadAt = proofBy
	}
	switch {
	case c.moved && due(c.begun.Add(settled)):
		return "", nil, 0, errMoved
	case due(c.deadAt), len(c.pending) > 0 && due(c.pendingFrom.Add(2*pingAfter)):
		return "", nil, 0, errDead
	case !c.pinged && (c.needsProbe || due(c.lastRead.Add(pingAfter))):
		c.pinged = true
		return "ping", [][]string{nil}, 0, nil // the rest doesn't wait for the pong
	case len(c.pending) > 0:
		return "", nil, sleep, nil // what comes together meanwhile goes together
	}

	l.dropUnusedLocked()
	if len(l.topics) == 0 && due(l.lastDrop.Add(idleAfter)) {
		return "", nil, 0, errIdle
	}
	var wanted, unused []*topic
	for _, t := range l.unsettled {
		switch {
		case t.confirmed && len(t.subs) > 0:
			delete(l.unsettled, t.channel)
		case t.confirmed && due(t.idleSince.Add(linger)):
			unused = append(unused, t)
		case !t.confirmed && due(t.refusedUntil):
			wanted = append(wanted, t)
		}
	}
	switch {
	case len(wanted) > 0:
		verb, commands = l.verbs.subscribe, l.sendLocked(wanted)
	case len(unused) > 0:
		verb, commands = l.verbs.unsubscribe, l.sendLocked(unused)
		// A waiter that comes from now on gets a new topic, whose SUBSCRIBE waits for this answer.
		for _, t := range unused {
			l.dropLocked(t)
		}
	}
	c.verb, c.sent, c.pendingFrom = verb, commands, now
	return verb, commands, sleep, nil
}

// sendLocked notes topics as pending, and returns their channels in as few commands as possible.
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
	return slices.Collect(maps.Values(commands))
}

// read receives until the connection ends.
func (l *link) read(ps *redis.PubSub) error {
	for {
		msg, err := ps.Receive(over)
		if err != nil && !script.IsReply(err) {
			return err
		}
		if refused := l.receive(msg, err); refused != "" {
			l.hub.log.Warn("holdfast: waiting without notifications: SUBSCRIBE was refused", "channel", refused, "cause", err)
		}
	}
}

// receive takes in a message, an answer, a pong or an error reply. It returns the
// channel that was refused, if that is known.
func (l *link) receive(msg any, refusal error) (refused string) {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	l.conn.heard(time.Now())
	if refusal != nil {
		return l.refusedLocked(script.Temporary(script.WrapError(refusal)))
	}
	switch m := msg.(type) {
	case *redis.Subscription:
		l.answeredLocked(m.Kind, m.Channel)
	case *redis.Message:
		if t := l.topics[m.Channel]; t != nil {
			t.wakeAll()
		}
	}
	return ""
}

// answeredLocked takes the server's word that one channel is subscribed, or isn't any more.
func (l *link) answeredLocked(verb, channel string) {
	c, t := l.conn, l.topics[channel]
	switch {
	case verb == shardedVerbs.unsubscribe && t != nil && t.confirmed:
		l.retryLocked(t) // not asked for: the slot has moved
		return
	case verb != c.verb || !c.pending[channel]:
		return
	case verb == l.verbs.subscribe:
		t.confirmed, t.alone, c.sound = true, false, true
		if task.IsClosed(t.ready) {
			t.wakeAll() // what was published in between is lost: look again
		} else {
			close(t.ready)
		}
	}
	l.endPendingLocked(channel)
}

// refusedLocked takes an error reply. That is the answer to the first SUBSCRIBE that has
// none yet. It returns the channel that was refused, if the command carried only one.
// moved: this node doesn't serve the channels now.
func (l *link) refusedLocked(moved bool) (refused string) {
	c := l.conn
	// The server answers the channels of a command all at once, and the commands in their order.
	first := slices.IndexFunc(c.sent, func(channels []string) bool { return c.pending[channels[0]] })
	if c.verb != l.verbs.subscribe || first < 0 {
		return ""
	}
	c.sent = c.sent[first:]
	for _, channel := range c.sent[0] {
		switch t := l.topics[channel]; {
		case !c.pending[channel]: // it has its answer
		case moved && l.sharded():
			l.retryLocked(t)
		case len(c.sent[0]) > 1:
			t.alone = true // to find out which of them it was
		default:
			t.refusedUntil, refused = time.Now().Add(askAgain), channel
		}
		l.endPendingLocked(channel)
	}
	return refused
}

// endPendingLocked notes that a channel has its answer. After the last one, the next commands can be sent.
func (l *link) endPendingLocked(channel string) {
	delete(l.conn.pending, channel)
	l.conn.pendingFrom = l.conn.lastRead
	if len(l.conn.pending) == 0 {
		task.Wake(l.kick)
	}
}
