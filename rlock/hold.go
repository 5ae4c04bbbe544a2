package rlock

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// Hold is one acquisition of a lock. To enter the lock once more makes another Hold;
// each is released by itself.
//
// If you drop a Hold without Unlock, the lock stays taken, and is renewed, until the
// client is closed or the process ends. The log says where it was taken, once it has been
// renewed (after a third of the lease, 10 s by default) and the collector has run.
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
func Resume(ctx context.Context, s *core.Services, kind *lock.Kind, h hold.Handle, opts ...Option) (*Hold, error) {
	return asHold(lock.New(s, kind, string(h.Name), false).Resume(ctx, h, opts...))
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

// Unlock releases this hold, and no other, also if ctx has ended. It then waits for the reply for 100 ms
// or four round trips, whichever is longer.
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
		return core.ErrNilContext("extend", h.Name())
	}
	if d <= 0 {
		return errs.Invalid("extend %s by %v: the duration must be positive", errs.Quote(h.Name()), d)
	}
	return h.impl.Extend(ctx, d)
}

// AtLeast keeps the name taken for at least d from now on, however early this hold is released. So does the
// option AtLeast from the grant on; this is for those who learn only then whether there is work to do. It
// never shortens an earlier minimum time, and doesn't wait for Redis, which is told at once.
//
// Errors: ErrInvalid for less than a millisecond; ErrNotHeld, with ErrLost if the hold was lost.
func (h *Hold) AtLeast(d time.Duration) error {
	if err := lease.Check(d, "minimum hold time"); err != nil {
		return err
	}
	return h.impl.ReserveFor(lease.Round(d))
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

// Locker is what every kind of lock can do.
//
// A lock lets you in again if you come from inside its latest hold, with that hold's
// Context. Everybody else takes turns; goroutines don't matter. Code that thinks in threads
// can name its owner: holdfast.WithOwner.
//
// The errors that its methods name are variables of package holdfast: use errors.Is.
type Locker interface {
	// Name is the name that the lock was made with.
	Name() string

	// Lock waits until it has the lock or ctx ends, also while Redis doesn't answer. With
	// Wait(d) it is TryLock.
	//
	// Errors: that of ctx, with what Redis said last; ErrInvalid for a bad name or option,
	// or if the key holds something else; ErrReentry if the lock isn't re-entrant;
	// ErrUpgrade if a reader wants to write; ErrNotReplicated; ErrDenied; ErrClosed. After
	// an error nothing is held. What Redis grants later is released in the background. If Redis falls
	// silent at that moment, the call may end some 50 ms after ctx.
	Lock(ctx context.Context, opts ...Option) (*Hold, error)

	// TryLock asks once, or for as long as Wait(d) says.
	//
	// Errors: as Lock, and ErrNotAcquired if somebody else holds the lock (a
	// *NotAcquiredError tells for how long); ErrUnavailable if Redis didn't answer within
	// the time to wait, or without Wait within the command timeout (3 s, see
	// holdfast.WithCommandTimeout).
	TryLock(ctx context.Context, opts ...Option) (*Hold, error)

	// Unlock releases the latest hold that was taken with ctx, or further in. If there is
	// none it releases the nearest one that ctx comes from. It does so also if ctx has ended.
	//
	// Errors: ErrNoOwner if ctx comes from no hold, and names no owner; ErrNotHeld (a
	// *NotHeldError tells why), with ErrLost if the hold was lost; ErrUncertain if Redis
	// didn't answer within the command timeout, or if ctx ended meanwhile: the release then
	// goes on in the background; ErrDenied; ErrClosed.
	Unlock(ctx context.Context) error

	// ForceUnlock opens the lock whoever holds it, and reports whether it was taken: held, or
	// in its minimum time (AtLeast). A holder of this client learns of it at once, others when
	// they renew their lease.
	//
	// Errors: ErrInvalid if the key holds something else, which is left alone; ErrUncertain
	// if Redis didn't answer within the command timeout, or if ctx ended meanwhile;
	// ErrDenied; ErrClosed; that of ctx.
	ForceUnlock(ctx context.Context) (bool, error)

	// IsLocked reports whether the lock is taken: held, or in its minimum time. It asks Redis, as the next three do;
	// if the go-redis client reads from replicas, a replica answers.
	//
	// Errors: ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, that of ctx.
	IsLocked(ctx context.Context) (bool, error)

	// IsHeld reports whether ctx comes from inside a hold of the lock, or its owner has one.
	// Errors: ErrNoOwner if ctx comes from no hold, and names no owner; else as IsLocked.
	IsHeld(ctx context.Context) (bool, error)

	// HoldCount is how many holds are inside if IsHeld is true, else 0. Errors: as IsHeld.
	HoldCount(ctx context.Context) (int, error)

	// TTL is how long the lock stays taken if nobody renews its lease. It is 0 if the lock
	// is free, and negative if it has no expiry. Errors: as IsLocked.
	TTL(ctx context.Context) (time.Duration, error)

	// Do runs fn with Hold.Context while it holds the lock, and releases it afterwards, also
	// if fn panics.
	//
	// Errors: those of Lock, and fn didn't run; else that of fn, joined with that of Unlock:
	// ErrLost if the hold ended before fn did. A nil fn is ErrInvalid.
	Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error
}

// do is Do for any Locker.
func do(ctx context.Context, l Locker, fn func(ctx context.Context) error, opts []Option) (err error) {
	if fn == nil {
		return errs.Invalid("run under lock %s: the function is nil", errs.Quote(l.Name()))
	}
	h, err := l.Lock(ctx, hold.CallSiteAt(2).AddTo(opts)...)
	if err != nil {
		return err
	}
	defer func() {
		if uerr := h.Unlock(ctx); uerr != nil {
			err = errors.Join(err, uerr)
		}
	}()
	return fn(h.Context())
}

// Option sets how one acquisition waits, and how long it lasts: see Wait and Lease.
//
// It is one type for the whole module: semaphores, latches and limiters take it, too.
type Option = hold.Option

// Wait bounds how long an acquisition may wait: d, or not at all if d is zero or negative.
// Without it TryLock doesn't wait, and Lock waits until its context ends. If Redis doesn't
// answer, a wait lasts half a second at least, and may end a quarter of a second late; that of
// a multi lock as late as the command timeout. A quorum retries a split vote for up to the command
// timeout, however short d is.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives the hold a fixed lease instead of one that is renewed: it ends after d, whatever
// its holder does. Without it the lease is that of the client (30 s, see holdfast.WithLease),
// and renewed until Unlock. Fractions of a millisecond count as a whole one. Zero and less is
// ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

// AtLeast keeps the name taken for at least d from the grant on, by the server's clock, however
// early it is released: for a job that is to run once, though the clocks of the machines that
// try it differ. Nobody gets the name before that, not even the owner who had it. Unlock returns
// at once, and no goroutine is left. If the process dies the name stays taken for the longer of d
// and its lease. ForceUnlock opens it earlier. Zero is no minimum time; a negative one, or less than a millisecond, is
// ErrInvalid.
//
// Choose more than the clocks differ plus the command timeout (3 s): a try without an answer is
// repeated for so long, and may find the name free again. With a d below the command timeout, a call
// that doesn't wait repeats its try early (after 50 ms if Redis has been quick), so that a single lost
// reply does no harm; on a slow link that may delay a client's first call by half a second. It needs a
// client made by Open, or with ContextTimeoutEnabled, and works neither on a cluster nor with WithReplicas.
//
// For a MultiLock, and a quorum, the time counts for each member, from when all were taken. A
// read-write lock stays taken in the way in which its client had it last.
func AtLeast(d time.Duration) Option {
	return func(o *hold.Options) { o.MinHold, o.MinHoldDeferred = d, false }
}

// MayStay prepares for a later Hold.AtLeast(d): if the process dies or is cut off after the grant, the
// name stays taken for d, as with AtLeast. But Unlock frees it at once unless Hold.AtLeast was called. Use
// it instead of AtLeast where a job that fails to start is to be left to others; of the two the
// last one counts. Errors: as AtLeast.
func MayStay(d time.Duration) Option {
	return func(o *hold.Options) { o.MinHold, o.MinHoldDeferred = d, true }
}
