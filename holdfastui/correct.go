package holdfastui

import (
	"slices"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// locks is what was read from the keys themselves, by the abbreviated key as reports have it. A report can be a few seconds
// behind, so locks corrects it. Reports about other keys stay as they are.
type locks map[string]*holdfast.Info

// correct returns a copy of all that agrees with the locks.
func (l locks) correct(all holdfast.Waits) holdfast.Waits {
	all.Holds, all.Waits, all.Deadlocks = l.currentHolds(all.Holds), l.currentWaits(all.Waits), l.currentDeadlocks(all.Deadlocks)
	return all
}

// correctInfo is like correct for the reports about one name.
func (l locks) correctInfo(i holdfast.Info) holdfast.Info {
	i.SlowWaits, i.Deadlocks = l.currentWaits(i.SlowWaits), l.currentDeadlocks(i.Deadlocks)
	return i
}

// complete returns the state of key if it lists all holders, and otherwise nil.
func (l locks) complete(key string) *holdfast.Info {
	if i := l[key]; i != nil && i.HolderCount == len(i.Holders) && i.PermitCount == len(i.Permits) {
		return i
	}
	return nil
}

func (l locks) hasEnded(h holdfast.LongHold) bool {
	i := l.complete(h.Key)
	return i != nil &&
		!slices.ContainsFunc(i.Holders, func(holder inspect.Holder) bool { return !holder.Done && abbreviate(holder.Owner) == h.Owner }) &&
		!slices.ContainsFunc(i.Permits, func(p inspect.Permit) bool { return p.ID == h.Owner })
}

func (l locks) currentHolds(holds []holdfast.LongHold) []holdfast.LongHold {
	return slices.DeleteFunc(slices.Clone(holds), l.hasEnded)
}

func (l locks) currentDeadlocks(deadlocks []holdfast.Deadlock) []holdfast.Deadlock {
	return slices.DeleteFunc(slices.Clone(deadlocks), func(d holdfast.Deadlock) bool {
		return slices.ContainsFunc(d.Steps, func(w holdfast.SlowWait) bool { return slices.ContainsFunc(w.BlockedBy, l.hasEnded) })
	})
}

// currentWaits gives waits their current holders, and removes the calls that have become holders. A report doesn't show which
// call of a client that is, so it takes the oldest, which come first.
func (l locks) currentWaits(waits []holdfast.SlowWait) (current []holdfast.SlowWait) {
	removed := make(map[[2]string]int) // calls, by key and holder
	for _, w := range waits {
		w.Inside, w.BlockedBy = l.currentHolds(w.Inside), l.currentHolds(w.BlockedBy)
		if i := l.complete(w.Key); i != nil {
			for _, holder := range i.Holders {
				id := [2]string{w.Key, holder.Owner}
				n := min(grantedCalls(w, holder)-removed[id], w.Count)
				if n > 0 {
					w.Count -= n
					removed[id] += n
				}
			}
			w.Blocker = currentBlocker(w, i.Holders)
		}
		if w.Count > 0 {
			current = append(current, w)
		}
	}
	return current
}

// grantedCalls returns how many calls like those of w have become holder since their report. It is 0 if the report knows
// that hold, because the calls then wait for their own client.
func grantedCalls(w holdfast.SlowWait, holder inspect.Holder) int {
	owner := abbreviate(holder.Owner)
	isHolder := func(h holdfast.LongHold) bool { return h.Owner == owner }
	isKnown := w.Blocker == owner || slices.ContainsFunc(w.BlockedBy, isHolder) || slices.ContainsFunc(w.Inside, isHolder)
	isReader := holder.Mode == "read"
	switch {
	case isKnown, holder.Done, w.BehindWriter, report.ClientOf(holder.Owner) != w.Client, isReader != (w.Kind == "read"):
		return 0
	case isReader: // all readers of a client share one holder ID
		return int(holder.Count)
	}
	return 1
}

// currentBlocker returns the blocker of w if it is among holders, or else the first holder, or "".
func currentBlocker(w holdfast.SlowWait, holders []inspect.Holder) string {
	switch {
	case len(holders) == 0:
		return ""
	case slices.ContainsFunc(holders, func(h inspect.Holder) bool { return abbreviate(h.Owner) == w.Blocker }):
		return w.Blocker
	}
	return abbreviate(holders[0].Owner)
}
