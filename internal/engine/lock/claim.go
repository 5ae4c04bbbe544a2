package lock

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// claimState is what this client knows about its share of a lock in Redis.
type claimState uint8

const (
	// claimNone means that Redis holds nothing for this client.
	claimNone claimState = iota
	// claimOwned means that Redis granted the lock and no release has been sent since. Only an owned claim
	// can have live grants.
	claimOwned
	// claimUncertain means that Redis may hold something that nobody here wants. A release cleans it up.
	claimUncertain
)

func (s claimState) String() string {
	return [...]string{claimNone: "none", claimOwned: "owned", claimUncertain: "uncertain"}[s]
}

// claim is what Redis holds for this client. Only this file assigns its fields.
//
// A client starts to own a lock in acquired, and stops in exactly one of these:
//
//   - releaseSent: the last hold is over and the release is about to be sent. It doesn't wait for the reply.
//   - expired: the last hold's lease has expired, and its safety margin has passed or its holder has called
//     Hold.Unlock.
//   - lost: Redis reported that the key is missing or belongs to somebody else.
//   - transferTimedOut: a transfer back to a handle got no reply for a whole lease.
//   - clear: a transfer to a handle was confirmed, or the client was closed.
//
// The end of one hold doesn't end the claim: other holds may share it, and a local handoff passes it on.
type claim struct {
	owned         bool
	maybeReleased bool      // a command without a reply may have released it, so a missing key is no loss
	cleanupUntil  time.Time // until then, Redis may still have a key that this client must release

	kind          *Kind         // whose scripts acquired it
	holderID      string        // of the latest acquire or handoff
	firstHolderID string        // of the acquire that began the claim
	synced        counts        // hold counts that Redis confirmed last
	sent          counts        // those of the latest command that stores counts
	countsDueAt   time.Time     // re-entries need no update before then; zero unless they have changed the counts
	renewedLease  *heldLease    // shared by all auto-renewed grants; nil if there are none
	maxLease      time.Duration // longest lease requested under this claim
	keyExpiry     time.Time     // latest known expiry of the key
	reservedUntil serverMillis  // minimum hold time of the grants that have ended
	slice         time.Duration // length of this client's time slice
	sliceEnd      time.Time     // its end
	handoffsEnd   time.Time     // the end of its share of handoffRound
	handoffs      int           // that cmdHandoff has made
	passing       passing       // of the request for which holderID was made, unless stopPassing was called
	sharedUntil   time.Time     // readers may join in memory until then
}

// unknownCounts is claim.synced after a command without a reply. It differs from all real counts.
var unknownCounts = counts{-1, -1}

// state is derived, because time alone turns claimUncertain into claimNone.
func (c *claim) state(now time.Time) claimState {
	switch {
	case c.owned:
		return claimOwned
	case now.Before(c.cleanupUntil):
		return claimUncertain
	}
	return claimNone
}

func (c *claim) String() string {
	state := c.state(time.Now())
	switch {
	case state == claimOwned && c.synced == unknownCounts:
		return "owned(unsynced)"
	case state == claimOwned:
		return fmt.Sprintf("owned(w%d r%d)", c.synced[Write], c.synced[Read])
	case state == claimUncertain && c.maybeReleased:
		return "uncertain(maybe released)"
	}
	return state.String()
}

// acquired moves from none or uncertain to owned: Redis granted an acquire. It forgets the previous claim.
func (c *claim) acquired(now time.Time, req *request, holderID string, lease, slice time.Duration) {
	*c = claim{
		owned:         true,
		kind:          req.kind,
		holderID:      holderID,
		firstHolderID: holderID,
		maxLease:      lease,
		slice:         slice,
		sliceEnd:      now.Add(slice),
		handoffsEnd:   now.Add(slice),
		passing:       req.passing(),
	}
}

// acquireBusy moves from uncertain to none: another client holds the lock, so this one has no leftovers.
// An owned claim stays owned, as when a reader of this client tries to write.
func (c *claim) acquireBusy() {
	if !c.owned {
		c.cleanupUntil = time.Time{}
		c.maybeReleased = false
	}
}

// acquireUnconfirmed moves from none to uncertain: an acquire may have run, and its key would expire at
// expiry. An owned claim stays owned, with unknown counts.
func (c *claim) acquireUnconfirmed(expiry time.Time) {
	if c.owned {
		c.synced = unknownCounts
		return
	}
	c.cleanupUntil = task.Later(c.cleanupUntil, expiry)
	c.maybeReleased = true // the acquire may have replaced an earlier holder ID of this client
}

// updateUnconfirmed leaves the claim owned: an update got no reply. It may have extended the key until expiry,
// which matters if the claim ends before then.
func (c *claim) updateUnconfirmed(expiry time.Time) {
	c.synced = unknownCounts
	c.cleanupUntil = task.Later(c.cleanupUntil, expiry)
}

// releaseSent moves from owned to uncertain. Nobody gets a grant from now until an acquire is granted.
func (c *claim) releaseSent(now time.Time) {
	if c.owned {
		c.owned = false
		c.cleanupUntil = now.Add(c.maxLease)
	}
}

// releaseFailed leaves the claim uncertain: a release got no reply, or was rejected.
func (c *claim) releaseFailed(maybeRan bool) { c.maybeReleased = c.maybeReleased || maybeRan }

// releaseConfirmed moves from uncertain to none. Redis enforces the minimum hold time from now on.
func (c *claim) releaseConfirmed() {
	c.cleanupUntil = time.Time{}
	c.dropReservation()
}

// expired moves from owned to none: last, the lease of the last grant, has expired and its margin has ended. If
// the key can outlive that lease, the claim becomes uncertain instead.
func (c *claim) expired(now time.Time, last *heldLease, clientLease time.Duration) {
	c.owned = false
	maybeRenewed := last.isRenewed() // by a renewal without a reply
	maybeExtended := c.maxLease > last.Duration() || c.keyExpiry.After(last.marginEnd().Add(deadlineSlack))
	if maybeRenewed || maybeExtended {
		c.cleanupUntil = now.Add(max(c.maxLease, clientLease))
	}
}

// lost moves from owned to none: Redis reported that this client doesn't hold the lock. The claim becomes
// uncertain instead if an earlier update is unconfirmed, or if a failover may have restored an earlier holder ID.
func (c *claim) lost(now time.Time) {
	c.owned = false
	if wasRenamed := c.handoffs > 0 && !c.kind.sharesHolderID(); wasRenamed {
		c.cleanupUntil = task.Later(c.cleanupUntil, now.Add(c.maxLease))
	}
	c.renewedLease = nil
}

// transferTimedOut moves from owned to none or uncertain: a restore got no reply for a lease, and the key is
// left to expire.
func (c *claim) transferTimedOut() { c.owned = false }

// clear moves from any state to none: the lock belongs to a handle now, or Close left it to expire.
func (c *claim) clear() {
	c.owned = false
	c.cleanupUntil = time.Time{}
}

// The remaining methods don't change the state.

// prepareAcquire records the kind and holder ID of an acquire, which a later release needs.
func (c *claim) prepareAcquire(kind *Kind, holderID string) {
	c.kind = kind
	c.holderID = holderID
}

// handedOff records the kind of the waiter that got the claim by a local handoff.
func (c *claim) handedOff(kind *Kind) { c.kind = kind }

// handoffSent records a handoff that is about to be sent. The counts are unknown until a waiter has its grant, so a
// handoff that fails isn't repeated.
func (c *claim) handoffSent(lease time.Duration) {
	c.synced = unknownCounts
	c.leaseRequested(lease)
}

// renameSent records the new holder ID of a handoff that is about to be sent. Without a reply, Redis may have either ID. The
// next command is then the release, which also removes an earlier ID of this client, but not a later one.
func (c *claim) renameSent(holderID string, p passing) {
	c.holderID = holderID
	c.passing = p
}

// handoffConfirmed is handedOff for cmdHandoff.
func (c *claim) handoffConfirmed(kind *Kind) {
	c.handedOff(kind)
	c.handoffs++
}

// limitHandoffs sets the time after which no cmdHandoff is sent.
func (c *claim) limitHandoffs(end time.Time) { c.handoffsEnd = end }

// stopPassing keeps further exclusive callers from taking the claim over.
func (c *claim) stopPassing() { c.passing = passesNever }

// isInSliceAt reports whether the claim is owned, and this client's time slice hasn't ended.
func (c *claim) isInSliceAt(now time.Time) bool { return c.owned && !now.After(c.sliceEnd) }

// shareUntil lets readers join in memory until t.
func (c *claim) shareUntil(t time.Time) { c.sharedUntil = t }

func (c *claim) isSharedAt(now time.Time) bool { return c.owned && now.Before(c.sharedUntil) }

// leaseRequested records the lease of a command that is about to be sent.
func (c *claim) leaseRequested(d time.Duration) { c.maxLease = max(c.maxLease, d) }

// setSynced records the hold counts in Redis.
func (c *claim) setSynced(holds counts) {
	c.synced = holds
	if holds != c.sent { // a new claim, or its counts are unknown
		c.countsSent(holds)
	}
}

// countsSent records the hold counts of a command that is about to be sent.
func (c *claim) countsSent(holds counts) {
	c.sent = holds
	c.countsDueAt = time.Time{}
}

// deferCounts records the counts after a re-entry has begun or ended. It returns when they need an update, which is at the
// latest at the given time, or the zero time if they need none.
func (c *claim) deferCounts(holds counts, at time.Time) time.Time {
	if holds == c.sent {
		c.countsDueAt = time.Time{}
	} else if c.countsDueAt.IsZero() {
		c.countsDueAt = at
	}
	return c.countsDueAt
}

// keyLastsUntil records a time until which the key is known to exist.
func (c *claim) keyLastsUntil(t time.Time) { c.keyExpiry = task.Later(c.keyExpiry, t) }

// setRenewedLease records the lease that auto-renewed grants share.
func (c *claim) setRenewedLease(l *heldLease) { c.renewedLease = l }

// leaseStopped records that no grant uses l any more.
func (c *claim) leaseStopped(l *heldLease) {
	if c.renewedLease == l {
		c.renewedLease = nil
	}
	c.keyLastsUntil(l.marginEnd())
}

// reserve keeps the lock reserved until the given time, for a hold that has ended.
func (c *claim) reserve(until serverMillis) { c.reservedUntil = max(c.reservedUntil, until) }

// dropReservation forgets the minimum hold time.
func (c *claim) dropReservation() { c.reservedUntil = 0 }
