package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
	"github.com/holdfast-go/holdfast/watchdog"
)

// A fixed lease isn't renewed, so no renewal would reveal that Redis has lost the lock. The claim is checked instead.
// A fixed lease is also used as a cooldown that nobody looks at, so it is checked only while a loss would matter: once
// per period while the context of such a hold has been requested or a local call waits, and once after a local call was
// refused. All grants share the claim's holder ID, so one check covers them all.

// claimCheck is the check of a claim.
type claimCheck struct {
	renewal.Check
	entry    *entry
	wantedAt time.Time // it goes on until an attempt that was sent since then is answered
}

// requestCheckLocked makes sure that the claim is checked, if it has a fixed lease. The check is due a period after the claim
// was last confirmed.
func (e *entry) requestCheckLocked(now time.Time) {
	fixed := e.leases.fixed
	if fixed == nil || fixed.soonest.Len() == 0 {
		return
	}
	if fixed.check == nil {
		c := &claimCheck{entry: e}
		c.Lease = watchdog.Lease{Name: e.name, Key: e.id.key, Field: e.claim.holderID, Renew: e.claim.kind.Renewal, Holder: c}
		fixed.check = c
		grantedAt, _ := fixed.soonest.leases[0].Present()
		e.svc.Renewer.StartCheck(&c.Check, task.Later(grantedAt, fixed.checkedAt))
	}
	fixed.check.wantedAt = now
}

// watchLocked keeps the claim checked for as long as the fixed lease l lasts.
func (e *entry) watchLocked(now time.Time, l *heldLease) {
	if !l.fixed.isWatched {
		l.fixed.isWatched = true
		e.leases.fixed.watched++
	}
	e.requestCheckLocked(now)
}

// stopCheckIfUnusedLocked ends the checks if no fixed lease is left.
func (e *entry) stopCheckIfUnusedLocked() {
	if fixed := e.leases.fixed; fixed != nil && fixed.soonest.Len() == 0 && fixed.check != nil {
		e.stopCheckLocked()
	}
}

func (e *entry) stopCheckLocked() {
	e.svc.Renewer.StopCheck(&e.leases.fixed.check.Check)
	e.leases.fixed.check = nil
}

// Confirmed implements renewal.Checked. It ends the checks unless something needs another.
func (c *claimCheck) Confirmed(askedAt time.Time) {
	e := c.entry
	e.lock()
	defer e.unlock()
	fixed := e.leases.fixed
	if fixed.check != c {
		return
	}
	fixed.checkedAt = task.Later(fixed.checkedAt, askedAt)
	if fixed.watched == 0 && e.waiterCountLocked() == 0 && !c.wantedAt.After(askedAt) {
		e.stopCheckLocked()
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
