package rlock

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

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
		return errs.Invalid("run under lock %s: the function is nil: pass the work to do", errs.Quote(l.Name()))
	}
	h, err := l.Lock(ctx, hold.CallerAt(2).AddTo(opts)...)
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
// a multi lock as late as the command timeout.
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
	return func(o *hold.Options) { o.AtLeast, o.Later = d, false }
}

// MayStay prepares for a later Hold.AtLeast(d): if the process dies or is cut off after the grant, the
// name stays taken for d, as with AtLeast. But Unlock frees it at once unless Hold.AtLeast was called. Use
// it instead of AtLeast where a job that fails to start is to be left to others; of the two the
// last one counts. Errors: as AtLeast.
func MayStay(d time.Duration) Option {
	return func(o *hold.Options) { o.AtLeast, o.Later = d, true }
}
