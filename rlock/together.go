package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// group is the common part of MultiLock and QuorumLock: a set of locks, of which a given number must be
// held. Both types embed it for its exported methods.
type group struct {
	name          string
	members       []member
	need          int           // how many members must be held
	memberTimeout time.Duration // how long one member may take to reply; 0 means no limit
	resume        resumeFunc    // nil for a quorum
	err           error         // from construction; every call returns it

	mu sync.Mutex
	// holds are the holds returned to callers, oldest first. Unlock(ctx) picks one of them. It can't
	// release the latest hold of each member instead: another acquisition may be in flight or have
	// different members, so those holds could belong to two acquisitions.
	holds   []*groupHold
	pruneAt int // length of holds at which expired ones are removed
}

// member is one lock of a multi lock or a quorum.
type member struct {
	lock Locker
	site lock.Site // zero for a custom Locker
}

func (l *single) site() lock.Site { return l.lock.Site() }

func (l *single) commandTimeout() time.Duration { return l.lock.Object().Svc.CommandTimeout }

// isSame reports whether two members are the same lock.
func (m member) isSame(o member) bool {
	v := reflect.ValueOf(m.lock)
	if v.Type() != reflect.TypeOf(o.lock) || m.site != o.site {
		return false
	}
	if m.site.Client != "" { // a lock of this module, which its site identifies
		return true
	}
	return v.Comparable() && m.lock == o.lock
}

// setMembers sets the members, and joins their names into the name of the group.
func (l *group) setMembers(locks []Locker) {
	var names []string
	for i, locker := range locks {
		if errs.IsNil(locker) {
			l.err = cmp.Or(l.err, errs.Invalid("member %d of a multi or quorum lock is nil", i+1))
			continue
		}
		m := member{lock: locker}
		if builtin, ok := locker.(interface{ site() lock.Site }); ok {
			m.site = builtin.site()
		}
		l.members = append(l.members, m)
		names = append(names, m.lock.Name())
		l.err = cmp.Or(l.err, m.site.Err)
	}
	l.name = strings.Join(names, ",")
}

// check returns an error if the group is invalid or ctx is nil.
func (l *group) check(ctx context.Context, op string) error {
	if l.err == nil && ctx == nil {
		return core.ErrNilContext(op, l.name)
	}
	return l.err
}

// groupCall is one call of Lock or TryLock.
type groupCall struct {
	opts          hold.Options
	ctx           context.Context //nolint:containedctx // lives as long as the call
	memberOpts    []Option        // passed to each member
	waits         bool
	deadline      time.Time     // when the wait ends; zero if only ctx limits it
	memberTimeout time.Duration // like group.memberTimeout, but for the lease of this call
}

// maxExpiredRounds is how often the lease may expire during an acquisition before the call fails.
const maxExpiredRounds = 3

// newCall validates a call and parses its options. blocking is whether it waits without the option Wait.
func (l *group) newCall(ctx context.Context, opts []Option, blocking bool) (groupCall, error) {
	o, err := hold.ParseOptions(opts)
	o.CallSite = cmp.Or(o.CallSite, hold.CallSiteAt(3)) // skip acquire and Lock
	c := groupCall{opts: o, ctx: ctx, memberOpts: o.ForMember(), waits: o.Waits(blocking)}
	if o.Wait > 0 {
		c.deadline = time.Now().Add(o.Wait)
	}
	return c, cmp.Or(l.check(ctx, "lock"), err)
}

func (c *groupCall) deadlinePassed() bool {
	return !c.deadline.IsZero() && !time.Now().Before(c.deadline)
}

// backOff sleeps for a random time of up to d. It returns early at the deadline, or when the context is done.
func (c *groupCall) backOff(d time.Duration) {
	d = rand.N(d)
	if !c.deadline.IsZero() {
		d = min(d, time.Until(c.deadline))
	}
	task.Sleep(d, c.ctx.Done())
}

// acquireMember acquires m. It makes one attempt or, if wait is set, waits for as long as the call may.
func (c *groupCall) acquireMember(ctx context.Context, m member, wait bool) (h *Hold, err error) {
	switch {
	case !wait:
		h, err = m.lock.TryLock(ctx, c.memberOpts...)
	case c.deadline.IsZero():
		h, err = m.lock.Lock(ctx, c.memberOpts...)
	default:
		h, err = m.lock.TryLock(ctx, append(c.memberOpts, Wait(time.Until(c.deadline)))...)
	}
	if err == nil && h == nil {
		err = errs.Invalid("lock %s returned neither a hold nor an error; its Lock and TryLock must return one of them",
			errs.Quote(m.lock.Name()))
	}
	return h, err
}

// undoGrace is how long a call whose context is done waits for its releases to be sent.
const undoGrace = 10 * time.Millisecond

// undo releases the members of a failed round. A release that times out continues in the background.
// undo returns only errors that a retry won't fix.
func (c *groupCall) undo(holds ...*Hold) error {
	ctx, cancel := withMemberTimeout(c.ctx, c.memberTimeout)
	defer cancel()
	if ctx.Err() != nil {
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), undoGrace)
		defer cancel()
	}
	return joinExcept(releaseAll(ctx, holds), errs.ErrNotHeld, errs.ErrClosed, errs.ErrUncertain)
}

// errCanceled returns the error for a call whose context is done. last is the call's last error, or nil.
func (l *group) errCanceled(ctx context.Context, op string, lastErr error) error {
	return errs.WithLastError(errs.Failed(op, l.name, script.ContextError(ctx), false), lastErr)
}

// register records a successful acquisition and returns its Hold. The minimum hold time starts here.
func (l *group) register(g *groupHold, o hold.Options) *Hold {
	if o.MinHold > 0 && !o.MinHoldDeferred { // deferred: MayStay, or this group is a member of another
		_ = g.ReserveFor(o.MinHold) // if the hold is already lost, its context reports that
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.holds) >= l.pruneAt { // callers may have left holds with a fixed lease to expire
		l.holds = slices.DeleteFunc(l.holds, (*groupHold).allMembersEnded)
		l.pruneAt = 2*len(l.holds) + 8
	}
	l.holds = append(l.holds, g)
	return &Hold{g}
}

// activeHolds returns a copy of holds.
func (l *group) activeHolds() []*groupHold {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.holds)
}

// releaseExpired releases the remaining members of holds whose fixed lease has expired. Otherwise an
// enclosing hold would still count them, and its context could not re-enter the lock.
//
// The holder may still be working during the safety margin. So the release is delayed until the
// margin has passed, unless an enclosing hold blocks the waiters anyway.
func (l *group) releaseExpired(ctx context.Context) {
	holds := l.activeHolds()
	for _, g := range holds {
		allEnded := g.allMembersEnded()
		if !allEnded && !g.leaseExpired() {
			continue
		}
		if allEnded || g.remainingMargin() <= 0 || slices.ContainsFunc(holds, g.isNestedIn) {
			g.discard(ctx)
		} else if !g.releaseScheduled.Swap(true) {
			time.AfterFunc(g.remainingMargin(), func() { g.discard(context.WithoutCancel(g.parentCtx)) })
		}
	}
}

// Name returns the members' names, joined by commas. If all members of a QuorumLock have the same name,
// it returns that name.
func (l *group) Name() string { return l.name }

// Unlock releases the latest hold that was acquired through this lock with ctx. If there is none, it
// releases the hold from whose Context ctx derives. It releases that one hold as [Hold.Unlock] does,
// even if ctx is already done. Concurrent calls release different holds.
//
// If the members were acquired in another way, individually or through another MultiLock or QuorumLock,
// Unlock calls the Unlock method of each member.
//
// Unlock fails if it can't release all members of a MultiLock, or a majority of a QuorumLock. It then
// returns the members' errors, joined, including:
//   - ErrNotHeld for each member that the caller doesn't hold. The other members are still released.
//   - ErrNoOwner if ctx derives from no hold and has no explicit owner.
func (l *group) Unlock(ctx context.Context) error {
	err := l.check(ctx, "unlock")
	if err != nil {
		return err
	}
	l.releaseExpired(ctx)
	var nested []*groupHold    // acquired with ctx, or nested in such a hold
	var enclosing []*groupHold // ctx derives from these
	for _, g := range slices.Backward(l.activeHolds()) {
		if owner.Within(g.parentCtx, ctx) {
			nested = append(nested, g)
		} else if owner.Within(ctx, g.Context()) {
			enclosing = append(enclosing, g)
		}
	}
	for _, g := range append(nested, enclosing...) {
		err = g.claimEnd()
		if err == nil {
			return g.release(ctx)
		}
	}
	if err != nil { // other callers are releasing these holds; leave their members to them
		return err
	}
	results := forEachDetached(ctx, l.memberTimeout, len(l.members), func(ctx context.Context, i int) error {
		return l.members[i].lock.Unlock(ctx)
	})
	return quorumError(l.need, results)
}

// ForceUnlock releases every member regardless of who holds it, and reports whether any was held.
// Errors are those of IsLocked.
func (l *group) ForceUnlock(ctx context.Context) (bool, error) {
	released, err := queryMembers(ctx, l, "force unlock", Locker.ForceUnlock)
	return slices.Contains(released, true), err
}

// IsLocked reports whether so many members are held, by anyone, that the lock can't be acquired. For a
// MultiLock, one held member is enough. For a QuorumLock, it means that no majority is free.
//
// It returns ErrUnavailable if too few members reply, and otherwise the members' errors.
func (l *group) IsLocked(ctx context.Context) (bool, error) {
	locked, err := queryMembers(ctx, l, "query", Locker.IsLocked)
	held := len(slices.DeleteFunc(locked, func(l bool) bool { return !l }))
	if held > 0 && held > len(l.members)-l.need {
		return true, nil // the members that failed can't change the result
	}
	return false, err
}

// IsHeld reports whether the caller, identified by ctx, holds all members of a MultiLock or a majority
// of a QuorumLock.
//
// Errors are those of IsLocked, and ErrNoOwner if ctx derives from no hold and has no explicit owner.
func (l *group) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount returns how many times the caller, identified by ctx, holds the lock. For a MultiLock, that
// is the lowest count among the members. For a QuorumLock, it is the highest count that a majority
// reaches. Errors are those of IsHeld.
func (l *group) HoldCount(ctx context.Context) (int, error) {
	counts, err := queryMembers(ctx, l, "query", Locker.HoldCount)
	return nthLargest(l.need, counts), err
}

// TTL returns how long all members of a MultiLock, or a majority of a QuorumLock, stay held unless they
// are renewed. The result is 0 if too few members are held, and negative if they have no expiry. Errors
// are those of IsLocked.
func (l *group) TTL(ctx context.Context) (time.Duration, error) {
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

// queryMembers runs query on all members concurrently, and returns the successful results. If there are
// too few, it also returns the members' errors, as ErrUnavailable if members didn't reply.
func queryMembers[T any](ctx context.Context, l *group, op string, query func(Locker, context.Context) (T, error)) (results []T, err error) {
	if err := l.check(ctx, op); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, l.errCanceled(ctx, op, nil)
	}
	var mu sync.Mutex
	err = quorumError(l.need, forEachDetached(ctx, l.memberTimeout, len(l.members), func(ctx context.Context, i int) error {
		result, err := query(l.members[i].lock, ctx)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			results = append(results, result)
		}
		return err
	}))
	switch {
	case err != nil && ctx.Err() != nil:
		err = l.errCanceled(ctx, op, nil)
	case errors.Is(err, context.DeadlineExceeded), script.Temporary(err):
		err = fmt.Errorf("%w: %s %s: %d of its %d members replied: %w",
			errs.ErrUnavailable, op, errs.Quote(l.name), len(results), len(l.members), err)
	}
	return results, err
}
