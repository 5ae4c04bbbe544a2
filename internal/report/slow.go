package report

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/hold"
)

const (
	// slowLogInterval is how often the waits for one name are logged.
	slowLogInterval = time.Minute
	// maxSlowLogs is how many names are logged within that time.
	maxSlowLogs = 10
)

// slowLog limits the log lines about slow waits.
type slowLog struct{ loggedAt map[Text]time.Time }

// due returns the waits of own that may be logged now, one for each name.
func (l *slowLog) due(now time.Time, own *Report) (waits []*Wait) {
	maps.DeleteFunc(l.loggedAt, func(_ Text, at time.Time) bool { return now.Sub(at) >= slowLogInterval })
	for i := 0; i < len(own.Waits) && len(l.loggedAt)+len(waits) < maxSlowLogs; i++ {
		w := &own.Waits[i]
		_, logged := l.loggedAt[w.Key]
		chosen := slices.ContainsFunc(waits, func(other *Wait) bool { return other.Key == w.Key })
		if !logged && !chosen && w.Role != hold.Standing && w.Age >= Slow.Milliseconds() {
			waits = append(waits, w)
		}
	}
	return waits
}

// log logs the waits. If the blocker of one is unknown, it first gives that client an interval to report.
func (l *slowLog) log(log *slog.Logger, now time.Time, view View, own *Report, waits []*Wait) {
	for _, w := range waits {
		blockers := view.Blockers(Waiter{own, w})
		if len(blockers) == 0 && w.Age < (Slow+Interval).Milliseconds() {
			continue
		}
		waiters := 0
		for _, other := range own.Waits {
			if other.Key == w.Key {
				waiters += other.Count
			}
		}
		attrs := []slog.Attr{
			slog.String("name", string(cmp.Or(w.Name, w.Key))),
			slog.Duration("waited", time.Duration(w.Age)*time.Millisecond),
			slog.String("waits", w.Where),
			slog.Int("waiters", waiters),
		}
		if len(blockers) > 0 {
			h := blockers[0]
			attrs = append(attrs, slog.String("blocker", h.Client), slog.String("taken", h.Where), slog.Duration("age", h.AgeAt(view.Now)))
		} else if w.BehindWriter {
			attrs = append(attrs, slog.String("blocker", "a waiting writer"))
		} else {
			attrs = append(attrs, slog.String("blocker", cmp.Or(ClientOf(string(w.Blocker)), "unknown")))
		}
		log.LogAttrs(context.Background(), slog.LevelWarn, "holdfast: slow wait", attrs...)
		if l.loggedAt == nil {
			l.loggedAt = make(map[Text]time.Time)
		}
		l.loggedAt[w.Key] = now
	}
}
