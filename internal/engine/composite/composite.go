// Package composite has what multi locks and quorums share: their members, the start and the end of a call, their holds,
// and their queries. Packages multi and quorum acquire the members. Package rlock documents the behavior.
package composite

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

// Lock is the common part of a multi lock and a quorum: a set of locks, of which a given number must be held.
type Lock struct {
	Name          string
	Members       []Member
	Size          int           // of a multi lock: its members, with those of nested multi locks; 1 for a quorum
	Need          int           // how many members must be held
	MemberTimeout time.Duration // how long one member may take to reply; 0 means no limit
	Resume        ResumeFunc    // nil for a quorum
	Err           error         // from construction; every call returns it

	// holds are the holds returned to callers. Unlock(ctx) picks one of them. It can't release the latest
	// hold of each member instead: another acquisition may be in flight or have different members, so
	// those holds could belong to two acquisitions.
	holds holdSet
}

// ResumeFunc resumes the detached hold of one member.
type ResumeFunc func(ctx context.Context, handle string, opts ...hold.Option) (hold.Impl, error)

// maxMembers is the most members that a multi lock or a quorum can have.
const maxMembers = 10_000

// CheckSize returns an error if the composite has too many members. kind names the composite in the error.
func (l *Lock) CheckSize(kind string) error {
	if len(l.Members) > maxMembers {
		return errs.Invalid("a %s has %d members, but the limit is %d; use fewer locks", kind, len(l.Members), maxMembers)
	}
	return nil
}

// Locker has the methods of rlock.Locker that mention no type of that package.
type Locker interface {
	Name() string
	Unlock(ctx context.Context) error
	ForceUnlock(ctx context.Context) (bool, error)
	IsLocked(ctx context.Context) (bool, error)
	HoldCount(ctx context.Context) (int, error)
	TTL(ctx context.Context) (time.Duration, error)
}

// Member is one lock of a multi lock or a quorum.
type Member struct {
	Locker // the value that the user has passed
	// Acquire calls the Lock method of l, which is the Locker above. If blocks is false, it calls TryLock instead.
	Acquire func(ctx context.Context, l Locker, blocks bool, opts []hold.Option) (hold.Impl, error)
	// Single or Nested is the lock of this module that the Locker is or embeds, if any.
	Single *lock.Lock
	Nested *Lock
	// IsCustom reports that the Locker has a type of the user. That type may embed a lock of this module, and override its methods.
	IsCustom bool

	Site lock.Site // zero if Single is nil
	// Index is its place in the order in which a multi lock acquires its members.
	Index int
	// IsBatched reports that a multi lock may try it together with other members: it isn't custom, and has a key of its own.
	IsBatched bool
}

// encloses reports whether a call from scope is a re-entry.
func (l *Lock) encloses(scope *owner.Scope) bool {
	held := 0
	for _, m := range l.Members {
		if (m.Single != nil && m.Single.Encloses(scope)) || (m.Nested != nil && m.Nested.encloses(scope)) {
			held++
		}
	}
	return held >= l.Need
}

// Clients returns the client of each member, as far as it is known.
func (l *Lock) Clients() (clients []*core.Services) {
	for _, m := range l.Members {
		if m.Single != nil {
			clients = append(clients, m.Single.Object().Svc)
		} else if m.Nested != nil {
			clients = append(clients, m.Nested.Clients()...)
		}
	}
	return clients
}

// Core returns the lock behind a member, or nil if the member is a composite or a custom Locker.
func (m Member) Core() *lock.Lock {
	if m.IsCustom {
		return nil
	}
	return m.Single
}

// Composite returns the multi lock or quorum that is the member, or nil.
func (m Member) Composite() *Lock {
	if m.IsCustom {
		return nil
	}
	return m.Nested
}

// RoundTrip returns how long the member's recent commands took, or 0 if that isn't known.
func (m Member) RoundTrip() time.Duration {
	if l := m.Core(); l != nil {
		return l.Object().Svc.Runner.RoundTrip()
	}
	return 0
}

// IsReadLock reports whether the member is the read lock of a read-write lock.
func (m Member) IsReadLock() bool { return m.Site.Kind == "read" }

// Address returns the address of the member's server, or "" if it has none that all processes share.
func (m Member) Address() string {
	if m.Site.Server == "client "+m.Site.Client {
		return ""
	}
	return m.Site.Server
}

// MemberID is equal for two members that are the same lock.
type MemberID struct {
	typ    reflect.Type
	site   lock.Site
	custom Locker // nil for a lock of this module, which its site identifies
}

// ID returns the ID of m. It returns false for a custom Locker that can't be compared, which is the same as no other.
func (m Member) ID() (MemberID, bool) {
	v := reflect.ValueOf(m.Locker)
	if m.Site.Client != "" {
		return MemberID{typ: v.Type(), site: m.Site}, true
	}
	if !v.Comparable() {
		return MemberID{}, false
	}
	return MemberID{custom: m.Locker}, true
}

// IsSame reports whether two members are the same lock.
func (m Member) IsSame(o Member) bool {
	id, ok := m.ID()
	other, otherOK := o.ID()
	return ok && otherOK && id == other
}

// SetMembers sets the members, and joins their names into the name of the composite. It keeps and modifies the slice.
func (l *Lock) SetMembers(members []Member) {
	l.Members = members[:0]
	var names []string
	for i, m := range members {
		if m.Locker == nil {
			l.Err = cmp.Or(l.Err, errs.Invalid("member %d of a multi or quorum lock is nil", i+1))
			continue
		}
		if m.Single != nil {
			m.Site = m.Single.Site()
		}
		l.Members = append(l.Members, m)
		names = append(names, m.Name())
		l.Err = cmp.Or(l.Err, m.Site.Err)
	}
	l.Name = strings.Join(names, ",")
}

// check returns an error if the composite is invalid or ctx is nil.
func (l *Lock) check(ctx context.Context, op string) error {
	if l.Err == nil && ctx == nil {
		return core.ErrNilContext(op, l.Name)
	}
	return l.Err
}

// Register records a successful acquisition and returns g. The minimum and maximum hold time start here.
func (l *Lock) Register(g *Hold, o hold.Options) hold.Impl {
	if o.MinHold > 0 && !o.MinHoldDeferred { // deferred: MayStay, or this composite is a member of another
		_ = g.ReserveFor(o.MinHold) // if the hold is already lost, its context reports that
	}
	g.SetLimit(hold.NewLimit(o.MaxHold))
	l.holds.add(g)
	if g.FixedLease || o.MaxHold > 0 {
		if outer := l.holds.outerOf(g); outer != nil {
			outer.addReentries(g)
		}
	}
	return g
}

// ReleaseExpired releases the remaining members of holds whose fixed lease has expired. Otherwise an
// enclosing hold would still count them, and its context could not re-enter the lock.
//
// The holder may still be working during the safety margin. So the release is delayed until the
// margin has passed, unless an enclosing hold blocks the waiters anyway.
func (l *Lock) ReleaseExpired(ctx context.Context) {
	for _, g := range l.holds.takeDue(time.Now()) {
		switch {
		case g.allMembersEnded():
			g.discard(ctx)
		case !g.leaseExpired():
			if !g.ExpiresAt().IsZero() { // it was extended, or a quorum has lost only a minority
				l.holds.checkAt(g, g.nextMemberExpiry())
			}
		case g.RemainingMargin() <= 0 || l.holds.outerOf(g) != nil:
			g.discard(ctx)
		default:
			margin := g.RemainingMargin()
			l.holds.checkAt(g, time.Now().Add(margin)) // a call at that time must not depend on the timer
			if !g.releaseScheduled.Swap(true) {
				time.AfterFunc(margin, func() { g.discard(context.WithoutCancel(g.ParentCtx)) })
			}
		}
	}
}

// Unlock releases the hold that ctx identifies, or else each member. site is the user's line, or 0 if that line
// is two frames up the stack.
func (l *Lock) Unlock(ctx context.Context, site hold.CallSite) error {
	err := l.check(ctx, "unlock")
	if err != nil {
		return err
	}
	l.ReleaseExpired(ctx)
	scope := owner.ScopeOf(ctx)
	for g := range l.holds.unlockTargets(scope) {
		if !g.Ending.Load() && g.allMembersEnded() { // they were lost, or released individually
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
	results := forEachDetached(ctx, l.MemberTimeout, len(l.Members), func(ctx context.Context, i int) error {
		return l.Members[i].unlock(ctx, asked)
	})
	return quorumError(l.Need, results)
}

// unlock is Locker.Unlock, for the user's call at site.
func (m Member) unlock(ctx context.Context, site hold.CallSite) error {
	if nested := m.Composite(); nested != nil {
		return nested.Unlock(ctx, site)
	}
	core := m.Core()
	if core == nil {
		return m.Unlock(ctx)
	}
	err := core.Unlock(ctx)
	core.WarnOfUnlock(ctx, err, site)
	return err
}

// ForEach calls f concurrently for 0 to n-1, waits for all calls, and returns their errors.
func ForEach(n int, f func(i int) error) []error { return task.Each(n, n, f) }

// ReleaseAll releases holds concurrently. A failure of one doesn't affect the others.
func ReleaseAll(ctx context.Context, holds []hold.Impl) []error {
	return ForEach(len(holds), func(i int) error { return holds[i].Unlock(ctx) })
}

// withMemberTimeout limits ctx to d, unless d is 0.
func withMemberTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, d, script.ErrCommandTimeout)
}

// forEachDetached is ForEach for operations that may end a hold from which ctx derives. The end of a hold
// doesn't cancel f, but any other cancellation of ctx does. f is limited to timeout, unless that is 0.
//
// If ctx is already done, f gets it unchanged. A member then waits briefly, unless lease.IsInterrupted, and its
// release continues in the background.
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
	return ForEach(n, func(i int) error { return f(detached, i) })
}
