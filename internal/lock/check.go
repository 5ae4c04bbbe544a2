package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/watchdog"
)

// A fixed lease isn't renewed, so no renewal would reveal that Redis has lost the lock. The claim is checked instead.
// A fixed lease is also used as a cooldown that nobody looks at, so the checks begin only when a loss would matter:
// when the context of such a hold is requested, or when a local call is blocked or refused. They end with the last
// fixed lease. All grants share the claim's holder ID, so one check covers them all.

// claimCheck is the periodic check of a claim.
type claimCheck struct {
	core.Check
	entry *entry
}

// startCheckLocked begins to check the claim, if it has a fixed lease and isn't checked yet.
func (e *entry) startCheckLocked() {
	fixed := e.leases.fixed
	if fixed == nil || fixed.soonest.Len() == 0 || fixed.check != nil {
		return
	}
	c := &claimCheck{entry: e}
	c.Lease = watchdog.Lease{Name: e.name, Key: e.id.key, Field: e.claim.holderID, Renew: e.claim.kind.Renewal, Holder: c}
	fixed.check = c
	confirmedAt, _ := fixed.soonest.leases[0].Present()
	e.svc.StartCheck(&c.Check, confirmedAt)
}

// stopCheckIfUnusedLocked ends the checks if no fixed lease is left.
func (e *entry) stopCheckIfUnusedLocked() {
	if fixed := e.leases.fixed; fixed != nil && fixed.soonest.Len() == 0 && fixed.check != nil {
		e.svc.StopCheck(&fixed.check.Check)
		fixed.check = nil
	}
}

// LeaseEnded implements watchdog.Holder: Redis doesn't have the claim.
func (c *claimCheck) LeaseEnded(_ *watchdog.Lease, cause error) {
	e := c.entry
	e.lock()
	defer e.unlock()
	now := time.Now()
	e.expireLocked(now) // a check that ran after the lease is no loss
	if e.leases.fixed.check == c {
		e.onGoneLocked(now, cause)
	}
}
