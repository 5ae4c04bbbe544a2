package rlock

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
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

// forEach calls f concurrently for 0 to n-1, waits for all calls, and returns their errors.
func forEach(n int, f func(i int) error) []error { return task.Each(n, n, f) }

// releaseAll releases holds concurrently. A failure of one doesn't affect the others.
func releaseAll(ctx context.Context, holds []*Hold) []error {
	return forEach(len(holds), func(i int) error { return holds[i].Unlock(ctx) })
}

// withMemberTimeout limits ctx to d, unless d is 0.
func withMemberTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, d, script.ErrCommandTimeout)
}

// forEachDetached is forEach for operations that may end a hold from which ctx derives. The end of a hold
// doesn't cancel f, but any other cancellation of ctx does. f is limited to timeout, unless that is 0.
//
// If ctx is already done, f gets it unchanged. A member then waits briefly, and its release continues in
// the background.
func forEachDetached(ctx context.Context, timeout time.Duration, n int, f func(ctx context.Context, i int) error) []error {
	ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	detached := ctx
	if ctx.Done() != nil && ctx.Err() == nil {
		var stop context.CancelFunc
		detached, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	detached, cancel := withMemberTimeout(detached, timeout)
	defer cancel()
	return forEach(n, func(i int) error { return f(detached, i) })
}
