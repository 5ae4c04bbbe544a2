package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// QuorumLock is a lock on several independent servers. A caller holds it by holding a majority of its members, so it
// works while a minority of the servers is down. It implements the Redlock algorithm, like Redisson's RedissonRedLock.
// Create it with [Quorum] from three or five locks with the same name. Each lock must come from a client that is
// connected to a different server.
//
// Use a quorum if a failover must not lose a lock, and work must also go on while a server is down. A primary with a
// replica does that too, except in a few cases that docs/reliability.md lists, and after a pause for its failover. Usually a plain
// [Lock] is enough.
//
// The safety of Redlock is disputed. Martin Kleppmann ([How to do distributed locking]) objects that it assumes bounded
// network delays and process pauses, and clocks that don't jump, and that it has no fencing token. Salvatore Sanfilippo
// ([Is Redlock safe?]) replies that such pauses break every lock with a lease. A quorum protects against the loss of
// servers, not against a paused holder that writes late: for that, use a [FencedLock] on one server. The fencing token
// of a quorum is 0, and Hold.Detach returns ErrInvalid.
//
// A quorum requires that:
//
//   - The servers share no replication, machine or disk. Quorum can't detect two addresses for one server.
//   - A server that has lost data, as in a restart with appendfsync everysec, stays offline for the longest lease in
//     use.
//   - No server's clock jumps.
//
// Each member must reply within a timeout, which is a tenth of the lease, but at least 50 ms and at most 500 ms.
// Waiting callers are served in order, unless a member is a read lock, a MultiLock, a QuorumLock or your own Locker.
// The hold is lost as soon as fewer than a majority of the members are held. A hold never regains a member that it has
// lost, so a rolling restart of the servers ends the hold. [Hold.Unlock] doesn't call the members' Locker.Unlock
// methods.
//
// Calls that don't wait don't join the queue, and can split the vote: each call acquires some members, but none gets a
// majority. They retry a split vote for up to the command timeout, or for half of their [AtLeast] time if that is
// shorter. If there are many such calls while a server is down and round trips take over 100 ms, every call can get
// ErrNotAcquired although nobody has run the work. The option [Wait] avoids that. For a job with [AtLeast], keep the
// Wait time well below the AtLeast time. Otherwise a waiter acquires the lock when the reservation ends, and runs the
// job again.
//
// While a server is down, its client logs a warning for each member that is lost, so give each client a logger that
// identifies its server. Shutdown takes seconds for a client whose server is down, so shut the clients down
// concurrently, with a deadline. The Shutdown of any client that has a member of the hold cancels the function of Do.
//
// [How to do distributed locking]: https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
// [Is Redlock safe?]: http://antirez.com/news/101
type QuorumLock struct {
	composite
	lease   time.Duration // of a renewed hold: the shortest lease among the members' clients
	timeout time.Duration // the shortest command timeout among those clients; 0 if none is known

	gates    []int    // the members' indexes, in the order in which they serve as the gate; nil if calls don't queue
	queueKey queueKey // zero if each call has a queue of its own
}

var _ Locker = (*QuorumLock)(nil)

// Quorum returns a lock that a caller holds by holding a majority of the given locks. Quorum sends nothing to Redis.
//
// Each lock must have its own client and its own server. The methods of the QuorumLock return ErrInvalid
// if two locks share a client or are known to share a server, if locks is empty or has more than 10,000
// elements, or if a lock is nil or has an invalid name.
func Quorum(locks ...Locker) *QuorumLock {
	l := &QuorumLock{need: len(locks)/2 + 1, lease: lease.Max}
	l.setMembers(locks)
	if len(locks) == 0 {
		l.err = errs.Invalid("a quorum lock has no members; pass one lock for each server")
	}
	l.err = cmp.Or(l.err, l.checkSize("quorum lock"))
	if l.err != nil {
		return l
	}
	l.err = checkIndependent(l.members)
	if !slices.ContainsFunc(locks, func(m Locker) bool { return m.Name() != locks[0].Name() }) {
		l.name = locks[0].Name()
	}
	for _, m := range l.members {
		if m.site.Lease > 0 {
			l.lease = min(l.lease, m.site.Lease)
		}
		if builtin, ok := m.lock.(interface{ commandTimeout() time.Duration }); ok {
			d := builtin.commandTimeout()
			l.timeout = min(cmp.Or(l.timeout, d), d)
		}
	}
	l.memberTimeout = memberTimeoutFor(l.lease)
	l.setQueue()
	return l
}

// checkIndependent returns an error if two members would fail together.
func checkIndependent(members []member) error {
	// Two members fail together if they have one of these in common.
	type resource struct {
		client, server string
		custom         memberID
	}
	users := make(map[resource]member)
	for _, m := range members {
		var resources []resource
		if m.site.Client != "" {
			resources = []resource{{client: m.site.Client}, {server: m.site.Server}}
		} else if id, ok := m.id(); ok {
			resources = []resource{{custom: id}}
		}
		for _, r := range resources {
			if other, ok := users[r]; ok {
				return errs.Invalid("members %s and %s of a quorum lock are on the same server and would fail together; "+
					"give each its own client and server", errs.Quote(other.lock.Name()), errs.Quote(m.lock.Name()))
			}
			users[r] = m
		}
	}
	return nil
}

// Lock retries until it acquires a majority or ctx is done. With the option Wait, it behaves like
// TryLock. A caller that already holds the lock re-enters it.
//
// After an error the caller holds nothing. Members that may have been granted are released, in the
// background if a server is unresponsive.
//
// Errors:
//   - The context's error.
//   - ErrLost if, in three attempts, the lease expired before a majority was acquired. Use a longer lease.
//   - ErrInvalid, ErrDenied, ErrReentry, ErrClosed, or an error from your own implementation of
//     Locker, if so many members return such errors that no majority is possible.
func (l *QuorumLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.call(ctx, "quorum", opts, true, l.acquire)
}

// TryLock makes one attempt to acquire a majority, and retries only after a split vote. With the option
// Wait(d), it keeps retrying for up to d.
//
// Errors are those of Lock, and:
//   - ErrNotAcquired if so many members are busy that no majority is possible, or if the lock is
//     reserved (see AtLeast). The error is a *NotAcquiredError, whose Remaining says when enough members
//     may be free.
//   - ErrUnavailable if the members that didn't reply could have completed a majority. The error wraps the errors of
//     those members. Its text says "no majority" if a majority replied, but some of the replies were grants and the
//     others said that the member is busy.
func (l *QuorumLock) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.call(ctx, "quorum", opts, false, l.acquire)
}

// Do acquires the lock as Lock does, calls fn with the hold's Context, and releases the lock, even if
// fn panics. Its errors are those of [Locker.Do].
func (l *QuorumLock) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, func(site hold.CallSite) (*Hold, error) { return l.Lock(ctx, site.AddTo(opts)...) })
}

// memberTimeoutFor returns how long one member may take to reply if the lease is d. Waiting for a server
// that is down must not use up the leases on the others.
func memberTimeoutFor(d time.Duration) time.Duration {
	return min(max(d/10, 50*time.Millisecond), 500*time.Millisecond)
}

// Bounds for the random backoff between the rounds of a quorum. It separates the callers of a split vote.
const (
	// A backoff must outlast the round of the rival that split the vote, and stay too short for a person to notice.
	minQuorumBackoff = 10 * time.Millisecond
	maxQuorumBackoff = 200 * time.Millisecond
)

// defaultTimeout replaces the command timeout if no member has a known one.
const defaultTimeout = 3 * time.Second

// retryWindow returns how long a call retries split votes even if it doesn't wait. The window ends well
// before the minimum hold time of a caller that has won meanwhile, so that a retry can't run a job twice.
func (l *QuorumLock) retryWindow(minHold time.Duration) time.Duration {
	window := cmp.Or(l.timeout, defaultTimeout)
	if minHold > 0 {
		return min(window, minHold/2)
	}
	return window
}

// quorumCall is one call of Lock or TryLock of a quorum.
type quorumCall struct {
	compositeCall
	lock      *QuorumLock
	parentCtx context.Context // the caller's; compositeCall.ctx also has an owner
	lease     time.Duration   // of the hold
	majority  *hold.Majority  // may be nil
	caller    *queuedCaller   // nil if it isn't in a queue
	queue     *quorumQueue    // that it is or was in; nil if there is none
}

// acquire runs rounds until one wins a majority, or the call has no reason or no time to retry.
func (l *QuorumLock) acquire(call compositeCall) (_ *Hold, err error) {
	ctx := call.ctx
	var majority *hold.Majority
	if l.gates != nil { // each member is one lock of this module, which reports its loss once
		majority = new(hold.Majority)
	}
	call.memberOpts = slices.Clip(append(call.memberOpts, hold.AsQuorumMember(majority)))
	c := &quorumCall{compositeCall: call, lock: l, parentCtx: ctx, majority: majority, lease: cmp.Or(call.opts.Lease, l.lease)}
	c.memberTimeout = memberTimeoutFor(c.lease)
	if owner.From(ctx) == nil { // one owner for all members
		c.ctx = owner.WithInner(ctx, owner.NewForMembers())
	}
	c.caller = l.enqueue(ctx, &c.compositeCall)
	if c.caller != nil {
		c.queue = c.caller.queue
	}
	defer c.leaveQueue()
	defer c.reportWait()()
	seen := newBlockers(ctx, len(l.members))
	retryEnd := time.Now().Add(l.retryWindow(c.opts.MinHold))
	timeout := c.memberTimeout
	expiredRounds := 0
	var lastErr error // from the latest round that wasn't cut short, or else from the first
	var backoff time.Duration
	waits := c.waits
	for {
		if waits {
			if h, err := c.wait(); h != nil || err != nil {
				return h, err
			}
		}
		if ctx.Err() != nil {
			return nil, l.errCanceled(ctx, "lock", cmp.Or(lastErr, c.lastRefusal()))
		}
		start := time.Now()
		r := c.newRound()
		for i := range l.members {
			r.send(i, memberWait{})
		}
		latency, early := r.collect(seen, timeout, waits && c.caller != nil)
		won := r.win()
		if won && ctx.Err() == nil && r.hold.EndedError() == nil {
			h := c.register(r)
			c.reportVote(r, latency, outcomeWon, nil)
			return h, nil
		}
		votes, undoErr := r.abandon()
		result := outcomeFailed
		switch {
		case !won:
			result, err = l.classifyFailure(votes, seen.ownID, early)
		case ctx.Err() == nil:
			err = fmt.Errorf("%w: %s: the lease of %v expired before a majority of its members was acquired; "+
				"use a longer lease", errs.ErrLost, errs.Quote(l.name), c.lease)
			expiredRounds++
		}
		if undoErr != nil {
			err = errors.Join(err, undoErr)
		}
		r.hold.finish(err)
		if ctx.Err() != nil {
			return nil, l.errCanceled(ctx, "lock", cmp.Or(lastErr, err))
		}
		if result == outcomeFinal || expiredRounds == maxExpiredRounds {
			return nil, err
		}
		timedOutEarly := timeout < c.memberTimeout && script.Temporary(err)
		cutShort := result == outcomeUndecided || timedOutEarly
		if lastErr == nil || !cutShort || undoErr != nil {
			lastErr = err
		}

		gated := c.reportVote(r, latency, result, err)
		backoff = task.Backoff{First: max(minQuorumBackoff, 2*time.Since(start)), Max: max(maxQuorumBackoff, 4*latency)}.After(backoff)
		if c.waits && !c.deadlinePassed() {
			if !gated {
				c.backOff(backoff)
			}
			if !c.deadlinePassed() {
				continue
			}
		}

		// The call doesn't wait, or its time is up. Only a split vote is retried now.
		waits = false
		recentSplit := result == outcomeSplit && seen.age(votes.busy) <= c.memberTimeout
		split := result == outcomeUndecided || recentSplit
		if remaining := time.Until(retryEnd); split && remaining > 0 {
			task.Sleep(rand.N(min(backoff, remaining)), ctx.Done())
		}
		timeout = min(c.memberTimeout, time.Until(retryEnd))
		canRetry := split && timeout > latency
		if ctx.Err() == nil && !canRetry {
			return nil, lastErr
		}
	}
}
