package history

import (
	"slices"
	"strings"
	"time"
)

// aftermath is how long a fault may have effects after it ends, while clients reconnect and retry. A new process has
// the same time to connect.
const aftermath = 2 * time.Second

// errors finds missing replies and losses that no fault explains. A fault of the servers, the links or the process
// itself counts, as does a stall. It may date from aftermath before the call started, or from a lease plus aftermath
// before the loss was reported. Canceled calls and expired fixed leases need no explanation.
func (c *check) errors() {
	began := make(map[int]int64)
	holds := make(map[key]*Op)
	type entry struct {
		process int
		owner   string
	}
	first := make(map[entry]int64) // each owner's first lost hold
	leases := c.leases()
	for i := range c.history.Ops {
		op := &c.history.Ops[i]
		if at, ok := began[op.Process]; !ok || op.Start < at {
			began[op.Process] = op.Start
		}
		if !op.acquires() {
			continue
		}
		holds[key{op.Process, op.ID}] = op
		if e := (entry{op.Process, op.Owner}); op.Told != 0 && op.Owner != "" {
			if at, ok := first[e]; !ok || op.Start < at {
				first[e] = op.Start
			}
		}
	}
	// If a hold's context ended with that of the enclosing hold, it may have been lost at any time since.
	lost := func(hold *Op, at int64) {
		lease := max(hold.Lease, leases[key{hold.Process, hold.ID}])
		switch outer, ok := first[entry{hold.Process, hold.Owner}]; {
		case ok && outer < hold.Start: // the context of this hold is a child of that one's
		case hold.Fixed && at >= After(hold.Start, hold.Lease-hold.Lease/50-min(jump, hold.Lease/4)):
		case c.explained(hold.Process, began, max(hold.Start, min(After(at, -lease), max(hold.Seen, hold.End))), at):
		default:
			c.violatedAt(at, "unexplained", strings.Join(hold.AllNames(), ", "), "%s: lost at %d, and there was no fault: %s", hold, at, hold.Cause)
		}
	}
	for i := range c.history.Ops {
		op := &c.history.Ops[i]
		if op.Process == Judge {
			continue
		}
		if op.Told != 0 {
			lost(op, op.Told)
		}
		switch hold := holds[key{op.Process, op.Hold}]; {
		case op.Outcome == Unknown && !op.Left && !c.explained(op.Process, began, op.Start, op.End):
			c.violatedAt(op.End, "unexplained", strings.Join(op.AllNames(), ", "), "%s: %s, and there was no fault", op, op.Error)
		case op.Outcome == Lost && hold != nil && hold.Told == 0:
			lost(hold, op.End)
		}
	}
}

// explained reports whether a process had a fault, or had just started, during a period or shortly before it.
func (c *check) explained(process int, began map[int]int64, from, to int64) bool {
	from = After(from, -aftermath)
	return from < began[process] || slices.ContainsFunc(c.history.Events, func(e Event) bool {
		s := e.span()
		if e.Restarts && e.End != 0 {
			s.to = After(s.to, restartFoundWithin+restartPause)
		}
		return !e.Killed && (!e.Harmless || e.What == Stall) && (e.Process == nil || *e.Process == process) && s.from <= to && s.to >= from
	})
}

// leases returns the longest extension of each hold.
func (c *check) leases() map[key]time.Duration {
	all := make(map[key]time.Duration)
	for i := range c.history.Ops {
		if op := &c.history.Ops[i]; op.Call == Extend {
			k := key{op.Process, op.Hold}
			all[k] = max(all[k], op.Lease)
		}
	}
	return all
}
