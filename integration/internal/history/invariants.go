package history

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// rounding is the error of a server that counts whole milliseconds.
const rounding = 2 * time.Millisecond

// spans is the most intervals over which a limiter's grants are summed. A call that waited for more than one interval
// counts only in a longer span.
const spans = 20

// jump is how much shorter a fixed lease may be after the server's clock jumped ahead. If more is missing, the client
// retries.
const jump = 125 * time.Millisecond

// drift is the fraction by which the server's clock, which may be slewed, may run faster than the clock of the
// records.
const drift = 1000

// rates finds a run of intervals with more grants than the rate allows. Periods affected by data loss are not checked.
func (c *check) rates(v *view) {
	var n int64 // of the rate
	var per time.Duration
	end := v.end()
	var grants []*Op
	for _, op := range v.ops {
		switch {
		case op.Call == Set: // all processes set the same rate
			n, per = op.N, op.Lease
		case op.Call == Acquire && op.Outcome == Done && op.End <= end:
			grants = append(grants, op)
		}
	}
	if n == 0 {
		return
	}
	slices.SortFunc(grants, func(a, b *Op) int { return cmp.Compare(a.End, b.End) })
	for _, first := range grants {
		from := first.Start
		var within int64 // a call that started and ended within a period was granted in it
		rest := grants
		for k := range int64(spans) {
			span := time.Duration(k+1) * per
			to := After(from, span-span/drift-rounding)
			for ; len(rest) > 0 && rest[0].End < to; rest = rest[1:] {
				if rest[0].Start >= from {
					within += rest[0].N
				}
			}
			if within > (k+1)*n {
				c.violatedAt(to, "rate", v.name, "%d permits were granted within %v from %d on, where the rate allows %d", within, span, from, (k+1)*n)
				return
			}
		}
	}
}

// fences checks the writes to a guarded resource. A write rejected for a stale token must come from a hold that has
// ended, and no two owners may share a token. Tokens may decrease after data loss, because the workers don't raise
// them as an application should.
func (c *check) fences(v *view) {
	holds := make(map[key]*Op)
	for i := range c.history.Ops {
		if op := &c.history.Ops[i]; op.Kind == Fenced && op.acquires() {
			holds[key{op.Process, op.ID}] = op
		}
	}
	losses := c.history.losses()
	began := make(map[string]int64) // a loss before a name's first use doesn't affect it
	for i := range c.history.Ops {
		if op := &c.history.Ops[i]; op.Kind == Fenced {
			if first, ok := began[op.Name]; !ok || op.Start < first {
				began[op.Name] = op.Start
			}
		}
	}
	owners := make(map[int64]*Op)
	for _, op := range v.ops {
		hold := holds[key{op.Process, op.Hold}]
		if op.Call != Write || hold == nil {
			continue
		}
		fell := slices.ContainsFunc(losses, func(l loss) bool {
			return l.from <= op.End && l.to > began[hold.Name] && l.scope.concerns(hold.Name)
		})
		if fell {
			continue
		}
		switch op.Outcome {
		case Done:
			if other := owners[op.Token]; other != nil && other.Owner != op.Owner {
				c.violated("fence", hold.Name, "two owners have written with token %d: %s, and %s", op.Token, other, op)
			}
			owners[op.Token] = op
		case Refused:
			if hold.Seen > op.End {
				c.violated("fence", hold.Name, "%s: a newer holder had written, and yet the hold was certain until %d", op, hold.Seen)
			}
		}
	}
}

// order checks that a fair lock is FIFO. A waiter seen in the queue, if it acquires at all, does so before all later
// callers. There are four exceptions:
//
//   - The waiter was unresponsive for long enough to lose its ticket.
//   - The holder re-enters.
//   - The waiter was overtaken in the last quarter of its context's time, in which FairLock may pass it over.
//   - The waiter learned of its grant only after the lease expired, which costs it the ticket. Nobody else holds the
//     lock during that lease.
func (c *check) order(v *view) {
	enters := make(map[*Op]bool) // re-entries, as far as known
	owners := make(map[string]bool)
	for _, op := range v.ops {
		if op.acquires() && op.Outcome == Done {
			enters[op], owners[op.Owner] = owners[op.Owner], true
		}
	}
	for i, first := range v.ops {
		if first.Queue == 0 || first.Outcome != Done || time.Duration(first.End-first.Start) > c.Beat-rounding {
			continue
		}
		if slices.ContainsFunc(v.losses, func(l loss) bool { return l.from <= first.End && l.to >= first.Start }) {
			continue
		}
		for _, later := range v.ops[i:] {
			if later.Start <= first.Queue || !later.acquires() || later.Outcome != Done || later.resumes() || enters[later] || later.Owner == first.Owner || later.Start > first.End {
				continue
			}
			c.verdict.Queued++
			if later.End < first.End && !first.isInLastQuarter(later.End) && !v.idle(first.Queue, later.End, first.Lease-rounding) {
				c.violatedAt(first.End, "queue", v.name, "%s: was in the queue at %d, and yet was overtaken by %s", first, first.Queue, later)
			}
		}
	}
}

// isInLastQuarter reports whether the call has a deadline, and at most a quarter of its time is left at the given time.
func (op *Op) isInLastQuarter(at int64) bool {
	return op.Deadline != 0 && op.Deadline-at <= (op.Deadline-op.Start)/4
}

// minHoldTimes finds acquisitions during another hold's minimum hold time. ForceUnlock, data loss and a downgrade end that
// time. An earlier holder that has not yet noticed a ForceUnlock may still re-enter locally.
func (c *check) minHoldTimes(v *view) {
	for _, a := range v.ops {
		if a.AtLeast == 0 || a.Outcome != Done || !a.acquires() {
			continue
		}
		until := After(a.Start, a.AtLeast-a.AtLeast/drift-rounding)
		i := slices.IndexFunc(v.ops, func(op *Op) bool {
			return op.releases() && op.Process == a.Process && op.Hold == a.ID && op.Outcome == Done
		})
		goesOn := func(op *Op) bool { return op.Call == Read && op.Process == a.Process && op.Start < until }
		if i < 0 || slices.ContainsFunc(v.ops, goesOn) || slices.ContainsFunc(v.losses, func(l loss) bool { return l.from <= until && l.to >= a.Start }) {
			continue
		}
		for _, b := range v.ops {
			if b.acquires() && !b.resumes() && b.Outcome == Done && b.Start > v.ops[i].End && b.End < until && !v.reenters(b) {
				c.violatedAt(b.End, "at least", v.name, "%s: it was to stay taken for %v, and yet %s", a, a.AtLeast, b)
			}
		}
	}
}

// reenters reports whether the owner of an acquisition believed that it already held the lock.
func (v *view) reenters(b *Op) bool {
	return slices.ContainsFunc(v.ops, func(a *Op) bool {
		return a.acquires() && a.Outcome == Done && a.Process == b.Process && a.Owner == b.Owner && a.End < b.Start &&
			!slices.ContainsFunc(v.ops, func(op *Op) bool {
				return op.releases() && op.Process == a.Process && op.Hold == a.ID && op.Start < b.Start
			})
	})
}

// idle reports whether a period has a gap of at least d without a known holder.
func (v *view) idle(from, to int64, d time.Duration) bool {
	var known []span
	for _, op := range v.ops {
		if op.acquires() && op.Outcome == Done {
			known = append(known, span{op.End, max(op.End, op.Seen)})
		}
	}
	slices.SortFunc(known, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, k := range append(known, span{to, to}) {
		if time.Duration(min(k.from, to)-from) >= d {
			return true
		}
		from = max(from, k.to)
	}
	return false
}

// hangs finds calls that exceeded their bound plus the grace period, counted from their start or from the end of the
// last fault that affected them. An unbounded call waits for others to release. It hangs if, without a fault, nobody
// can have held the name for a whole grace period.
func (c *check) hangs(v *view) {
	var held []span
	for _, op := range v.ops {
		killed := c.killed(op.Process)
		if op.Outcome == Open {
			if killed == 0 {
				c.violated("hang", v.name, "%s: it has no end, although its process was not killed", op)
			} else if late := time.Duration(killed - c.calm(op, op.Start, killed)); op.Bound > 0 && late > op.Bound+c.Grace {
				c.violated("hang", v.name, "%s: it may take %v, and had no end when its process was killed, %v from the end of the last fault on", op, op.Bound, late)
			}
			continue
		}
		if op.Bound > 0 {
			if late := time.Duration(op.End - c.calm(op, op.Start, op.End)); late > op.Bound+c.Grace {
				c.violatedAt(op.End, "hang", v.name, "%s: it may take %v, and took %v from the end of the last fault on", op, op.Bound, late)
			}
			continue
		}
		if op.isRead() || op.releases() || op.Kind == Latch || op.Kind == Limiter {
			continue
		}
		if held == nil {
			held = c.held(v)
		}
		spans := held
		if len(op.Names) > 1 { // it waits for the others, too
			spans = c.held(c.about(op.Names, v))
		}
		from := op.Start
		for _, h := range append(spans, span{op.End, op.End}) {
			if h.to <= from {
				continue
			}
			if gap := min(h.from, op.End); gap > from && time.Duration(gap-c.calm(op, from, gap)) > c.Grace {
				c.violatedAt(gap, "hang", v.name, "%s: nobody held it from %d to %d", op, from, gap)
				break
			}
			from = max(from, h.to)
			if from >= op.End {
				break
			}
		}
	}
}

// calm returns the time within a period after which no fault affected a call. A bounded call does not depend on what
// other processes hold, so pausing those does not affect it.
func (c *check) calm(op *Op, from, to int64) int64 {
	for _, e := range c.history.Events {
		if op.Bound > 0 && e.Process != nil && *e.Process != op.Process {
			continue
		}
		if s := e.span(); !e.Harmless && !e.Killed && s.from < to && s.to > from {
			from = max(from, min(s.to, to))
		}
	}
	return from
}

// killed returns when a process was killed; 0 if it was not.
func (c *check) killed(process int) int64 {
	for _, e := range c.history.Events {
		if e.Killed && e.Process != nil && *e.Process == process {
			return e.Begin
		}
	}
	return 0
}

// about returns a combined view of several names.
func (c *check) about(names []string, v *view) *view {
	all := &view{leases: v.leases}
	for i := range c.history.Ops {
		op := &c.history.Ops[i]
		if slices.ContainsFunc(op.AllNames(), func(n string) bool { return slices.Contains(names, n) }) {
			all.ops = append(all.ops, op)
		}
	}
	return all
}

// held returns the periods in which a name may have been held, sorted by start. A period starts half a grace period
// before a successful acquisition ended (a slower reply implies a fault), or at the start of an acquisition whose
// outcome is unknown. It ends one lease after the release or the last observation.
func (c *check) held(v *view) []span {
	given := make(map[key]int64)
	for _, op := range v.ops {
		if op.releases() && op.Outcome != Open {
			given[key{op.Process, op.Hold}] = op.End
		}
	}
	var all []span
	for _, op := range v.ops {
		if !op.acquires() || op.Outcome == Refused {
			continue
		}
		lease := max(op.Lease, v.leases[key{op.Process, op.ID}])
		s := span{op.Start, given[key{op.Process, op.ID}]}
		if op.Outcome == Done {
			s.from = max(op.Start, op.End-int64(c.Grace/2))
		}
		if s.to == 0 || op.Outcome != Done {
			s.to = max(op.End, op.Seen, c.killed(op.Process))
		}
		if s.to > math.MaxInt64-int64(lease) {
			s.to = math.MaxInt64 - int64(lease)
		}
		s.to = max(After(s.to, lease), After(op.End, op.AtLeast)) // after a release without a reply, the lease has to expire
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	return all
}
