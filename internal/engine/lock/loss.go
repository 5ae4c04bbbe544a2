package lock

import (
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/watchdog"
)

// A hold ends without its holder's doing in two ways. In an expiry, its lease passes its local deadline: only the
// grants on that lease end, and the claim lasts for their safety margin (margin.go). In a loss, Redis reports
// that the key is missing or belongs to somebody else: the claim and all grants end at once.

// isExpiry reports whether cause is the expiry of a lease.
func isExpiry(cause error) bool { return errors.As(cause, new(*watchdog.RanOutError)) }

// expireLocked ends the grants whose lease or limit has passed, without waiting for a timer.
func (e *entry) expireLocked(now time.Time) {
	e.endMarginsLocked(now)
	for l := e.leases.passed(now); l != nil; l = e.leases.passed(now) {
		e.expireLeaseLocked(now, l)
	}
	e.endOverdueLocked(now)
}

// expireLeaseLocked ends a lease whose deadline has passed.
func (e *entry) expireLeaseLocked(now time.Time, l *heldLease) {
	l.Close()
	e.onLeaseExpiredLocked(now, l, l.RanOut())
	e.wakeSenderLocked() // the watchdog won't report a closed lease
}

// onLeaseExpiredLocked ends the grants on an expired lease, and starts their safety margin.
func (e *entry) onLeaseExpiredLocked(now time.Time, l *heldLease, cause error) {
	grants := &e.grants.roster
	if !l.isRenewed() {
		grants = &l.fixed.grants
	}
	for _, g := range grants.list() {
		if g.lease == l && g.isLive() {
			e.lapseLocked(now, g, l, cause)
		}
	}
	e.endMarginsLocked(now)
}

// onKeyMissingLocked handles a reply that this client doesn't hold the lock. Expiry is checked first, because
// a release that arrives after its lease has expired is no loss (completeReleasesLocked).
func (e *entry) onKeyMissingLocked(now time.Time) {
	e.expireLocked(now)
	if e.claim.owned {
		e.loseClaimLocked(now, e.errKeyMissing())
	}
}

// onGoneLocked handles a renewal or a check that didn't find the claim.
func (e *entry) onGoneLocked(now time.Time, cause error) {
	if e.transfer != nil { // it may have run after the transfer, whose reply decides
		e.transfer.deferredLoss = cause
	} else {
		e.loseClaimLocked(now, cause)
	}
	e.wakeSenderLocked()
}

// loseClaimLocked ends the claim, and with it all grants and pending operations.
func (e *entry) loseClaimLocked(now time.Time, cause error) {
	e.claim.lost(now)
	e.dropMarginsLocked() // other clients can acquire already
	if e.transfer != nil {
		e.finishTransferLocked(e.errNotHeld(errs.Lost))
	}
	e.revokeGrantsLocked(now, cause)
	e.claim.dropReservation() // after the grants, whose end raises it
	e.completeOpsLocked(e.pending, e.errNotHeld(errs.Lost))
	e.attemptAllLocked() // the lock may be free, and nobody has published that
}

// revokeGrantsLocked ends all grants, the newest first.
func (e *entry) revokeGrantsLocked(now time.Time, cause error) {
	for e.grants.len() > 0 {
		e.revokeGrantLocked(now, e.grants.last(), cause)
	}
}

// revokeGrantLocked ends a live grant that its holder didn't release, and reports that.
func (e *entry) revokeGrantLocked(now time.Time, g *grant, cause error) {
	previous := e.endGrantLocked(g, cause)
	e.stopLeaseIfUnusedLocked(g.lease)
	e.failOpsOfLocked(now, g)
	if previous == grantPending { // no caller has it
		return
	}
	g.loss = e.table.losses.add(g)
	e.cancelContextLocked(g, cause)
	e.afterUnlockLocked(func() {
		g.logLoss(cause)
		g.tracker.Lost(cause)
	})
}

// errGoneAtRelease is the reason in the log for a loss that only the release has found.
var errGoneAtRelease = errors.New("it was gone at its release")

// logLoss logs that a grant has ended without a release. It must be called only once.
func (g *grant) logLoss(why error) {
	const message = "holdfast: hold lost"
	svc := g.entry.svc
	attrs := []any{"name", g.entry.name, "owner", g.holderID, "why", why}
	switch survives := g.majority.SurvivesLoss(); {
	case errors.Is(why, errs.ErrClosed):
	case survives:
		svc.Notify.Log.Warn("holdfast: a member of a quorum was lost, but a majority is left", attrs...)
	case isExpiry(why) && !g.lease.isRenewed():
		svc.Notify.LogExpiry(slog.LevelError, g.callSite, message, attrs...)
	default:
		svc.Notify.LogAboutHold(slog.LevelError, g.callSite, message, attrs...)
	}
}
