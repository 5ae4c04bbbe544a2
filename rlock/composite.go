package rlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// several implements the methods that MultiLock and QuorumLock have in common. Like single, it is unexported so that
// go doc lists its methods as theirs.
type several struct{ lock composite.Lock }

// Name returns the members' names, joined by commas. If all members of a QuorumLock have the same name,
// it returns that name.
func (l *several) Name() string { return l.lock.Name }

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
func (l *several) Unlock(ctx context.Context) error { return l.lock.Unlock(ctx, 0) }

// ForceUnlock releases every member regardless of who holds it, and reports whether it released any.
// Errors are those of IsLocked.
func (l *several) ForceUnlock(ctx context.Context) (bool, error) { return l.lock.ForceUnlock(ctx) }

// IsLocked reports whether so many members are held, by anyone, that the lock can't be acquired. For a
// MultiLock, one held member is enough. For a QuorumLock, it means that no majority is free.
//
// IsLocked returns ErrUnavailable if too few members reply. If too many members fail for another reason, it returns
// their errors. A member that doesn't reply counts as held if its client holds it (see [Locker.IsLocked]), and
// otherwise as free. If the result is true only because of such a member, it comes with an error.
func (l *several) IsLocked(ctx context.Context) (bool, error) { return l.lock.IsLocked(ctx) }

// IsHeld reports whether the caller, identified by ctx, holds all members of a MultiLock or a majority
// of a QuorumLock.
//
// Errors are those of IsLocked, and ErrNoOwner if ctx derives from no hold and has no explicit owner. For a member that
// doesn't reply, IsHeld uses the state of that member's client, as [Locker.IsHeld] does.
func (l *several) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.lock.HoldCount(ctx, hold.CallSiteAt(1))
	return n > 0, err
}

// HoldCount returns how many times the caller, identified by ctx, holds the lock. For a MultiLock, that
// is the lowest count among the members. For a QuorumLock, it is the highest count that a majority
// reaches. Errors are those of IsHeld.
func (l *several) HoldCount(ctx context.Context) (int, error) {
	return l.lock.HoldCount(ctx, hold.CallSiteAt(1))
}

// TTL returns how long all members of a MultiLock, or a majority of a QuorumLock, stay held unless they
// are renewed. The result is 0 if too few members are held, and negative if they have no expiry. Errors
// are those of IsLocked.
func (l *several) TTL(ctx context.Context) (time.Duration, error) { return l.lock.TTL(ctx) }

// builtinLock is a lock of this module, or a type that embeds one.
type builtinLock interface {
	// engine returns the lock behind it. One of the results is nil.
	engine() (*lock.Lock, *composite.Lock)
}

func (l *single) engine() (*lock.Lock, *composite.Lock)  { return &l.lock, nil }
func (l *several) engine() (*lock.Lock, *composite.Lock) { return nil, &l.lock }

// asMembers adapts locks to package composite. A nil lock becomes the zero Member.
func asMembers(locks []Locker) []composite.Member {
	members := make([]composite.Member, len(locks))
	for i, locker := range locks {
		if errs.IsNil(locker) {
			continue
		}
		m := composite.Member{Locker: locker, Acquire: acquireMember}
		if builtin, ok := locker.(builtinLock); ok {
			m.Single, m.Nested = builtin.engine()
		}
		switch locker.(type) {
		case *Lock, *FairLock, *FencedLock, *SpinLock, *single, *MultiLock, *QuorumLock:
		default:
			m.IsCustom = true
		}
		members[i] = m
	}
	return members
}

// acquireMember implements composite.Member.Acquire.
func acquireMember(ctx context.Context, l composite.Locker, blocks bool, opts []Option) (hold.Impl, error) {
	if blocks {
		return asImpl(l.(Locker).Lock(ctx, opts...))
	}
	return asImpl(l.(Locker).TryLock(ctx, opts...))
}
