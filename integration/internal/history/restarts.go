package history

import (
	"slices"
	"time"
)

const (
	// restartPause is for how long a client grants nothing after it has found a restart.
	restartPause = 3 * time.Second
	// restartFoundWithin is how late an idle client may find it.
	restartFoundWithin = 30 * time.Second
)

// restartPauses finds a process that knew the server before a restart, and got a new hold in the pause after it. The server has
// restarted during the event, so the pause lasts from the event's end until at least restartPause after its start.
func (c *check) restartPauses(v *view) {
	if v.kind == Latch || v.kind == Limiter || v.kind == Register {
		return
	}
	isGrant := func(op *Op) bool { return op.acquires() && op.Outcome == Done }
	for _, l := range v.losses {
		for _, op := range v.ops {
			if !l.isRestart || !isGrant(op) || op.Start < l.to || op.End >= After(l.from, restartPause) || v.possession(op) < l.to {
				continue
			}
			if slices.ContainsFunc(v.ops, func(o *Op) bool { return isGrant(o) && o.Process == op.Process && o.End < l.from }) {
				c.violatedAt(op.End, "restart", v.name, "%v was granted %v after a restart began", op, time.Duration(op.End-l.from))
				return
			}
		}
	}
}
