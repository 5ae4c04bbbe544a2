package holdfasthttp

import (
	"cmp"
	"log/slog"
	"sync"
	"time"
)

// failureLog logs at most one failure per second, because during an outage every request fails.
type failureLog struct {
	log *slog.Logger // nil means the default

	mu       sync.Mutex
	loggedAt time.Time
	skipped  int
}

func (l *failureLog) logger() *slog.Logger { return cmp.Or(l.log, slog.Default()) }

func (l *failureLog) add(message string, cause error) {
	l.mu.Lock()
	skipped, isDue := l.skipped, time.Since(l.loggedAt) >= time.Second
	l.skipped++
	if isDue {
		l.loggedAt, l.skipped = time.Now(), 0
	}
	l.mu.Unlock()
	if isDue {
		l.logger().Error(message, "cause", cause, "skipped", skipped)
	}
}

// nameLimit admits one record per name and minute. The zero value is ready to use.
type nameLimit struct {
	mu       sync.Mutex
	loggedAt map[string]time.Time
}

// maxLimitedNames bounds the memory of a nameLimit. Beyond that it forgets all names, which only repeats their records.
const maxLimitedNames = 10_000

func (l *nameLimit) admit(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at, isKnown := l.loggedAt[name]; isKnown && time.Since(at) < time.Minute {
		return false
	}
	if l.loggedAt == nil || len(l.loggedAt) >= maxLimitedNames {
		l.loggedAt = make(map[string]time.Time)
	}
	l.loggedAt[name] = time.Now()
	return true
}
