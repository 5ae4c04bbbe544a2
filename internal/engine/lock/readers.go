package lock

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// The readers of a client share its claim. One acquire asks for all readers that wait. For a time slice after a
// reply that confirmed the claim and showed no waiting writer, readers don't wait for a command in flight.
// They join in memory, and the next update stores their number.

// gatherReadersLocked makes c, an acquire for the first reader, ask for all readers.
func (e *entry) gatherReadersLocked(c *command) {
	c.readers = slices.Collect(c.line.waiting())
	for _, w := range c.readers[1:] {
		c.args.add(Read, 1, w.req.keyTTL())
	}
}

// onReadersGrantedLocked handles a successful acquire for readers. If several have entered together, the next
// update waits a moment. They often leave together, and an update in flight would delay their release.
func (e *entry) onReadersGrantedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	before := c.args.Reads - len(c.readers)
	e.onReadersConfirmedLocked(now, c, sentAt, res)
	if before == 0 && e.grants.len() > 1 {
		e.active.updateAt = now.Add(e.svc.Runner.RoundTrip() / 4)
	}
}

// onReadersConfirmedLocked handles a successful acquire or update. Unless a writer waits, it lets readers join in
// memory, beginning with those that arrived while the command was in flight.
func (e *entry) onReadersConfirmedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	if c.args.Writes > 0 || !e.claim.kind.sharesHolderID() || res.writerWaits {
		e.claim.shareUntil(time.Time{})
		return
	}
	e.claim.shareUntil(sentAt.Add(sched.Slice(e.svc.Runner.RoundTrip())))
	for _, w := range e.lineLocked(lineReaders).list() {
		if g := e.joinReadersLocked(now, &w.req); g != nil {
			e.finishWaiterLocked(w, g, nil)
		}
	}
}

// joinReadersLocked grants a read hold in memory. It returns nil if Redis must be asked.
func (e *entry) joinReadersLocked(now time.Time, req *request) *grant {
	switch {
	case req.line() != lineReaders || !e.claim.isSharedAt(now):
		return nil
	case !req.autoRenew || req.minHold > 0: // it needs its own TTL
		return nil
	case !e.lineLocked(lineExclusive).isEmpty() || e.holdsBlockLocked(Read): // a local writer waits or holds
		return nil
	case e.transfer != nil || !e.leaseIsFreshLocked(now):
		return nil
	case task.IsClosed(e.svc.Drain.Stopped): // only a waiter checks after its grant whether Shutdown refuses it
		return nil
	}
	g := e.addGrantInMemoryLocked(now, req, e.liveEnclosingLocked(&req.scope))
	e.wakeSenderLocked()
	return g
}
