package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// ForceUnlock releases every member regardless of who holds it, and reports whether it released any.
// Errors are those of IsLocked.
func (l *composite) ForceUnlock(ctx context.Context) (bool, error) {
	released, err := queryMembers(ctx, l, "force unlock", Locker.ForceUnlock)
	return slices.Contains(released, true), err
}

// IsLocked reports whether so many members are held, by anyone, that the lock can't be acquired. For a
// MultiLock, one held member is enough. For a QuorumLock, it means that no majority is free.
//
// IsLocked returns ErrUnavailable if too few members reply. If too many members fail for another reason, it returns
// their errors. A member that doesn't reply counts as held if its client holds it (see [Locker.IsLocked]), and
// otherwise as free. If the result is true only because of such a member, it comes with an error.
func (l *composite) IsLocked(ctx context.Context) (bool, error) {
	enough := len(l.members) - l.need + 1
	n, isConfirmed, err := l.countMembers(ctx, enough, func(member Locker, ctx context.Context) (int, error) {
		locked, err := member.IsLocked(ctx)
		if locked {
			return 1, err
		}
		return 0, err
	})
	if n > 0 && isConfirmed {
		return true, nil // the members that failed can't change the result
	}
	return n > 0, err
}

// IsHeld reports whether the caller, identified by ctx, holds all members of a MultiLock or a majority
// of a QuorumLock.
//
// Errors are those of IsLocked, and ErrNoOwner if ctx derives from no hold and has no explicit owner. For a member that
// doesn't reply, IsHeld uses the state of that member's client, as [Locker.IsHeld] does.
func (l *composite) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.holdCount(ctx, hold.CallSiteAt(1))
	return n > 0, err
}

// HoldCount returns how many times the caller, identified by ctx, holds the lock. For a MultiLock, that
// is the lowest count among the members. For a QuorumLock, it is the highest count that a majority
// reaches. Errors are those of IsHeld.
func (l *composite) HoldCount(ctx context.Context) (int, error) {
	return l.holdCount(ctx, hold.CallSiteAt(1))
}

func (l *composite) holdCount(ctx context.Context, site hold.CallSite) (int, error) {
	n, _, err := l.countMembers(ctx, l.need, func(locker Locker, ctx context.Context) (int, error) {
		m := member{lock: locker}
		if core := m.core(); core != nil {
			return core.HoldCount(ctx, site)
		} else if nested := m.composite(); nested != nil {
			return nested.holdCount(ctx, site)
		}
		return locker.HoldCount(ctx)
	})
	return n, err
}

// countMembers returns the largest result of query that at least need members reach. isConfirmed reports that the
// members that replied give the same count. Otherwise the count relies on what a client knows, and there is an error.
func (l *composite) countMembers(
	ctx context.Context, need int, query func(Locker, context.Context) (int, error),
) (count int, isConfirmed bool, err error) {
	var mu sync.Mutex
	var confirmed []int
	var failure error
	known, err := queryMembers(ctx, l, "query", func(member Locker, ctx context.Context) (int, error) {
		n, err := query(member, ctx)
		mu.Lock()
		defer mu.Unlock()
		if failure = cmp.Or(failure, err); err == nil {
			confirmed = append(confirmed, n)
		}
		return n, err
	})
	count = nthLargest(need, known)
	if isConfirmed = count == nthLargest(need, confirmed); err == nil && !isConfirmed {
		err = fmt.Errorf("%w: query %s: it depends on a member that didn't reply: %w", errs.ErrUnavailable, errs.Quote(l.name), failure)
	}
	return count, isConfirmed, err
}

// TTL returns how long all members of a MultiLock, or a majority of a QuorumLock, stay held unless they
// are renewed. The result is 0 if too few members are held, and negative if they have no expiry. Errors
// are those of IsLocked.
func (l *composite) TTL(ctx context.Context) (time.Duration, error) {
	ttls, err := queryMembers(ctx, l, "query", Locker.TTL)
	return nthLargest(l.need, ttls), err
}

// nthLargest returns the largest number that at least need of the values reach, or 0 if there are too
// few values. A negative value means no expiry, and counts as the largest.
func nthLargest[T int | time.Duration](need int, values []T) T {
	if len(values) < max(need, 1) {
		return 0
	}
	slices.SortFunc(values, func(a, b T) int { return cmp.Compare(uint64(b), uint64(a)) })
	return values[need-1]
}

// queryMembers runs query on all members concurrently, and returns their results, also those that came with an error. If
// too few succeed, it also returns the members' errors, as ErrUnavailable if members didn't reply.
func queryMembers[T any](
	ctx context.Context, l *composite, op string, query func(Locker, context.Context) (T, error),
) ([]T, error) {
	if err := l.check(ctx, op); err != nil {
		return nil, err
	}
	results := make([]T, len(l.members))
	var replies atomic.Int32
	err := quorumError(l.need, forEachDetached(ctx, l.memberTimeout, len(l.members), func(ctx context.Context, i int) (err error) {
		results[i], err = query(l.members[i].lock, ctx)
		if err == nil {
			replies.Add(1)
		}
		return err
	}))
	switch {
	case err != nil && ctx.Err() != nil:
		err = l.errCanceled(ctx, op, nil)
	case errors.Is(err, context.DeadlineExceeded), script.Temporary(err):
		err = fmt.Errorf("%w: %s %s: %d of its %d members replied: %w",
			errs.ErrUnavailable, op, errs.Quote(l.name), replies.Load(), len(l.members), err)
	}
	return results, err
}
