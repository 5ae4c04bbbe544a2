package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// request is what a caller of Lock, TryLock or Resume asked for. It never changes.
type request struct {
	kind            *Kind
	scope           owner.Scope
	origin          lease.Origin
	call            drain.Call
	lease           time.Duration
	minHold         time.Duration // see rlock.AtLeast
	maxHold         time.Duration // see rlock.AtMost
	maxWait         time.Duration // 0 or less: no limit other than the context
	autoRenew       bool
	minHoldDeferred bool // minHold counts from Hold.ReserveFor; see rlock.MayStay
	role            hold.Role
	majority        *hold.Majority // nil unless it is for a member of a quorum
	unreported      bool           // see hold.Unreported
	inner           bool           // see hold.Subject
	reenters        bool           // likewise; set only if there is an observer
	nonReentrant    bool
	blocks          bool // it waits if the lock is busy
	start           time.Time
	callBegan       time.Time      // start, or that of its multi lock or quorum if that doesn't wait
	callWaitEnd     time.Time      // when its multi lock or quorum gives up, if that waits; otherwise zero
	deadline        sched.Deadline // of its context
	work            throttle.Work
	callSite        hold.CallSite
	callerDone      <-chan struct{} // of its context
	resume          resumeState     // zero unless the call is Resume
}

// resumeState is the content of the handle that Resume was given.
type resumeState struct {
	holderID      string
	token         int64
	reservedUntil serverMillis
}

func (r *request) isResume() bool { return r.resume.holderID != "" }

// subject returns the subject of the events of the request and of its hold.
func (r *request) subject(name string) hold.Subject {
	return hold.Subject{Name: name, Kind: r.kind.ID, Permits: 1, Election: r.role == hold.Standing, Reentry: r.reenters, Inner: r.inner}
}

// waitEnd returns when the call stops waiting, or zero if it has no limit.
func (r *request) waitEnd() time.Time {
	if r.maxWait <= 0 {
		return r.deadline.NearAt(0)
	}
	return task.Sooner(r.deadline.NearAt(0), r.start.Add(r.maxWait))
}

// lastGrantAt returns after when a call accepts no grant, or zero if there is no such time. Another process may have run the
// same job meanwhile, as on a promoted replica, and its minimum hold time may have ended.
func (r *request) lastGrantAt(commandTimeout time.Duration) time.Time {
	if r.minHold == 0 || r.blocks || r.isResume() {
		return time.Time{}
	}
	return r.callBegan.Add(max(commandTimeout, r.minHold))
}

func (r *request) isTooLate(now time.Time, commandTimeout time.Duration) bool {
	last := r.lastGrantAt(commandTimeout)
	return !last.IsZero() && now.After(last)
}

// hasSameTerms reports whether an acquire that was sent for r serves other just as well.
func (r *request) hasSameTerms(other *request) bool {
	sameOwner := r.scope.Owner == other.scope.Owner || r.scope.Owner.Same(other.scope.Owner) // the holder ID names it
	return sameOwner && r.kind.ID == other.kind.ID && r.keyTTL() == other.keyTTL()
}

// keyTTL returns how long the key must last. If this process dies, only the TTL enforces the minimum hold time.
func (r *request) keyTTL() time.Duration { return max(r.lease, r.minHold) }

// usableTTL returns how much of the key's TTL becomes the hold's lease. A fixed lease is never longer than requested.
func (r *request) usableTTL(ttl time.Duration) time.Duration {
	if r.autoRenew {
		return ttl
	}
	return min(ttl, r.lease)
}
