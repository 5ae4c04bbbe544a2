package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// outcome is how a vote has ended.
type outcome int

const (
	// outcomeWon: a majority has granted the lock.
	outcomeWon outcome = iota
	// outcomeBusy: one owner has a majority, or the lock is reserved for a minimum hold time.
	outcomeBusy
	// outcomeSplit: members are busy, but nobody is known to have a majority.
	outcomeSplit
	// outcomeUndecided: a split vote that didn't wait for all replies. It proves neither a holder nor a failure.
	outcomeUndecided
	// outcomeFailed: too few members replied, or the lease expired.
	outcomeFailed
	// outcomeFinal: so many members have a permanent error that no majority is possible.
	outcomeFinal
)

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
	id, _, _ = strings.CutLast(id, ":")
	return id
}

// isReserved reports whether the holder has released the member, which stays reserved for its minimum hold time.
func (r busyReply) isReserved() bool { return strings.HasPrefix(r.err.Holder, "done.") }

// classifyFailure returns why a round has no majority. The lock counts as busy only if the members that
// failed could not have changed the result, or if a member is reserved: its holder had a majority.
func (l *Lock) classifyFailure(t tally, ownID string, early bool) (outcome, error) {
	spare := len(l.Members) - l.Need
	busy := len(t.busy)
	firstReserved := slices.IndexFunc(t.busy, busyReply.isReserved)
	switch {
	case len(t.permanent) > spare:
		return outcomeFinal, fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.Name), errors.Join(t.permanent...))
	case busy > spare:
		// Report the expiry at which enough members are free. A negative time means no expiry, and sorts last.
		slices.SortFunc(t.busy, func(a, b busyReply) int { return cmp.Compare(uint64(a.err.Remaining), uint64(b.err.Remaining)) })
		err := errs.Renamed(t.busy[min(l.Need-t.granted, busy)-1].err, l.Name)
		if firstReserved >= 0 || t.hasOwner(l.Need, ownID) {
			return outcomeBusy, err
		}
		return outcomeSplit, err
	case t.granted+busy < l.Need:
		return outcomeFailed, fmt.Errorf("%w: lock %s: %d of its %d members replied: %w",
			errs.ErrUnavailable, errs.Quote(l.Name), t.granted+busy, len(l.Members),
			errors.Join(append(t.temporary, t.permanent...)...))
	case firstReserved >= 0:
		return outcomeBusy, errs.Renamed(t.busy[firstReserved].err, l.Name)
	}
	err := fmt.Errorf("%w: lock %s: no majority: of its %d members, %d granted it, %d busy (holder %s), the rest failed: %w",
		errs.ErrUnavailable, errs.Quote(l.Name), len(l.Members), t.granted, busy, errs.Quote(t.busy[0].err.Holder),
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
		newest = task.Later(newest, b.holders[r.index].since)
	}
	if newest.IsZero() {
		return 0
	}
	return time.Since(newest)
}
