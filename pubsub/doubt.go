package pubsub

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Doubt tells the hub that commands had failed and work again. What was published
// meanwhile may have been lost: a server that was stopped closes no connection, and
// one that isn't the master any more passes on only what its new master sends it,
// if it has one. So every link has to prove that it is alive. moved says that
// connections broke or a server refused to write, as in a failover: then the link
// of a client without a cluster is made anew, where the commands go now. In a
// cluster it is if its channels have another master.
func (h *Hub) Doubt(moved bool) {
	h.mu.Lock()
	links := maps.Clone(h.links)
	h.mu.Unlock()
	for addr, l := range links {
		renew := moved
		if h.cluster != nil {
			renew = l.sharded() && l.hasOtherMaster(addr)
		}
		h.mu.Lock()
		l.requestProbeLocked(renew)
		h.mu.Unlock()
	}
}

// hasOtherMaster reports whether the node at addr isn't the master of the link's channels
// any more. One channel is looked at: a slot that moves alone tells by itself.
func (l *link) hasOtherMaster(addr string) bool {
	var sample *topic
	l.hub.mu.Lock()
	for _, sample = range l.topics {
		break
	}
	l.hub.mu.Unlock()
	if sample == nil {
		return false
	}
	node, err := l.hub.cluster.MasterForKey(l.hub.tasks.Context(), sample.channel)
	return err == nil && node.Options().Addr != addr
}

// requestProbeLocked has the connection prove that it is alive; moved has it made anew, too.
func (l *link) requestProbeLocked(moved bool) {
	if c := l.conn; c != nil {
		c.needsProbe, c.moved = true, c.moved || moved
		task.Wake(l.kick)
	}
}

// go-redis' failover client closes the connections of commands when a sentinel names
// a new master, and leaves those of pub/sub where they are. A client that has commands in flight
// is told by Doubt. A client that only waits would hear nothing until the old master is made a
// replica, some two seconds later: so a quiet link looks where the commands go.

// lookEvery is how often.
const lookEvery = 500 * time.Millisecond

// failover reports whether the hub's client asks sentinels where the master is.
func (h *Hub) failover() bool {
	c, ok := h.rdb.(*redis.Client)
	return ok && c.Options().Addr == "FailoverClient" // as go-redis calls it
}

var errNowhere = errors.New("CLIENT INFO has no laddr field")

// masterAddr is the server that commands go to, as it calls itself.
func (h *Hub) masterAddr(ctx context.Context) (addr string, err error) {
	info, err := h.rdb.Do(ctx, "client", "info").Text()
	if err != nil {
		return "", err
	}
	for word := range strings.FieldsSeq(info) {
		if at, ok := strings.CutPrefix(word, "laddr="); ok {
			return at, nil
		}
	}
	return "", errNowhere // before Redis 6.2
}

// watchMaster looks until the link has no connection any more, or the server doesn't tell.
// There is one at a time: a look may take as long as a read, and longer than sessions.
func (l *link) watchMaster() {
	ctx := l.hub.tasks.Context()
	for tick := time.Tick(lookEvery); l.checkMaster(ctx); {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// checkMaster asks where commands go if that isn't known yet, or if somebody waits for a message and
// none has come for a while. It reports whether to go on. If not, it has cleared following
// in the same moment, so the next connection starts another follow.
func (l *link) checkMaster(ctx context.Context) bool {
	l.hub.mu.Lock()
	connected := l.conn != nil
	due := connected && (l.server == "" || len(l.topics) > 0 && time.Since(l.conn.lastRead) >= lookEvery)
	l.following = connected
	l.hub.mu.Unlock()
	if !due {
		return connected
	}
	at, err := l.masterAddr(ctx)
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	isReply := script.IsReply(err)
	switch {
	case err == nil:
		if l.server != "" && l.server != at {
			l.requestProbeLocked(true)
		}
		l.server = at
	case errors.Is(err, errNowhere), isReply && !redis.IsLoadingError(err) && !redis.HasErrorPrefix(err, "BUSY"):
		l.following = false // it may not ask: asking again would fill the server's log
	}
	return l.following
}
