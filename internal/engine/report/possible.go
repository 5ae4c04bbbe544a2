package report

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// PossibleDeadlocks returns the cycles between clients that may be deadlocks: each client holds something that the
// previous one waits for, and the holder may be the one who waits. Names in the certain cycles are left out.
//
// Every busy service has such cycles among unrelated calls. So a hold counts only if a context shows that the wait runs
// inside it, or if its name hasn't changed hands for stalledAfter.
func (v View) PossibleDeadlocks(certain []Cycle, stalledAfter time.Duration) (possible []Cycle) {
	shown := make(map[Text]bool)
	show := func(c Cycle) {
		for _, s := range c {
			shown[s.Waiter.Key] = true
		}
	}
	for _, c := range certain {
		show(c)
	}
	edges := v.suspectEdges(shown, stalledAfter)
	for _, c := range findCycles(len(edges), func(i int) []edge { return edges[i] }) {
		if c.isSimultaneous() && slices.ContainsFunc(c, func(s Step) bool { return !shown[s.Waiter.Key] }) {
			possible = append(possible, c)
			show(c)
		}
	}
	return possible
}

// suspectEdges returns a graph whose nodes are the holds, and then the waits. A wait leads to the holds of other clients
// that block it. A hold leads, without a step, to the waits that its holder may be in.
func (v View) suspectEdges(explained map[Text]bool, stalledAfter time.Duration) [][]edge {
	var holds []Holder
	var waits []Waiter
	holdsOf := make(map[Text][]int)
	waitsOf := make(map[*Report][]int)
	for _, r := range v.Reports {
		for i := range r.Holds {
			h := &r.Holds[i]
			holdsOf[h.Key] = append(holdsOf[h.Key], len(holds))
			holds = append(holds, Holder{r, h})
		}
		for i := range r.Waits {
			if w := &r.Waits[i]; r.isCurrent(v.Now) && w.Role != hold.Standing && w.Age >= Slow.Milliseconds() && !explained[w.Key] {
				waitsOf[r] = append(waitsOf[r], len(waits))
				waits = append(waits, Waiter{r, w})
			}
		}
	}
	edges := make([][]edge, len(holds)+len(waits))
	for key, indexes := range holdsOf {
		isMoving := func(i int) bool { return holds[i].mayBeChangingHands(v.Now, stalledAfter) }
		if slices.ContainsFunc(indexes, isMoving) {
			delete(holdsOf, key)
		}
	}
	for i, h := range holds {
		isOld := h.AgeAt(v.Now) > stalledAfter
		for _, j := range waitsOf[h.Report] {
			w := waits[j]
			mayBeHolder := isOld && w.mayBeHolderOf(h.Hold)
			mayBeInside := slices.Contains(w.Inside, h.ID) || mayBeHolder
			if h.Role != hold.Standing && mayBeInside {
				edges[i] = append(edges[i], edge{to: len(holds) + j})
			}
		}
	}
	for j, w := range waits {
		for _, i := range holdsOf[w.Key] {
			// Other clients may share the name with holds that are too short to be reported. That ends short waits.
			h := holds[i]
			isExclusive := h.isLock() && h.Kind != kindRead
			isSettled := isExclusive || w.Age > stalledAfter.Milliseconds()
			if h.Report != w.Report && isSettled && len(edges[i]) > 0 && w.IsBlockedBy(h.Hold, false) {
				edges[len(holds)+j] = append(edges[len(holds)+j], edge{i, []Step{{w, h}}})
			}
		}
	}
	return edges
}

// mayBeChangingHands reports whether h is a permit whose client may have acquired one within d. The release of any
// permit lets a waiter proceed, whereas a lock needs all its holders to leave.
func (h Holder) mayBeChangingHands(now int64, d time.Duration) bool {
	mayBeRecent := h.Omitted > 0 || h.Youngest+max(now-h.WrittenAt, 0) <= d.Milliseconds()
	return !h.isLock() && mayBeRecent
}

// mayBeHolderOf reports whether one of the calls of w may have been made by the holder of h, which is from the same
// report. A call at the holder's own line is another goroutine on its way to the same work. So is one that began earlier,
// or that runs in a creation of Ensure.
func (w *Wait) mayBeHolderOf(h *Hold) bool {
	mayBeYounger := w.Age <= h.Age || w.Count > 1
	return !w.Detached && w.Where != h.Where && mayBeYounger
}
