package rlock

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
