package lock

import (
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
)

const (
	// handoffSlice is how long a client passes a lock among its own callers before it releases it in Redis.
	handoffSlice = 10 * time.Millisecond
	// handoffSliceRedisson replaces it while Redisson contends, which releases the lock after every hold.
	handoffSliceRedisson = time.Millisecond
	// redissonMemory is how long a Redisson holder counts as a contender after it was seen.
	redissonMemory = time.Second
	// yieldTime is how long a client leaves a lock to other clients after releasing it.
	yieldTime = 2 * time.Millisecond
)

// tryHandoffLocked passes the lock from released, the last grant, to the first waiter without a command. The next
// update confirms that this client held it throughout. It returns false if the waiter must acquire from Redis.
func (e *entry) tryHandoffLocked(now time.Time, released *grant) bool {
	if e.isHeldLocked() || len(e.waiters) == 0 || e.transfer != nil || e.isClosing() {
		return false
	}
	w, req := e.waiters[0], &e.waiters[0].req
	switch {
	case !released.kind.allowsHandoff() || !req.kind.allowsHandoff():
		return false
	case released.scope.Owner != nil || released.root().scope.Owner != nil: // the holder ID names that owner
		return false
	case req.scope.Owner != nil || req.isResume(): // it needs its own holder ID
		return false
	case !req.autoRenew || released.lease != e.claim.renewedLease || !e.leaseIsFreshLocked(now):
		return false
	case req.minHold > 0 || e.reservedUntilLocked(now) > 0:
		return false
	case now.After(e.claim.handoffUntil):
		return false
	}
	e.claim.handedOff(req.kind)
	g := e.addGrantLocked(now, req, nil, 0, grantActive)
	g.lease = e.claim.renewedLease
	e.finishWaiterLocked(w, g, nil)
	return true
}

// leaseIsFreshLocked reports whether a new grant may rely on the renewed lease without a command: at least half of
// it remains, and no replica has to acknowledge the grant.
func (e *entry) leaseIsFreshLocked(now time.Time) bool {
	l := e.claim.renewedLease
	return e.claim.owned && !e.svc.Runner.WaitsForReplicas() && l != nil && l.Left(now) >= e.svc.Lease/2
}

// contention is what an entry knows about other clients, and when its waiters without a ticket try next.
type contention struct {
	sub          wait.Subscription // to the lock's releases; nil until an attempt is busy
	subscribed   bool              // Redis has confirmed sub
	nextAttempt  time.Time         // zero: at once
	yieldUntil   time.Time         // the lock is left to other clients until then
	skipWakeups  int               // releases to leave to other clients
	busyCount    int               // busy replies since the last grant
	lastBusy     busyReply
	redissonSeen time.Time
}

// busyReply is who held the lock at an attempt, and for how long.
type busyReply struct {
	holderID string
	ttl      time.Duration
	at       time.Time
}

func (c *contention) attemptNow() { c.nextAttempt = time.Time{} }

func (c *contention) attemptAt(t time.Time) { c.nextAttempt = t }

// nextAttemptAt returns when to retry after a busy reply: after interval, or when the key expires if that is
// earlier. An expiry publishes nothing.
func nextAttemptAt(now time.Time, interval, ttl time.Duration) time.Time {
	if ttl >= 0 {
		interval = min(interval, ttl+time.Millisecond)
	}
	return now.Add(max(interval, time.Millisecond))
}

// onFirstWaiter discards the last busy reply unless a subscription has kept it current.
func (c *contention) onFirstWaiter() {
	if !c.subscribed {
		c.attemptNow()
	}
}

func (c *contention) onGranted() {
	c.busyCount = 0
	c.attemptNow()
}

func (c *contention) onBusy(now time.Time, res result) {
	c.busyCount++
	c.lastBusy = busyReply{holderID: res.holderID, ttl: res.ttl, at: now}
	if isRedisson(res.holderID) {
		c.redissonSeen = now
	}
}

// isRedisson reports whether a holder ID is Redisson's. Ours have a label, or belong to a handle.
func isRedisson(holderID string) bool {
	return holderID != "" && !strings.Contains(holderID, "/") && !strings.Contains(holderID, ":detached:")
}

// sliceEnd returns the end of a time slice that begins at start.
func (c *contention) sliceEnd(start time.Time) time.Time {
	if start.Sub(c.redissonSeen) < redissonMemory {
		return start.Add(handoffSliceRedisson)
	}
	return start.Add(handoffSlice)
}

// onReleased yields to the other clients that a release has notified. Redis notifies subscribers in a fixed
// order, so without that the same client would win every time.
func (c *contention) onReleased(now time.Time, subscribers int) {
	c.attemptNow()
	c.skipWakeups = 0
	var contended bool
	switch {
	case c.sub == nil:
		contended = subscribers > 0
	case c.subscribed: // 0: this client isn't counted, as on a cluster, so others may not be either
		contended = subscribers == 0 || subscribers > 1
	}
	if !contended {
		return
	}
	others := subscribers
	if c.sub != nil {
		others--
	}
	c.yieldUntil = now.Add(yieldTime)
	c.nextAttempt = c.yieldUntil
	c.skipWakeups = others - 1 // the first of them goes during yieldTime
}

// onWakeup schedules an attempt after a notification, or after the subscription was confirmed.
func (c *contention) onWakeup(now time.Time) {
	c.subscribed = c.subscribed || task.IsClosed(c.sub.Ready())
	c.nextAttempt = c.yieldUntil // ignores the notification of this client's own release
	if c.skipWakeups > 0 && !now.Before(c.yieldUntil) {
		c.skipWakeups--
		c.nextAttempt = now.Add(handoffSlice + yieldTime)
	}
}

func (c *contention) setSubscription(sub wait.Subscription) { c.sub = sub }

// takeSubscription removes the subscription and returns it for closing. It may be nil.
func (c *contention) takeSubscription() wait.Subscription {
	sub := c.sub
	c.sub, c.subscribed = nil, false
	return sub
}

// signals returns the channels that call for onWakeup. Either may be nil.
func (c *contention) signals() (subscribed, notified <-chan struct{}) {
	switch {
	case c.sub == nil:
		return nil, nil
	case c.subscribed:
		return nil, c.sub.Wake()
	}
	return c.sub.Ready(), c.sub.Wake()
}
