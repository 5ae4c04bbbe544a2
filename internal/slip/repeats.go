package slip

import (
	"math"
	"sync"
	"time"
)

const (
	// RepeatInterval is the usual least time between two records of one kind and line.
	RepeatInterval = time.Hour
	// Forever is the interval of a record that is never repeated.
	Forever time.Duration = math.MaxInt64
)

// Repeats suppresses the repetitions of a client's log records. Kinds are constants, and topics are those of a Mark, so its
// size depends on the program, and not on its names or calls. The zero value is ready, and safe for concurrent use.
type Repeats struct {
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
func (r *Repeats) IsDue(kind, topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.last[repeatKey{kind, topic}].suppresses()
}

// Admit reports whether a record is due, and how many were suppressed before it. If it is due, its repetitions are
// suppressed for the interval.
func (r *Repeats) Admit(kind, topic string, interval time.Duration) (suppressed int64, isDue bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := repeatKey{kind, topic}
	last := r.last[key]
	if last.suppresses() {
		last.suppressed++
		r.last[key] = last
		return 0, false
	}
	if r.last == nil {
		r.last = make(map[repeatKey]admission)
	}
	r.last[key] = admission{at: time.Now(), interval: interval}
	return last.suppressed, true
}
