package report

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// slowWait is a wait that may be logged.
type slowWait struct {
	*waitGroup
	cause           error // nil unless Redis fails
	hasStuckPermits bool  // see heldPermits.mayBlock
}

// recordKind is what records must share to count as repetitions, besides their line or name.
func (w slowWait) recordKind() string {
	if w.cause != nil {
		return "slow wait for Redis"
	}
	if w.hasStuckPermits {
		return "slow wait for the client's own permits"
	}
	return "slow wait for a holder"
}

// dueWaits returns the waits that may be logged now, including those that don't fit into a report.
func (r *Reporter) dueWaits(s *Snapshot) []slowWait {
	if r.cfg.Log.Handler() == slog.DiscardHandler {
		return nil
	}
	var waits []slowWait
	for _, g := range slices.Concat(s.waits, s.unpublished) {
		if g.Role != hold.Standing && r.slowLimit.covers(s, g) {
			waits = append(waits, slowWait{g, r.causeOf(g), r.cfg.Permits.mayBlock(g)})
		}
	}
	return r.slowLimit.due(waits)
}

// causeOf returns the failure of Redis that blocks a wait, or nil. A call whose command waits for its turn has no error of
// its own, so that of its server counts too.
func (r *Reporter) causeOf(g *waitGroup) error {
	if g.LastError != nil {
		if err := g.LastError(); err != nil {
			return err
		}
	}
	return r.cfg.Runner.Server(g.Key).Err()
}

// logWaits logs the waits. view includes own. If nothing explains a wait, its holder first gets an interval to report.
func (r *Reporter) logWaits(s *Snapshot, view View, own *Report, waits []slowWait) {
	for _, w := range waits {
		record := s.waitRecord(w.waitGroup, false)
		blockers := view.Blockers(Waiter{own, &record})
		awaitsHolder := len(blockers) == 0 && w.cause == nil && s.Now.Sub(w.Since) < Slow+Interval
		if awaitsHolder || !r.slowLimit.admit(w) {
			continue
		}
		attrs := []slog.Attr{
			slog.String("name", string(Shorten(w.Name))),
			slog.Duration("waited", time.Duration(record.Age)*time.Millisecond),
			slog.String("waits", record.Where),
			slog.Int("waiters", max(s.countWaiters(w.Key), 1)),
		}
		attrs = append(attrs, w.describeBlocker(blockers, view.Now)...)
		if w.cause != nil {
			attrs = append(attrs, slog.Any("cause", w.cause))
		}
		attrs = append(attrs, slog.String("hint", w.hint()))
		r.cfg.Log.LogAttrs(repeat.Admitted(), slog.LevelWarn, "holdfast: slow wait", attrs...)
	}
}

func (s *Snapshot) countWaiters(key string) (n int) {
	for _, g := range s.waits {
		if g.Key == key {
			n += g.count
		}
	}
	return n
}

// describeBlocker returns the attributes that say who keeps w waiting. now is the server's time.
func (w slowWait) describeBlocker(blockers []Holder, now int64) []slog.Attr {
	switch {
	case len(blockers) > 0:
		h := blockers[0]
		return []slog.Attr{slog.String("blocker", h.Client), slog.String("taken", h.Where), slog.Duration("age", h.AgeAt(now))}
	case w.BehindWriter:
		return []slog.Attr{slog.String("blocker", "a waiting writer")}
	}
	return []slog.Attr{slog.String("blocker", cmp.Or(ClientOf(string(Shorten(w.Blocker))), "unknown"))}
}

func (w slowWait) hint() string {
	const intended = "ignore this if the wait is intended"
	if w.cause == nil && w.hasStuckPermits {
		return "this process holds permits of this name, and a semaphore isn't reentrant: look for a nested call or a missing Release; " + intended
	}
	return intended
}
