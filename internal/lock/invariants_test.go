package lock

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// consistentEntry returns an entry that has something in each of its lists, and violates no invariant.
func consistentEntry() *entry {
	kind := &Kind{}
	waiterIn := func(state waiterState) *waiter { return &waiter{req: request{kind: kind}, state: state} }
	return &entry{
		name:    "name",
		claim:   claim{owned: true},
		grants:  []*grant{{kind: kind, state: grantActive}, {kind: kind, state: grantLocal}, {kind: kind, state: grantPending}},
		lapsed:  []*grant{{kind: kind, state: grantEnded}},
		waiters: []*waiter{waiterIn(waiterWaiting)},
		pending: []*pendingOp{
			{kind: opReenter, waiter: waiterIn(waiterReentering)},
			{kind: opRollback, waiter: waiterIn(waiterUndoing)},
			{kind: opRelease},
		},
		sending: true,
		active:  &activity{},
	}
}

func TestCheckInvariantsDetectsEachViolation(t *testing.T) {
	require.NoError(t, (&entry{}).checkInvariantsLocked())
	require.NoError(t, consistentEntry().checkInvariantsLocked())

	for _, c := range []struct {
		name    string
		violate func(*entry)
		want    string
	}{
		{"live grant without a claim", func(e *entry) { e.claim, e.lapsed = claim{}, nil }, "without an owned claim"},
		{"lapsed grant without a claim", func(e *entry) { e.claim, e.grants = claim{}, nil }, "without an owned claim"},
		{"oldest grant is local", func(e *entry) { e.grants[0].state = grantLocal }, "oldest grant"},
		{"ended grant is listed", func(e *entry) { e.grants[1].state = grantEnded }, "listed as live"},
		{"lapsed grant is live", func(e *entry) { e.lapsed[0].state = grantActive }, "listed as lapsed"},
		{"queued waiter is done", func(e *entry) { e.waiters[0].state = waiterDone }, "local queue is done"},
		{"re-entry's waiter is undoing", func(e *entry) { e.pending[0].waiter.state = waiterUndoing }, "reenter is undoing"},
		{"rollback's waiter is canceled", func(e *entry) { e.pending[1].waiter.state = waiterCanceled }, "rollback is canceled"},
		{"release has a waiter", func(e *entry) { e.pending[2].waiter = e.pending[0].waiter }, "release is reentering"},
		{"waiter without an activity", func(e *entry) { e.active, e.sending = nil, false }, "without an activity"},
		{"sender without an activity", func(e *entry) { e.active, e.waiters = nil, nil }, "without an activity"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := consistentEntry()
			c.violate(e)
			require.ErrorContains(t, e.checkInvariantsLocked(), c.want)
		})
	}
}

func TestUnlockPanicsWithTheStateOfAnInconsistentEntry(t *testing.T) {
	e := &entry{name: "name", grants: []*grant{{kind: &Kind{}, state: grantActive}}}
	e.lock()
	require.PanicsWithValue(t, `lock "name": grants without an owned claim: claim=none grants=[write:active]`, e.unlock)
}
