// Package repeat limits repeated log records. A [Mark] says that a client without a logger shows a record, and how often. A
// [Limit] suppresses the repetitions.
package repeat

import (
	"math"
	"sync"
	"time"
)

const (
	// UsualInterval is the usual least time between two records of one kind and line.
	UsualInterval = time.Hour
	// Forever is the interval of a record that is never repeated.
	Forever time.Duration = math.MaxInt64
)

// Limit suppresses the repetitions of a client's log records. Kinds are constants, and topics are those of a Mark, so its
// size depends on the program, and not on its names or calls. The zero value is ready, and safe for concurrent use.
type Limit struct {
	mu   sync.Mutex
	last map[repeatKey]admission
}

type repeatKey struct{ kind, topic string }

// admission is the latest record of a kind and topic that wasn't suppressed.
type admission struct {
	at         time.Time
	interval   time.Duration
	suppressed int64 // since then
}

func (a admission) suppresses() bool { return time.Since(a.at) < a.interval }

// IsDue reports whether Admit would admit a record now.
func (l *Limit) IsDue(kind, topic string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.last[repeatKey{kind, topic}].suppresses()
}

// Admit reports whether a record is due, and how many were suppressed before it. If it is due, its repetitions are
// suppressed for the interval.
func (l *Limit) Admit(kind, topic string, interval time.Duration) (suppressed int64, isDue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := repeatKey{kind, topic}
	last := l.last[key]
	if last.suppresses() {
		last.suppressed++
		l.last[key] = last
		return 0, false
	}
	if l.last == nil {
		l.last = make(map[repeatKey]admission)
	}
	l.last[key] = admission{at: time.Now(), interval: interval}
	return last.suppressed, true
}
