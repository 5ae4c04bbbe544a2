package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// consistentEntry returns an entry that has something in each of its lists, and violates no invariant.
func consistentEntry(t *testing.T) *entry {
	e := newHoldTree(t, "a write; b write in a").entry
	e.claim.owned, e.sending = true, true
	kind := &Kind{Queue: &Queue{TicketTimeout: func(time.Duration) time.Duration { return time.Minute }}}
	e.beginMarginLocked(time.Now(), &grant{kind: kind, state: grantEnded}, e.grants.first().lease)
	e.listWaiterLocked(&waiter{req: request{kind: kind, blocks: true}, line: e.ensureLineLocked(lineFair)})
	waiterIn := func(state waiterState) *waiter { return &waiter{req: request{kind: kind}, state: state} }
	e.pending = []*pendingOp{
		{kind: opReenter, waiter: waiterIn(waiterReentering)},
		{kind: opRollback, waiter: waiterIn(waiterUndoing)},
		{kind: opRelease},
	}
	return e
}

func TestCheckInvariantsDetectsEachViolation(t *testing.T) {
	require.NoError(t, (&entry{}).checkInvariantsLocked())
	require.NoError(t, consistentEntry(t).checkInvariantsLocked())

	for _, c := range []struct {
		name    string
		violate func(*entry)
		want    string
	}{
		{"live grant without a claim", func(e *entry) { e.claim, e.lapsed = claim{}, nil }, "without an owned claim"},
		{"lapsed grant without a claim", func(e *entry) { e.claim, e.grants = claim{}, grantSet{} }, "without an owned claim"},
		{"ended grant is counted", func(e *entry) { e.grants.last().state = grantEnded }, "grants are miscounted"},
		{"live grant on a stopped lease", func(e *entry) { e.grants.last().lease.stopped = true }, "a lease that doesn't count it"},
		{"lapsed grant is live", func(e *entry) { e.lapsed.first().state = grantActive }, "listed as lapsed"},
		{"waiter outside its line is counted", func(e *entry) { w := e.active.waiters.anyWaiter(); w.line.Leave(w) }, "waiters are miscounted"},
		{"fair waiter's ticket is gone", func(e *entry) { e.active.waiters.anyWaiter().ticket.state = ticketGone }, "has no ticket"},
		{"waiter's line is poisoned", func(e *entry) { e.active.waiters.anyWaiter().line = &line{id: lineCount} }, "a line that has ended"},
		{"re-entry's waiter is undoing", func(e *entry) { e.pending[0].waiter.state = waiterUndoing }, "reenter is undoing"},
		{"rollback's waiter is canceled", func(e *entry) { e.pending[1].waiter.state = waiterCanceled }, "rollback is canceled"},
		{"release has a waiter", func(e *entry) { e.pending[2].waiter = e.pending[0].waiter }, "release is reentering"},
		{"sender without an activity", func(e *entry) { e.active = nil }, "without an activity"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := consistentEntry(t)
			c.violate(e)
			require.ErrorContains(t, e.checkInvariantsLocked(), c.want)
		})
	}
}

func TestUnlockPanicsWithTheStateOfAnInconsistentEntry(t *testing.T) {
	e := newHoldTree(t, "a write").entry
	e.name = "name"
	e.lock()
	require.PanicsWithValue(t, `lock "name": grants without an owned claim: claim=none grants=[write:active]`, e.unlock)
}
