package rlock

import (
	"cmp"
	"context"
	"reflect"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// composite is the common part of MultiLock and QuorumLock: a set of locks, of which a given number must be
// held. Both types embed it for its exported methods.
type composite struct {
	name          string
	members       []member
	size          int           // of a multi lock: its members, with those of nested multi locks
	need          int           // how many members must be held
	memberTimeout time.Duration // how long one member may take to reply; 0 means no limit
	resume        resumeFunc    // nil for a quorum
	err           error         // from construction; every call returns it

	// holds are the holds returned to callers. Unlock(ctx) picks one of them. It can't release the latest
	// hold of each member instead: another acquisition may be in flight or have different members, so
	// those holds could belong to two acquisitions.
	holds holdSet
}

// maxMembers is the most members that a multi lock or a quorum can have.
const maxMembers = 10_000

// checkSize returns an error if the composite has too many members. kind names the composite in the error.
func (l *composite) checkSize(kind string) error {
	if len(l.members) > maxMembers {
		return errs.Invalid("a %s has %d members, but the limit is %d; use fewer locks", kind, len(l.members), maxMembers)
	}
	return nil
}

// member is one lock of a multi lock or a quorum.
type member struct {
	lock Locker
	site lock.Site // zero for a custom Locker
	// index is its place in the order in which a multi lock acquires its members.
	index int
	// isBatched reports that a multi lock may try it together with other members: it isn't custom, and has a key of its own.
	isBatched bool
}

func (l *single) site() lock.Site { return l.lock.Site() }

func (l *single) commandTimeout() time.Duration { return l.lock.Object().Svc.CommandTimeout }

// builtinLock is a lock of this module, or a type that embeds one.
type builtinLock interface {
	clients() []*core.Services
	// encloses reports whether a call from scope is a re-entry.
	encloses(scope *owner.Scope) bool
}

func (l *single) encloses(scope *owner.Scope) bool { return l.lock.Encloses(scope) }

func (l *composite) encloses(scope *owner.Scope) bool {
	held := 0
	for _, m := range l.members {
		if builtin, ok := m.lock.(builtinLock); ok && builtin.encloses(scope) {
			held++
		}
	}
	return held >= l.need
}

func (l *single) clients() []*core.Services { return []*core.Services{l.lock.Object().Svc} }

// clients returns the client of each member, as far as it is known.
func (l *composite) clients() (clients []*core.Services) {
	for _, m := range l.members {
		if builtin, ok := m.lock.(builtinLock); ok {
			clients = append(clients, builtin.clients()...)
		}
	}
	return clients
}

// core returns the lock behind a member, or nil if the member is a composite or a custom Locker. A type that embeds a
// lock of this module counts as custom, because it may override methods.
func (m member) core() *lock.Lock {
	switch l := m.lock.(type) {
	case *Lock:
		return &l.lock
	case *FairLock:
		return &l.lock
	case *FencedLock:
		return &l.lock
	case *SpinLock:
		return &l.lock
	case *single:
		return &l.lock
	}
	return nil
}

// composite returns the multi lock or quorum that is the member, or nil.
func (m member) composite() *composite {
	switch l := m.lock.(type) {
	case *MultiLock:
		return &l.composite
	case *QuorumLock:
		return &l.composite
	}
	return nil
}

// roundTrip returns how long the member's recent commands took, or 0 if that isn't known.
func (m member) roundTrip() time.Duration {
	if l := m.core(); l != nil {
		return l.Object().Svc.Runner.RoundTrip()
	}
	return 0
}

func (m member) isReadLock() bool { return m.site.Kind == "read" }

// address returns the address of the member's server, or "" if it has none that all processes share.
func (m member) address() string {
	if m.site.Server == "client "+m.site.Client {
		return ""
	}
	return m.site.Server
}

// memberID is equal for two members that are the same lock.
type memberID struct {
	typ    reflect.Type
	site   lock.Site
	custom Locker // nil for a lock of this module, which its site identifies
}

// id returns the ID of m. It returns false for a custom Locker that can't be compared, which is the same as no other.
func (m member) id() (memberID, bool) {
	v := reflect.ValueOf(m.lock)
	if m.site.Client != "" {
		return memberID{typ: v.Type(), site: m.site}, true
	}
	if !v.Comparable() {
		return memberID{}, false
	}
	return memberID{custom: m.lock}, true
}

// isSame reports whether two members are the same lock.
func (m member) isSame(o member) bool {
	id, ok := m.id()
	other, otherOK := o.id()
	return ok && otherOK && id == other
}

// setMembers sets the members, and joins their names into the name of the composite.
func (l *composite) setMembers(locks []Locker) {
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

// check returns an error if the composite is invalid or ctx is nil.
func (l *composite) check(ctx context.Context, op string) error {
	if l.err == nil && ctx == nil {
		return core.ErrNilContext(op, l.name)
	}
	return l.err
}

// register records a successful acquisition and returns its Hold. The minimum and maximum hold time start here.
func (l *composite) register(g *compositeHold, o hold.Options) *Hold {
	if o.MinHold > 0 && !o.MinHoldDeferred { // deferred: MayStay, or this composite is a member of another
		_ = g.ReserveFor(o.MinHold) // if the hold is already lost, its context reports that
	}
	g.SetLimit(hold.NewLimit(o.MaxHold))
	l.holds.add(g)
	if g.fixedLease || o.MaxHold > 0 {
		if outer := l.holds.outerOf(g); outer != nil {
			outer.addReentries(g)
		}
	}
	return &Hold{g}
}

// releaseExpired releases the remaining members of holds whose fixed lease has expired. Otherwise an
// enclosing hold would still count them, and its context could not re-enter the lock.
//
// The holder may still be working during the safety margin. So the release is delayed until the
// margin has passed, unless an enclosing hold blocks the waiters anyway.
func (l *composite) releaseExpired(ctx context.Context) {
	for _, g := range l.holds.takeDue(time.Now()) {
		switch {
		case g.allMembersEnded():
			g.discard(ctx)
		case !g.leaseExpired():
			if !g.ExpiresAt().IsZero() { // it was extended, or a quorum has lost only a minority
				l.holds.checkAt(g, g.nextMemberExpiry())
			}
		case g.remainingMargin() <= 0 || l.holds.outerOf(g) != nil:
			g.discard(ctx)
		default:
			margin := g.remainingMargin()
			l.holds.checkAt(g, time.Now().Add(margin)) // a call at that time must not depend on the timer
			if !g.releaseScheduled.Swap(true) {
				time.AfterFunc(margin, func() { g.discard(context.WithoutCancel(g.parentCtx)) })
			}
		}
	}
}

// Name returns the members' names, joined by commas. If all members of a QuorumLock have the same name,
// it returns that name.
func (l *composite) Name() string { return l.name }

// Unlock releases the latest hold that was acquired through this lock with ctx. If there is no such
// hold, it releases the hold from whose Context ctx derives. It releases that one hold as [Hold.Unlock]
// does, even if ctx is already done. Concurrent calls release different holds.
//
// If the members were acquired in another way, individually or through another MultiLock or QuorumLock,
// Unlock calls the Unlock method of each member.
//
// Unlock fails if it can't release all members of a MultiLock, or a majority of a QuorumLock. It then
// returns the members' errors, joined, including:
//   - ErrNotHeld for each member that the caller doesn't hold. The other members are still released.
//   - ErrNoOwner if ctx derives from no hold and has no explicit owner.
func (l *composite) Unlock(ctx context.Context) error { return l.unlock(ctx, 0) }

// unlock implements Unlock. site is the user's line, or 0 if the user has called this lock's Unlock.
func (l *composite) unlock(ctx context.Context, site hold.CallSite) error {
	err := l.check(ctx, "unlock")
	if err != nil {
		return err
	}
	l.releaseExpired(ctx)
	scope := owner.ScopeOf(ctx)
	for g := range l.holds.unlockTargets(scope) {
		if !g.ending.Load() && g.allMembersEnded() { // they were lost, or released individually
			g.discard(ctx)
		} else if lost := g.takeLostReentry(scope); lost != nil {
			return lost.Unlock(ctx)
		} else if err = g.claimEnd(); err == nil {
			return g.release(ctx)
		}
	}
	if err != nil { // other callers are releasing these holds; leave their members to them
		return err
	}
	asked := cmp.Or(site, hold.CallSiteAt(2))
	results := forEachDetached(ctx, l.memberTimeout, len(l.members), func(ctx context.Context, i int) error {
		return l.members[i].unlock(ctx, asked)
	})
	return quorumError(l.need, results)
}

// unlock is the member's Unlock, for the user's call at site.
func (m member) unlock(ctx context.Context, site hold.CallSite) error {
	if nested := m.composite(); nested != nil {
		return nested.unlock(ctx, site)
	}
	core := m.core()
	if core == nil {
		return m.lock.Unlock(ctx)
	}
	err := core.Unlock(ctx)
	core.WarnOfUnlock(ctx, err, site)
	return err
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
