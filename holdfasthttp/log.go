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

func (l *failureLog) add(message string, cause error, attrs ...any) {
	l.mu.Lock()
	skipped, isDue := l.skipped, time.Since(l.loggedAt) >= time.Second
	l.skipped++
	if isDue {
		l.loggedAt, l.skipped = time.Now(), 0
	}
	l.mu.Unlock()
	if isDue {
		l.logger().Error(message, append(attrs, "cause", cause, "skipped", skipped)...)
	}
}
