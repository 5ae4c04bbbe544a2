package report

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Waiter is a wait with the report that it is from.
type Waiter struct {
	*Report
	*Wait
}

// Holder is a hold with the report that it is from.
type Holder struct {
	*Report
	*Hold
}

// AgeAt returns the age of the hold at the server time now.
func (h Holder) AgeAt(now int64) time.Duration {
	return time.Duration(h.Age+max(now-h.WrittenAt, 0)) * time.Millisecond
}

// Step is a wait in a cycle. The next step's wait runs inside Blocker, or in the same client if the cycle is only
// possible. Blocker is zero if the wait is a reader's, and the next one that of a writer that goes first.
type Step struct {
	Waiter  Waiter
	Blocker Holder
}

// Cycle is a sequence of waits, each of which depends on the next. The last depends on the first.
type Cycle []Step

// Blockers returns the reported holds that keep w waiting, oldest first.
func (v View) Blockers(w Waiter) (holders []Holder) {
	for _, r := range v.Reports {
		for i := range r.Holds {
			if h := &r.Holds[i]; h.Key == w.Key && w.IsBlockedBy(h, r == w.Report) {
				holders = append(holders, Holder{r, h})
			}
		}
	}
	slices.SortStableFunc(holders, func(a, b Holder) int { return cmp.Compare(b.AgeAt(v.Now), a.AgeAt(v.Now)) })
	return holders
}

// canDeadlock reports whether w is a slow wait for a lock, and another wait can depend on it.
func (w *Wait) canDeadlock() bool {
	isForLock := w.isLock() || w.IsEnsure
	blocksOthers := len(w.Inside) > 0 || w.Kind == kindWrite
	return isForLock && w.Role != hold.QuorumMember && w.Age >= Slow.Milliseconds() && blocksOthers
}

// edge leads to the node with the index to.
type edge struct {
	to    int
	steps []Step // two if a reader is queued behind a writer, and otherwise one
}

// cycles returns the cycles that the contexts show. Each begins with its victim, if it has a breakable wait.
func (v View) cycles() []Cycle {
	var nodes []Waiter
	for _, r := range v.Reports {
		for i := range r.Waits {
			if w := &r.Waits[i]; r.isCurrent(v.Now) && w.canDeadlock() {
				nodes = append(nodes, Waiter{r, w})
			}
		}
	}
	slices.SortFunc(nodes, func(a, b Waiter) int {
		return cmp.Or(trueFirst(!a.Breakable, !b.Breakable), cmp.Compare(a.Began, b.Began),
			strings.Compare(a.Client, b.Client), cmp.Compare(a.ID, b.ID))
	})
	type enclosed struct {
		node int
		by   Holder
	}
	inside := make(map[Text][]enclosed) // by the key of the hold
	for i, n := range nodes {
		for _, id := range n.Inside {
			if h := n.Report.Hold(id); h != nil && h.Role != hold.QuorumMember {
				inside[h.Key] = append(inside[h.Key], enclosed{i, Holder{n.Report, h}})
			}
		}
	}
	writers := v.writers()
	cycles := findCycles(len(nodes), func(i int) (edges []edge) {
		w := nodes[i]
		for _, next := range inside[w.Key] {
			if h := next.by; w.IsBlockedBy(h.Hold, h.Report == w.Report) {
				edges = append(edges, edge{next.node, []Step{{w, h}}})
			} else if writer, ok := writers.between(w, h, v.Now); ok {
				edges = append(edges, edge{next.node, []Step{{Waiter: w}, {writer, h}}})
			}
		}
		return edges
	})
	for i, c := range cycles {
		cycles[i] = writers.chooseVictim(c.spareCreation())
	}
	return cycles
}

// spareCreation rotates c so that its first wait, the victim, doesn't run inside the create function of an Ensure. Failing that
// wait wouldn't end the cycle, because another caller would begin the next creation. The victim is instead the call of Ensure
// that waits for the creation, if that call is breakable.
func (c Cycle) spareCreation() Cycle {
	for i := len(c) - 1; i > 0 && c[(i+1)%len(c)].Waiter.Detached; i-- {
		if w := c[i].Waiter; w.IsEnsure && !w.Detached && w.Breakable {
			return slices.Concat(c[i:], c[:i])
		}
	}
	return c
}

// findCycles adds the nodes to a graph one by one. A node that would close a cycle is left out, and the shortest such
// cycle is returned, beginning with that node.
func findCycles(nodes int, edgesOf func(int) []edge) (cycles []Cycle) {
	edges := make([][]edge, nodes)
	isTarget := make([]bool, nodes)
	for i := range edges {
		edges[i] = edgesOf(i)
		for _, e := range edges[i] {
			isTarget[e.to] = true
		}
	}
	added := make([]bool, nodes)
	for i := range nodes {
		if !isTarget[i] {
			continue
		}
		if c := shortestCycle(edges, added, i); c != nil {
			cycles = append(cycles, c)
		} else {
			added[i] = true
		}
	}
	return cycles
}

// shortestCycle searches breadth first for a way from start back to it, through nodes that are added.
func shortestCycle(edges [][]edge, added []bool, start int) Cycle {
	back := map[int]edge{} // for each node that was reached: the node before it, and the steps from there
	for queue := []int{start}; len(queue) > 0; queue = queue[1:] {
		for _, e := range edges[queue[0]] {
			if e.to == start {
				c := Cycle(e.steps)
				for at := queue[0]; at != start; at = back[at].to {
					c = slices.Concat(back[at].steps, c)
				}
				return c
			}
			if _, reached := back[e.to]; added[e.to] && !reached {
				back[e.to] = edge{queue[0], e.steps}
				queue = append(queue, e.to)
			}
		}
	}
	return nil
}

// Deadlocks returns the cycles whose parts certainly existed at one moment.
func (v View) Deadlocks() []Cycle {
	return slices.DeleteFunc(v.cycles(), func(c Cycle) bool { return !c.isSimultaneous() })
}

// isSimultaneous reports whether the last part of c began before the first of its snapshots was taken.
func (c Cycle) isSimultaneous() bool {
	began := int64(0)
	taken := c.takenAt(0)
	for i, s := range c {
		taken = min(taken, c.takenAt(i))
		if !c.isQueuedWriter(i) { // it may have replaced another
			began = max(began, s.Waiter.WrittenAt-s.Waiter.Age)
		}
		if h := s.Blocker; h.Hold != nil {
			began = max(began, h.WrittenAt-h.Age)
		}
	}
	return began <= taken
}
