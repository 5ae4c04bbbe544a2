package rlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// Hold is one acquisition of a lock. To enter the lock once more makes another Hold;
// each is released by itself.
//
// If you drop a Hold without Unlock, the lock stays taken, and is renewed, until the
// client is closed or the process ends. The log says where it was taken.
//
// The errors that its methods name are variables of package holdfast: use errors.Is.
type Hold struct{ impl hold.Impl }

// FromContext returns the hold whose Context ctx is, or comes from: the innermost one, and whether
// there is one. So code that Do or Guard has called finds its fencing token, or can Extend. Of
// a multi lock it is that of the last member; of a quorum that of all.
func FromContext(ctx context.Context) (*Hold, bool) {
	h, ok := ctx.Value(lease.HolderKey{}).(hold.Impl)
	if !ok {
		return nil, false
	}
	return &Hold{h}, true
}

// kinds are those whose holds can be detached, by what their handles call them.
var kinds = map[string]*lock.Kind{
	plainKind.ID:  plainKind,
	fencedKind.ID: fencedKind,
	"spin":        spinKind(ExponentialBackoff{}),
	"fair":        fairKind(5 * time.Minute), // its holds don't queue
}

// Kind returns the kind of lock that a handle calls id, or nil if it isn't one of this package.
func Kind(id string) *lock.Kind { return kinds[id] }

// Resume takes up a detached hold of a lock. Users call Client.Resume.
func Resume(ctx context.Context, s *hold.Services, kind *lock.Kind, h hold.Handle, opts ...Option) (*Hold, error) {
	return asHold(lock.New(s, kind, string(h.Name), false).Acquire(ctx, opts, false, h))
}

// Name is the name of the lock. That of a multi lock is its members' names, joined by
// commas.
func (h *Hold) Name() string { return h.impl.Name() }

// Context is the context for work under the lock. It is that of the caller of Lock, and it
// also ends with the hold. Code that locks with it enters the lock once more.
//
// It ends with cause ErrLost before the lock can pass to anybody else, with ErrReleased
// at Unlock or Detach, and with ErrClosed at Client.Close. That of a multi lock also ends
// when one of the members is lost or released. If the caller's context ends, this one
// does, too, but the lock stays taken, and is renewed, until Unlock.
func (h *Hold) Context() context.Context { return h.impl.Context() }

// Owner is the holder in Redis: <client id>:<owner id>:<number>. It is a field of the
// lock's hash; that of a writer has ":write" behind it. For members of several clients
// it is the owner of the first one.
func (h *Hold) Owner() string { return h.impl.Owner() }

// Token is the fencing token. It is 0 if the lock isn't fenced, or made of several.
func (h *Hold) Token() int64 { return h.impl.Token() }

// ExpiresAt is until when the lock is certainly ours, unless it is renewed. Redis keeps it
// a little longer. It is zero once the hold is over. A multi lock has the earliest time of
// its members; a quorum has the time at which no majority of them is left.
func (h *Hold) ExpiresAt() time.Time { return h.impl.ExpiresAt() }

// Unlock releases this hold, and no other, also if ctx has ended.
//
// Errors: ErrNotHeld at a second call, and, with ErrLost, if the hold was lost;
// ErrUncertain if Redis didn't answer within the command timeout (3 s, see
// holdfast.WithCommandTimeout), or if ctx ended meanwhile: the release then goes on in the
// background; ErrDenied; ErrClosed.
//
// Of a multi lock all members are released, and their errors joined, losses first. Of a
// quorum, too, but it is an error only if no majority was released.
func (h *Hold) Unlock(ctx context.Context) error { return h.impl.Unlock(ctx) }

// Extend gives the hold a lease of at least d from now. It never shortens one.
//
// Errors: ErrInvalid if d isn't positive; ErrNotHeld, with ErrLost if the hold was lost;
// ErrUncertain if Redis didn't answer within the command timeout, or if ctx ended meanwhile:
// the old lease then counts; ErrUnavailable; ErrNotReplicated; ErrDenied; ErrClosed; that of
// ctx if it had ended before, and nothing was sent.
func (h *Hold) Extend(ctx context.Context, d time.Duration) error {
	if ctx == nil {
		return hold.ErrNilContext("extend", h.Name())
	}
	if d <= 0 {
		return errs.Invalid("extend %s by %v: give a positive time", errs.Quote(h.Name()), d)
	}
	return h.impl.Extend(ctx, d)
}

// AtLeast keeps the name taken for at least d from now on, however early this hold is released. So does the
// option AtLeast from the grant on; this is for those who learn only then whether there is work to do. It
// never shortens an earlier minimum time, and doesn't wait for Redis, which is told at once.
//
// Errors: ErrInvalid for less than a millisecond; ErrNotHeld, with ErrLost if the hold was lost.
func (h *Hold) AtLeast(d time.Duration) error {
	if err := lease.Check(d, "minimum time"); err != nil {
		return err
	}
	return h.impl.StayFor(lease.Round(d))
}

// Detach ends this hold here, and returns a handle. Client.Resume makes a hold of it again,
// once, in this process or another. The lock stays taken, and the handle good, for one lease
// of this client (30 s, see holdfast.WithLease).
//
// Errors: ErrInvalid if somebody has entered the lock beside this hold, for a quorum, and
// for members of several clients; ErrNotHeld; ErrDenied, ErrUnavailable and ErrClosed: the
// hold goes on; ErrUncertain if Redis didn't answer within the command timeout: the hold is
// over, and released in the background. The members of a multi lock are detached one by one.
// If that fails for one of them, the hold is over, and all are released.
func (h *Hold) Detach() (handle string, err error) { return h.impl.Detach() }
