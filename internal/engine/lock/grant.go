package lock

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/watchdog"
)

// grantState is where a hold is in its life.
type grantState uint8

const (
	grantPending grantState = iota // a re-entry that Redis must confirm; no caller has it yet
	grantActive                    // counted in Redis, or about to be
	grantEnded                     // grant.cause says why
)

func (s grantState) String() string {
	return [...]string{grantPending: "pending", grantActive: "active", grantEnded: "ended"}[s]
}

// grant is one hold, as the entry knows it. Every grant begins in addGrantLocked and ends in endGrantLocked.
type grant struct {
	entry      *entry
	kind       *Kind
	scope      owner.Scope // of the call that acquired it
	seq        uint64      // orders the grants of all entries
	root       *grant      // its outermost ancestor, or itself
	holderID   string
	token      int64
	since      time.Time
	callSite   hold.CallSite
	callerDone <-chan struct{} // of the context of that call
	tracker    *notify.Tracker // nil if there is no observer
	majority   *hold.Majority  // nil unless it is a member of a quorum
	role       hold.Role
	origin     lease.Origin // of that call

	ended atomic.Bool                // mirrors grantEnded for readers without the mutex
	limit atomic.Pointer[grantLimit] // nil unless it is live and has one; set under the mutex

	// Guarded by the entry's mutex.
	state          grantState
	isParent       bool         // another grant has re-entered it
	hasRead        bool         // it is the root of a read hold that has re-entered
	releasing      bool         // an Unlock is canceling its context before a handoff; stays set
	isInterrupted  bool         // Shutdown has canceled its context, which may not exist yet
	parent         *grant       // the nearest hold that it re-entered and that was live when last checked; may be nil
	lostReentries  []*grant     // those that lapsed while it was live, until they are unlocked; see lapsed_reentry.go
	chain          counts       // live grants among it and its ancestors, as of chainEpoch
	chainEpoch     uint64       // see grantSet.epoch
	cause          error        // why it ended
	loss           *loss        // its record in the table, if it was lost
	isUnlockedLoss bool         // it was lost, and its caller has unlocked it; see also losses.isUnlocked
	lease          *heldLease   // fixed once a caller has the grant; may be claim.renewedLease
	margin         *heldLease   // whose safety margin it is in; nil unless it is lapsed
	reservedUntil  serverMillis // end of its minimum hold time
	cancel         context.CancelCauseFunc
	leak           leakCheck
}

func (g *grant) String() string { return fmt.Sprintf("%v:%v", g.kind.Mode, g.state) }

// Scope implements owner.Hold.
func (g *grant) Scope() *owner.Scope { return &g.scope }

func (g *grant) isLive() bool { return g.state != grantEnded }

func (g *grant) isListed() bool { return g.isLive() }

// addGrantLocked creates a grant. The caller gives it a lease.
func (e *entry) addGrantLocked(now time.Time, req *request, parent *grant, token int64, state grantState) *grant {
	about := req.subject(e.name)
	about.Owner = e.claim.holderID
	g := &grant{
		entry:      e,
		kind:       req.kind,
		scope:      req.scope,
		parent:     parent,
		holderID:   e.claim.holderID,
		token:      token,
		since:      now,
		callSite:   req.callSite,
		callerDone: req.callerDone,
		role:       req.role,
		origin:     req.origin,
		majority:   req.majority,
		state:      state,
		tracker:    e.svc.Notify.NewTracker(about, now),
	}
	e.grants.add(g)
	e.svc.Drain.HoldBegan(g.forDrain())
	if parent != nil && parent.maxHold().IsSet() { // the parent may be released first
		e.setLimitLocked(now, g, parent.maxHold())
	}
	e.nestOwnersWaitersLocked(g)
	return g
}

// addGrantInMemoryLocked creates a grant that relies on the claim's renewed lease.
func (e *entry) addGrantInMemoryLocked(now time.Time, req *request, parent *grant) *grant {
	g := e.addGrantLocked(now, req, parent, e.tokenForLocked(req), grantActive)
	g.useLease(e.claim.renewedLease)
	return g
}

// useLease makes a live grant rely on l instead of its previous lease, if it had one.
func (g *grant) useLease(l *heldLease) {
	if g.lease != nil {
		g.lease.users[g.kind.Mode]--
	}
	g.lease = l
	l.users[g.kind.Mode]++
	if !l.isRenewed() {
		l.fixed.grants.push(g)
	}
}

// attachLeaseLocked activates a grant that Redis has confirmed, and gives it its lease and minimum hold time.
// The lease is the TTL in the reply, counted from sentAt.
func (e *entry) attachLeaseLocked(g *grant, req *request, sentAt time.Time, res result) {
	g.state = grantActive
	e.grants.reserve(g, req.resume.reservedUntil)
	if req.minHold > 0 && !req.minHoldDeferred {
		e.grants.reserve(g, res.serverTime.add(req.minHold))
	}
	borrowed := g.lease // a pending grant uses its parent's
	g.useLease(e.leaseForLocked(req, sentAt, res.ttl))
	if req.keyTTL()-res.ttl > deadlineSlack/2 { // the command was slow, or the clock estimate was behind
		e.addOpLocked(&pendingOp{kind: opTopUp, grant: g, lease: req.lease})
	}
	e.svc.Renewer.Keep(&g.lease.Lease)
	e.stopLeaseIfUnusedLocked(borrowed)
}

// leaseForLocked returns the lease for a new grant: the shared one if it is auto-renewed, or else its own.
func (e *entry) leaseForLocked(req *request, sentAt time.Time, ttl time.Duration) *heldLease {
	shared := e.claim.renewedLease
	if req.autoRenew && shared != nil && shared.Extend(sentAt, ttl) {
		return shared
	}
	l := &heldLease{entry: e}
	l.Lease = watchdog.Lease{Name: e.name, Key: e.id.key, Kind: req.kind.ID, Field: e.claim.holderID, Holder: l}
	if req.autoRenew {
		l.Renew = req.kind.Renewal
		e.claim.setRenewedLease(l)
	} else {
		l.fixed = &fixedLease{mode: req.kind.Mode}
	}
	l.Extend(sentAt, req.usableTTL(ttl))
	e.leases.add(l)
	return l
}

// stopLeaseIfUnusedLocked stops a lease that no live grant uses. l may be nil.
func (e *entry) stopLeaseIfUnusedLocked(l *heldLease) {
	if l == nil || l.users.total() > 0 || l.stopped {
		return
	}
	l.stopped = true
	e.leases.remove(l)
	e.claim.leaseStopped(l)
	l.Close()
	e.svc.Renewer.Watchdog.Stop(&l.Lease)
	e.stopCheckIfUnusedLocked()
}

// endGrantLocked ends a grant, unless it has ended already, and returns its previous state.
func (e *entry) endGrantLocked(g *grant, cause error) (previous grantState) {
	previous = g.state
	if previous == grantEnded {
		return previous
	}
	e.grants.end(g)
	e.svc.Drain.HoldEnded(g.seq)
	g.passLostReentries()
	g.cause = cause
	g.lease.users[g.kind.Mode]--
	delete(g.lease.extended, g)
	g.ended.Store(true)
	e.stopLeakCheckLocked(g)
	e.removeLimitLocked(g)
	e.claim.reserve(g.reservedUntil)
	if e.grants.live[Write] == 0 && e.holdsLocked()[Read] > 0 { // after a downgrade, other clients may read
		e.claim.stopPassing()
	}
	return previous
}

// releaseGrantLocked ends a grant because its holder releases it. The hold is
// over whatever Redis replies, and the next waiter may get the lock by a local handoff.
func (e *entry) releaseGrantLocked(now time.Time, g *grant) {
	e.endGrantLocked(g, errs.ErrReleased)
	e.observeHoldLocked(now, g)
	e.handOffInMemoryLocked(now, g)
	e.stopLeaseIfUnusedLocked(g.lease)
	e.recordUnlockLocked(&g.scope)
	e.cancelContextLocked(g, errs.ErrReleased)
}

// cancelContextLocked cancels the context of a hold, if it has one, as soon as the mutex is released.
func (e *entry) cancelContextLocked(g *grant, cause error) {
	if g.cancel != nil {
		e.effects.cancels = append(e.effects.cancels, cancellation{g.cancel, cause})
	}
}

// recordUnlockLocked remembers that a hold of scope was unlocked, so that a second Unlock(ctx) of its explicit owner can say so.
func (e *entry) recordUnlockLocked(scope *owner.Scope) {
	if o := scope.Owner; o != nil {
		e.table.unlocked.set(ownerKey{e.id, o.ID()}, true)
	}
}

// unlockEndedLocked records that the caller of an ended grant has unlocked it, and so knows of any loss.
func (e *entry) unlockEndedLocked(g *grant) {
	g.forgetLostReentry()
	g.isUnlockedLoss = !errors.Is(g.cause, errs.ErrReleased)
	e.table.losses.remove(g.loss)
	e.recordUnlockLocked(&g.scope)
}

// reserveLocked gives g a minimum hold time of at least d from now.
func (e *entry) reserveLocked(now time.Time, g *grant, d time.Duration) {
	e.grants.reserve(g, e.serverTime(now).add(d))
	start, length := g.lease.Present()
	// If this process dies, only the key's TTL keeps the lock reserved. So raise the TTL unless it already covers d, give or
	// take the error of the clock estimate.
	if keyExpiry := start.Add(length); keyExpiry.Add(deadlineSlack / 2).Before(now.Add(d)) {
		e.addOpLocked(&pendingOp{kind: opMinHold, grant: g, leaseDeadline: g.lease.Deadline()})
		e.wakeSenderLocked()
	}
}

// reservedUntilLocked returns the end of the longest minimum hold time of live and ended grants, or 0 if that
// has passed.
func (e *entry) reservedUntilLocked(now time.Time) serverMillis {
	until := max(e.claim.reservedUntil, e.grants.reservedUntil())
	if until == 0 || until <= e.serverTime(now) {
		return 0
	}
	return until
}
