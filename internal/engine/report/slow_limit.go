package report

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Stuck is how long a call is blocked before a client without a logger says so.
const Stuck = 10 * time.Second

// slowLimit decides which slow waits are logged. Each recordKind has its own repetitions, so that none hides another at
// the same line or name. With a logger, all kinds and names still share the cap of maxSlowLogs.
type slowLimit interface {
	// covers reports whether a wait is old enough to be logged, and of a kind that is.
	covers(s *Snapshot, g *waitGroup) bool
	// due returns those of the waits that are no repetitions.
	due(waits []slowWait) []slowWait
	// admit records that w is logged, unless it has become a repetition.
	admit(w slowWait) bool
}

// limitByLine is the slowLimit of a client without a logger.
type limitByLine struct {
	repeats      *repeat.Limit
	failingSince map[hold.CallSite]time.Time // of the lines whose waits had a cause at the last call of due
}

func (*limitByLine) covers(s *Snapshot, g *waitGroup) bool {
	const headStart = Interval / 4 // for the warning about a local hold, which is more specific
	return s.Now.Sub(g.Since) >= Stuck+headStart && g.Kind != KindEnsure && !s.explained[callKey{g.Key, g.Site}]
}

func (l *limitByLine) due(waits []slowWait) []slowWait {
	type lineKey struct {
		kind string
		site hold.CallSite
	}
	seen := make(map[lineKey]bool)
	return slices.DeleteFunc(l.withoutBriefFailures(waits), func(w slowWait) bool {
		key := lineKey{w.recordKind(), w.Site}
		isFirst := !seen[key]
		seen[key] = true
		return !isFirst || !l.repeats.IsDue(key.kind, w.Site.String())
	})
}

// withoutBriefFailures removes the waits that have had their time for a first record, and whose failure has lasted for
// less than Stuck. A failover during a long wait for a holder isn't the reason for that wait.
func (l *limitByLine) withoutBriefFailures(waits []slowWait) []slowWait {
	const firstRecordBy = Stuck + 3*Interval
	now := time.Now()
	previous := l.failingSince
	l.failingSince = make(map[hold.CallSite]time.Time)
	return slices.DeleteFunc(waits, func(w slowWait) bool {
		if w.cause == nil {
			return false
		}
		since := cmp.Or(previous[w.Site], now)
		l.failingSince[w.Site] = since
		return now.Sub(w.Since) > firstRecordBy && now.Sub(since) < Stuck
	})
}

func (l *limitByLine) admit(w slowWait) bool {
	_, isDue := l.repeats.Admit(w.recordKind(), w.Site.String(), repeat.UsualInterval)
	return isDue
}

const (
	// slowLogInterval is how often a logger gets the waits for one name and recordKind.
	slowLogInterval = time.Minute
	// maxSlowLogs is how many such records it gets within that time.
	maxSlowLogs = 10
)

// limitByName is the slowLimit of a client with a logger. It has the times of the recent records.
type limitByName map[nameKey]time.Time

type nameKey struct{ kind, key string }

func (limitByName) covers(s *Snapshot, g *waitGroup) bool { return s.IsSlow(g.Since) }

func (l limitByName) due(waits []slowWait) []slowWait {
	maps.DeleteFunc(l, func(_ nameKey, at time.Time) bool { return time.Since(at) >= slowLogInterval })
	trial := maps.Clone(l)
	return slices.DeleteFunc(waits, func(w slowWait) bool { return !trial.admit(w) })
}

func (l limitByName) admit(w slowWait) bool {
	key := nameKey{w.recordKind(), w.Key}
	if _, isLogged := l[key]; isLogged || len(l) >= maxSlowLogs {
		return false
	}
	l[key] = time.Now()
	return true
}
