// Package quorum acquires a majority of the members of a quorum. A call runs rounds (round.go) until one wins. Calls that
// wait take turns in the queue of their process (queue.go), whose route (route.go) chooses the kind of each round.
// Package composite has the hold that results, and the other methods of rlock.QuorumLock.
package quorum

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
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Lock is the acquiring side of a quorum.
type Lock struct {
	*composite.Lock
	lease   time.Duration // of a renewed hold: the shortest lease among the members' clients
	timeout time.Duration // the shortest command timeout among those clients; 0 if none is known

	gates    []int    // the members' indexes, in the order in which they serve as the gate; nil if calls don't queue
	queueKey queueKey // zero if each call has a queue of its own
}

// Make sets up base, which must be zero, as a quorum. If the members are invalid, every call returns the error.
func Make(base *composite.Lock, members []composite.Member) Lock {
	l := Lock{Lock: base, lease: lease.Max}
	l.Need = len(members)/2 + 1
	l.Size = 1
	l.SetMembers(members)
	if len(members) == 0 {
		l.Err = errs.Invalid("a quorum lock has no members; pass one lock for each server")
	}
	l.Err = cmp.Or(l.Err, l.CheckSize("quorum lock"))
	if l.Err != nil {
		return l
	}
	l.Err = checkIndependent(l.Members)
	if !slices.ContainsFunc(members, func(m composite.Member) bool { return m.Name() != members[0].Name() }) {
		l.Name = members[0].Name()
	}
	for _, m := range l.Members {
		if m.Site.Lease > 0 {
			l.lease = min(l.lease, m.Site.Lease)
		}
		if m.Single != nil {
			d := m.Single.Object().Svc.CommandTimeout
			l.timeout = min(cmp.Or(l.timeout, d), d)
		}
	}
	l.MemberTimeout = memberTimeoutFor(l.lease)
	l.setQueue()
	return l
}

// checkIndependent returns an error if two members would fail together.
func checkIndependent(members []composite.Member) error {
	// Two members fail together if they have one of these in common.
	type resource struct {
		client, server string
		custom         composite.MemberID
	}
	users := make(map[resource]composite.Member)
	for _, m := range members {
		var resources []resource
		if m.Site.Client != "" {
			resources = []resource{{client: m.Site.Client}, {server: m.Site.Server}}
		} else if id, ok := m.ID(); ok {
			resources = []resource{{custom: id}}
		}
		for _, r := range resources {
			if other, ok := users[r]; ok {
				return errs.Invalid("members %s and %s of a quorum lock are on the same server and would fail together; "+
					"give each its own client and server", errs.Quote(other.Name()), errs.Quote(m.Name()))
			}
			users[r] = m
		}
	}
	return nil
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
func (l *Lock) retryWindow(minHold time.Duration) time.Duration {
	window := cmp.Or(l.timeout, defaultTimeout)
	if minHold > 0 {
		return min(window, minHold/2)
	}
	return window
}

// quorumCall is one call of Lock or TryLock of a quorum.
type quorumCall struct {
	composite.Call
	lock      *Lock
	parentCtx context.Context // the caller's; Call.Ctx also has an owner
	lease     time.Duration   // of the hold
	majority  *hold.Majority  // may be nil
	caller    *queuedCaller   // nil if it isn't in a queue
	queue     *quorumQueue    // that it is or was in; nil if there is none
}

// Acquire runs rounds until one wins a majority, or the call has no reason or no time to retry.
func (l *Lock) Acquire(call composite.Call) (_ hold.Impl, err error) {
	ctx := call.Ctx
	var majority *hold.Majority
	if l.gates != nil { // each member is one lock of this module, which reports its loss once
		majority = new(hold.Majority)
	}
	call.MemberOpts = slices.Clip(append(call.MemberOpts, hold.AsQuorumMember(majority)))
	c := &quorumCall{Call: call, lock: l, parentCtx: ctx, majority: majority, lease: cmp.Or(call.Opts.Lease, l.lease)}
	c.MemberTimeout = memberTimeoutFor(c.lease)
	if owner.From(ctx) == nil { // one owner for all members
		c.Ctx = owner.WithInner(ctx, owner.NewForMembers())
	}
	c.caller = l.enqueue(ctx, &c.Call)
	if c.caller != nil {
		c.queue = c.caller.queue
	}
	defer c.leaveQueue()
	defer c.reportWait()()
	seen := newBlockers(ctx, len(l.Members))
	retryEnd := time.Now().Add(l.retryWindow(c.Opts.MinHold))
	timeout := c.MemberTimeout
	expiredRounds := 0
	var lastErr error // from the latest round that wasn't cut short, or else from the first
	var backoff time.Duration
	waits := c.Waits
	for {
		if waits {
			if h, err := c.wait(); h != nil || err != nil {
				return h, err
			}
		}
		if ctx.Err() != nil {
			return nil, l.ErrCanceled(ctx, "lock", cmp.Or(lastErr, c.lastRefusal()))
		}
		start := time.Now()
		r := c.newRound()
		for i := range l.Members {
			r.send(i, composite.MemberWait{})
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
				"use a longer lease", errs.ErrLost, errs.Quote(l.Name), c.lease)
			expiredRounds++
		}
		if undoErr != nil {
			err = errors.Join(err, undoErr)
		}
		r.hold.Finish(err)
		if ctx.Err() != nil {
			return nil, l.ErrCanceled(ctx, "lock", cmp.Or(lastErr, err))
		}
		if result == outcomeFinal || expiredRounds == composite.MaxExpiredRounds {
			return nil, err
		}
		timedOutEarly := timeout < c.MemberTimeout && script.Temporary(err)
		cutShort := result == outcomeUndecided || timedOutEarly
		if lastErr == nil || !cutShort || undoErr != nil {
			lastErr = err
		}

		gated := c.reportVote(r, latency, result, err)
		backoff = task.Backoff{First: max(minQuorumBackoff, 2*time.Since(start)), Max: max(maxQuorumBackoff, 4*latency)}.After(backoff)
		if c.Waits && !c.DeadlinePassed() {
			if !gated {
				c.BackOff(backoff)
			}
			if !c.DeadlinePassed() {
				continue
			}
		}

		// The call doesn't wait, or its time is up. Only a split vote is retried now.
		waits = false
		recentSplit := result == outcomeSplit && seen.age(votes.busy) <= c.MemberTimeout
		split := result == outcomeUndecided || recentSplit
		if remaining := time.Until(retryEnd); split && remaining > 0 {
			task.Sleep(rand.N(min(backoff, remaining)), ctx.Done())
		}
		timeout = min(c.MemberTimeout, time.Until(retryEnd))
		canRetry := split && timeout > latency
		if ctx.Err() == nil && !canRetry {
			return nil, lastErr
		}
	}
}
