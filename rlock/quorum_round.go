package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// round is one attempt to win a majority, with one request to each member. A round that wins lives as
// long as its hold, and admits the grants that arrive late (quorum_late.go).
type round struct {
	call     *groupCall
	hold     *groupHold
	lease    time.Duration // of the hold
	requests []*request    // indexed like the members
	pending  []*request    // those without a grant or a reply when the round was won
	scope    lateScope

	// Guarded by hold.mu.

	state       roundState
	late        []*Hold // the members that joined late
	onMemberEnd func()  // nil until the hold has a context
}

// roundState determines what happens to a grant when it arrives.
type roundState int

const (
	roundOpen   roundState = iota // it counts towards the majority
	roundWon                      // it may join the hold
	roundClosed                   // it is released
)

// request is the TryLock of one member in one round.
type request struct {
	member  member
	index   int
	cancel  context.CancelCauseFunc // also cancels the context of its hold
	granted bool                    // its hold is part of the round's hold; guarded by hold.mu
	err     error                   // set before done is closed; nil if granted
	done    chan struct{}           // closed when its grant has joined or been released, or it has failed
}

// outcome is why a round ended without a majority.
type outcome int

const (
	// outcomeBusy: one owner has a majority, or the lock is reserved for a minimum hold time.
	outcomeBusy outcome = iota
	// outcomeSplit: members are busy, but nobody is known to have a majority.
	outcomeSplit
	// outcomeUndecided: a split vote that didn't wait for all replies. It proves neither a holder nor a failure.
	outcomeUndecided
	// outcomeFailed: too few members replied, or the lease expired.
	outcomeFailed
	// outcomeFinal: so many members have a permanent error that no majority is possible.
	outcomeFinal
)

// startRound sends a request to every member. The channel receives each request when it is done.
func (l *QuorumLock) startRound(parentCtx context.Context, c *groupCall, lease time.Duration) (*round, <-chan *request) {
	g := &groupHold{group: &l.group, parentCtx: parentCtx, fixedLease: c.opts.LeaseSet, memberTimeout: c.memberTimeout}
	r := &round{call: c, hold: g, lease: lease}
	g.round = r
	g.holdCtx = sync.OnceValue(r.newContext)
	replies := make(chan *request, len(l.members))
	for i, m := range l.members {
		// A request may outlive the call, so only the round cancels it.
		ctx, cancel := context.WithCancelCause(context.WithoutCancel(parentCtx))
		req := &request{member: m, index: i, cancel: cancel, done: make(chan struct{})}
		r.requests = append(r.requests, req)
		g.cancels = append(g.cancels, cancel)
		go func() { // joined by abandon or by the hold's release
			req.err = r.acquireMember(ctx, req)
			close(req.done)
			replies <- req
		}()
	}
	return r, replies
}

// acquireMember runs one request. It releases a grant that the round can't use.
func (r *round) acquireMember(ctx context.Context, req *request) error {
	awaitEnclosing(ctx, req.member)
	if owner.From(ctx) == nil { // check after waiting: the enclosing hold may have gained this member
		ctx = owner.WithInner(ctx, owner.From(r.call.ctx))
	}
	h, err := r.call.acquireMember(ctx, req.member, false)
	if err != nil || r.countGrant(req, h) || r.join(ctx, req, h) {
		return err
	}
	return errors.Join(script.ErrNoReply, releaseUnused(ctx, h))
}

// countGrant adds a grant to the round if it is open, and reports whether it did.
func (r *round) countGrant(req *request, h *Hold) bool {
	g := r.hold
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.state == roundOpen {
		g.members = append(g.members, h)
		req.granted = true
	}
	return req.granted
}

// collect waits for replies until the round is decided, but no longer than timeout. It returns how long
// a majority took to reply, and whether it stopped before the timeout with replies missing.
//
// Once a majority has replied, the other members get the same time again. Waiting longer in a split
// vote would block the granted members for everyone, for the sake of a server that may be down.
//
// However, a busy reply may be caused by a leftover key, and then only the slow member can complete the
// majority. So the wait grows with the time for which the same holders have been seen. It is half of
// that time, so that callers that block each other wait less in each round.
func (r *round) collect(replies <-chan *request, seen *blockers, timeout time.Duration) (latency time.Duration, early bool) {
	start, need := time.Now(), r.hold.group.need
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var t tally
	for range r.requests {
		select {
		case req := <-replies:
			t.add(req)
			seen.record(req)
		case <-timer.C:
			return latency, early
		case <-r.call.ctx.Done():
			return latency, false
		}
		if t.hasOwner(need, seen.ownID) {
			return latency, false
		}
		if t.granted+len(t.busy) < need {
			continue
		}
		elapsed := time.Since(start)
		latency = cmp.Or(latency, elapsed)
		limit := latency + max(latency, time.Millisecond)
		switch {
		case t.granted < need:
			limit = max(limit, seen.age(t.busy)/2)
		case !seen.contended: // nobody is known to be waiting, so a little more time costs nothing
			limit = max(limit, latency+minQuorumBackoff)
		}
		early = limit < timeout
		timer.Reset(min(limit, timeout) - elapsed)
	}
	return latency, false
}

// win ends the vote, and reports whether a majority was granted.
func (r *round) win() bool {
	g := r.hold
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.members) < g.group.need {
		r.state = roundClosed
		return false
	}
	r.state = roundWon
	for _, req := range r.requests {
		if !req.granted && !task.IsClosed(req.done) {
			r.pending = append(r.pending, req)
		}
	}
	return true
}

// close stops admitting grants, and cancels the requests that have none.
func (r *round) close() {
	r.hold.mu.Lock()
	defer r.hold.mu.Unlock()
	r.state = roundClosed
	for _, req := range r.requests {
		if !req.granted {
			req.cancel(script.ErrCommandTimeout)
		}
	}
}

// wait blocks until all requests are done or ctx is done.
func (r *round) wait(ctx context.Context) {
	for _, req := range r.requests {
		select {
		case <-req.done:
		case <-ctx.Done():
		}
	}
}

// abandon releases all grants, and returns the replies and the error of the release.
func (r *round) abandon() (tally, error) {
	r.close()
	err := r.call.undo(r.hold.snapshot()...)
	var t tally
	for _, req := range r.requests {
		<-req.done
		t.add(req)
	}
	return t, err
}

// tally classifies the replies of a round.
type tally struct {
	granted   int
	busy      []busyReply
	temporary []error // no reply, or a temporary error
	permanent []error // errors that a retry won't fix
}

// busyReply is the reply of a member that someone else holds.
type busyReply struct {
	index int
	err   errs.NotAcquiredError
}

func (t *tally) add(req *request) {
	err := req.err
	switch busy, isBusy := errors.AsType[*errs.NotAcquiredError](err); {
	case err == nil:
		t.granted++
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		// The round canceled it, not the caller. If err also matches ErrNotAcquired, that is from an earlier request.
		t.temporary = append(t.temporary, fmt.Errorf("member %d: %w", req.index+1, lastFailure(err)))
	case script.Temporary(err):
		t.temporary = append(t.temporary, err)
	case isBusy:
		t.busy = append(t.busy, busyReply{req.index, *busy})
	case errors.Is(err, errs.ErrNotAcquired):
		t.busy = append(t.busy, busyReply{req.index, errs.NotAcquiredError{Remaining: -1}})
	default:
		t.permanent = append(t.permanent, err)
	}
}

// lastFailure returns the Redis error that errs.WithLastError attached to a cancellation, or else ErrNoReply.
func lastFailure(canceled error) error {
	var both interface{ Unwrap() []error }
	if errors.As(canceled, &both) {
		for _, err := range both.Unwrap() {
			if script.Temporary(err) && !errors.Is(err, context.Canceled) {
				return err
			}
		}
	}
	return script.ErrNoReply
}

// hasOwner reports whether one owner holds need members. All unknown holders count as one owner.
// ownID, the caller's explicit owner, doesn't count: several processes may have chosen the same ID.
func (t *tally) hasOwner(need int, ownID string) bool {
	held := make(map[string]int)
	for _, r := range t.busy {
		id := ownerOf(r.err.Holder)
		held[id]++
		isOwnID := id != "" && id == ownID
		if held[id] >= need && !isOwnID {
			return true
		}
	}
	return false
}

// ownerOf returns the owner ID in <client id>:<owner id>:<number>. Only that part is the same on all servers.
func ownerOf(holder string) string {
	_, id, _ := strings.Cut(holder, ":")
	if i := strings.LastIndexByte(id, ':'); i >= 0 {
		return id[:i]
	}
	return id
}

// isReserved reports whether the holder has released the member, which stays reserved for its minimum hold time.
func (r busyReply) isReserved() bool { return strings.HasPrefix(r.err.Holder, "done.") }

// classifyFailure returns why a round has no majority. The lock counts as busy only if the members that
// failed could not have changed the result, or if a member is reserved: its holder had a majority.
func (l *QuorumLock) classifyFailure(t tally, ownID string, early bool) (outcome, error) {
	spare, busy := len(l.members)-l.need, len(t.busy)
	firstReserved := slices.IndexFunc(t.busy, busyReply.isReserved)
	switch {
	case len(t.permanent) > spare:
		return outcomeFinal, fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.name), errors.Join(t.permanent...))
	case busy > spare:
		// Report the expiry at which enough members are free. A negative time means no expiry, and sorts last.
		slices.SortFunc(t.busy, func(a, b busyReply) int { return cmp.Compare(uint64(a.err.Remaining), uint64(b.err.Remaining)) })
		last := t.busy[min(l.need-t.granted, busy)-1].err
		err := &errs.NotAcquiredError{Name: l.name, Remaining: last.Remaining, Holder: last.Holder}
		if firstReserved >= 0 || t.hasOwner(l.need, ownID) {
			return outcomeBusy, err
		}
		return outcomeSplit, err
	case t.granted+busy < l.need:
		return outcomeFailed, fmt.Errorf("%w: lock %s: %d of its %d members replied: %w",
			errs.ErrUnavailable, errs.Quote(l.name), t.granted+busy, len(l.members),
			errors.Join(append(t.temporary, t.permanent...)...))
	case firstReserved >= 0:
		reserved := t.busy[firstReserved].err
		return outcomeBusy, &errs.NotAcquiredError{Name: l.name, Remaining: reserved.Remaining, Holder: reserved.Holder}
	}
	err := fmt.Errorf("%w: lock %s: no majority: of its %d members, %d granted it, %d busy (holder %s), the rest failed: %w",
		errs.ErrUnavailable, errs.Quote(l.name), len(l.members), t.granted, busy, errs.Quote(t.busy[0].err.Holder),
		errors.Join(append(t.temporary, t.permanent...)...))
	if early {
		return outcomeUndecided, err
	}
	return outcomeSplit, err
}

// blockers tracks, across the rounds of one call, who holds each busy member and since when. A caller
// that loses a vote releases its members and retries with a new holder ID. So a holder ID that stays
// the same is not part of a split vote.
type blockers struct {
	ownID     string // the caller's explicit owner; empty if it has none
	holders   []blocker
	contended bool // a member has been busy at least once
}

type blocker struct {
	holder string
	since  time.Time // zero unless the member is known to be busy
}

func newBlockers(ctx context.Context, members int) *blockers {
	b := &blockers{holders: make([]blocker, members)}
	if t := owner.From(ctx); t != nil {
		b.ownID = t.ID()
	}
	return b
}

// record updates the blockers from the reply to a request.
func (b *blockers) record(req *request) {
	known := &b.holders[req.index]
	if !errors.Is(req.err, errs.ErrNotAcquired) {
		*known = blocker{}
		return
	}
	b.contended = true
	var holder string
	if busy, ok := errors.AsType[*errs.NotAcquiredError](req.err); ok {
		holder = busy.Holder
	}
	if known.since.IsZero() || known.holder != holder {
		*known = blocker{holder, time.Now()}
	}
}

// age returns how long all of these members have had their current holders.
func (b *blockers) age(busy []busyReply) time.Duration {
	var newest time.Time
	for _, r := range busy {
		if since := b.holders[r.index].since; since.After(newest) {
			newest = since
		}
	}
	if newest.IsZero() {
		return 0
	}
	return time.Since(newest)
}
