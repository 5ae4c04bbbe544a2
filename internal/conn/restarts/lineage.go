package restarts

import (
	"maps"
	"sync"
	"time"
)

// Lineage is what the rules of one client share, because one node of a cluster can succeed another. The zero value is ready to use.
type Lineage struct {
	mu      sync.Mutex
	firstAt time.Time            // of the first answer of any server
	heardAt map[string]time.Time // by replication ID: when a server with that ID last answered
}

// hear records that a server with the given replication ID, which may be empty, has answered a command that was sent at sentAt.
func (l *Lineage) hear(history string, sentAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.heardAt == nil {
		l.firstAt, l.heardAt = sentAt, make(map[string]time.Time)
	}
	last, isKnown := l.heardAt[history]
	if !isKnown { // a young server has started after the others were last heard
		maps.DeleteFunc(l.heardAt, func(_ string, at time.Time) bool { return sentAt.Sub(at) > 2*youth })
	}
	if history != "" && sentAt.After(last) {
		l.heardAt[history] = sentAt
	}
}

// isLatecomer reports whether the server of b has certainly started after the first answer of any server.
func (l *Lineage) isLatecomer(b *Batch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.firstAt.IsZero() && b.SentAt.Add(-b.Answer.Uptime-uptimeError).After(l.firstAt)
}

// isPromoted reports whether the server of b continues the history of one that has answered since it certainly was up.
func (l *Lineage) isPromoted(b *Batch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heardAt[b.FormerHistory].After(b.RepliedAt.Add(-b.Answer.Uptime + uptimeError))
}
