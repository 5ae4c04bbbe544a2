package composite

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
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) {
	released, err := queryMembers(ctx, l, "force unlock", Member.ForceUnlock)
	return slices.Contains(released, true), err
}

// IsLocked reports whether so many members are held, by anyone, that the lock can't be acquired.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) {
	enough := len(l.Members) - l.Need + 1
	n, isConfirmed, err := l.countMembers(ctx, enough, func(m Member, ctx context.Context) (int, error) {
		locked, err := m.IsLocked(ctx)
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

// HoldCount returns the highest number of holds that the needed members reach. site is the user's line.
func (l *Lock) HoldCount(ctx context.Context, site hold.CallSite) (int, error) {
	n, _, err := l.countMembers(ctx, l.Need, func(m Member, ctx context.Context) (int, error) {
		if core := m.Core(); core != nil {
			return core.HoldCount(ctx, site)
		} else if nested := m.Composite(); nested != nil {
			return nested.HoldCount(ctx, site)
		}
		return m.HoldCount(ctx)
	})
	return n, err
}

// countMembers returns the largest result of query that at least need members reach. isConfirmed reports that the
// members that replied give the same count. Otherwise the count relies on what a client knows, and there is an error.
func (l *Lock) countMembers(
	ctx context.Context, need int, query func(Member, context.Context) (int, error),
) (count int, isConfirmed bool, err error) {
	var mu sync.Mutex
	var confirmed []int
	var failure error
	known, err := queryMembers(ctx, l, "query", func(m Member, ctx context.Context) (int, error) {
		n, err := query(m, ctx)
		mu.Lock()
		defer mu.Unlock()
		if failure = cmp.Or(failure, err); err == nil {
			confirmed = append(confirmed, n)
		}
		return n, err
	})
	count = nthLargest(need, known)
	if isConfirmed = count == nthLargest(need, confirmed); err == nil && !isConfirmed {
		err = fmt.Errorf("%w: query %s: it depends on a member that didn't reply: %w", errs.ErrUnavailable, errs.Quote(l.Name), failure)
	}
	return count, isConfirmed, err
}

// TTL returns how long the needed members stay held unless they are renewed.
func (l *Lock) TTL(ctx context.Context) (time.Duration, error) {
	ttls, err := queryMembers(ctx, l, "query", Member.TTL)
	return nthLargest(l.Need, ttls), err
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
	ctx context.Context, l *Lock, op string, query func(Member, context.Context) (T, error),
) ([]T, error) {
	if err := l.check(ctx, op); err != nil {
		return nil, err
	}
	results := make([]T, len(l.Members))
	var replies atomic.Int32
	err := quorumError(l.Need, forEachDetached(ctx, l.MemberTimeout, len(l.Members), func(ctx context.Context, i int) (err error) {
		results[i], err = query(l.Members[i], ctx)
		if err == nil {
			replies.Add(1)
		}
		return err
	}))
	switch {
	case err != nil && ctx.Err() != nil:
		err = l.ErrCanceled(ctx, op, nil)
	case errors.Is(err, context.DeadlineExceeded), script.Temporary(err):
		err = fmt.Errorf("%w: %s %s: %d of its %d members replied: %w",
			errs.ErrUnavailable, op, errs.Quote(l.Name), replies.Load(), len(l.Members), err)
	}
	return results, err
}
