package pubsub

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// Doubt tells the hub that commands succeed again after a failure, and makes it probe every connection. Messages may
// have been lost in the meantime: a stopped server doesn't close its connections, and a former master only forwards the
// messages of its new master, if it has a new master at all.
//
// Set moved if connections broke or a server rejected writes, as in a failover. Outside a cluster, the hub then
// reconnects to the server that commands now go to. In a cluster it ignores moved, and reconnects each sharded link
// whose channels have a new master.
func (h *Hub) Doubt(moved bool) {
	h.mu.Lock()
	links := maps.Clone(h.links)
	h.mu.Unlock()
	for _, l := range links {
		reconnect := moved
		if h.cluster != nil {
			reconnect = l.sharded() && l.hasOtherMaster()
		}
		h.mu.Lock()
		l.requestProbeLocked(reconnect)
		h.mu.Unlock()
	}
}

// hasOtherMaster reports whether the slot map of go-redis has another master for the link's channels. It checks only a
// few channels, and all of them must have moved, because the server itself reports a single slot that moves.
func (l *link) hasOtherMaster() bool {
	const sampleSize = 8
	var sample []string
	l.hub.mu.Lock()
	for channel := range l.topics {
		if sample = append(sample, channel); len(sample) == sampleSize {
			break
		}
	}
	l.hub.mu.Unlock()
	for _, channel := range sample {
		if node, err := l.hub.cluster.MasterForKey(l.hub.tasks.Context(), channel); err != nil || node.Options().Addr == l.name {
			return false
		}
	}
	return len(sample) > 0
}

// checkShard is checkMaster for the link of a cluster node. A demoted node accepts SSUBSCRIBE and forwards messages, but
// its master doesn't count those subscribers. No command fails in a planned failover, so only the slot map shows it.
func (l *link) checkShard(context.Context) bool {
	moved := l.hasOtherMaster()
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	if moved {
		l.requestProbeLocked(true)
	}
	l.watchingMaster = l.conn != nil
	return l.watchingMaster
}

// requestProbeLocked makes the link ping its connection. If moved is set, the link also reconnects.
func (l *link) requestProbeLocked(moved bool) {
	if c := l.conn; c != nil {
		c.needsProbe = true
		c.moved = c.moved || moved
		task.Wake(l.wake)
	}
}

// When a sentinel announces a new master, the failover client of go-redis closes its command connections but not its
// pub/sub connections. A client with commands in flight finds out through Doubt. A client that only waits would
// receive nothing until the old master becomes a replica, about two seconds later. So an idle link checks which
// server commands go to.

// masterCheckInterval is how often a link checks for a new master.
const masterCheckInterval = 500 * time.Millisecond

var errNoLocalAddr = errors.New("CLIENT INFO has no laddr field")

// masterAddr returns the address of the server that commands go to, as that server reports it.
func (h *Hub) masterAddr(ctx context.Context) (addr string, err error) {
	info, err := transport.SendArgs(ctx, h.rdb, "client", "info").Text()
	if err != nil {
		return "", err
	}
	for word := range strings.FieldsSeq(info) {
		if at, ok := strings.CutPrefix(word, "laddr="); ok {
			return at, nil
		}
	}
	return "", errNoLocalAddr // before Redis 6.2
}

// watchMaster calls checkMaster or checkShard until the link has no connection or CLIENT INFO proves unsupported. Only one runs
// per link, because a check can block for the read timeout and outlast several sessions.
func (l *link) watchMaster() {
	ctx := l.hub.tasks.Context()
	check := l.checkMaster
	if l.isOfShard() {
		check = l.checkShard
	}
	for tick := time.Tick(masterCheckInterval); check(ctx); {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// checkMaster queries the master's address if it is unknown, or if the link has channels and has been idle. It reports
// whether to continue. If not, it has cleared watchingMaster under the same lock, so that the next connection starts
// a new watchMaster.
func (l *link) checkMaster(ctx context.Context) bool {
	l.hub.mu.Lock()
	connected := l.conn != nil
	idle := connected && len(l.topics) > 0 && time.Since(l.conn.lastRead) >= masterCheckInterval
	isUnknown := connected && l.server == ""
	due := isUnknown || idle
	l.watchingMaster = connected
	l.hub.mu.Unlock()
	if !due {
		return connected
	}
	at, err := l.masterAddr(ctx)
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	switch {
	case err == nil:
		if l.server != "" && l.server != at {
			l.requestProbeLocked(true)
		}
		l.server = at
	case errors.Is(err, errNoLocalAddr), transport.Unsupported(err, "client"):
		l.watchingMaster = false // retries would only fill the server's log
	}
	return l.watchingMaster
}
