package rlock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// LockOption configures a lock when it is created.
type LockOption func(*config)

type config struct{ nonReentrant bool }

// NonReentrant disables re-entry. A call that would re-enter the lock returns ErrReentry instead.
func NonReentrant() LockOption { return func(c *config) { c.nonReentrant = true } }

// Option configures one acquisition. See [Wait], [Lease], [AtLeast], [AtMost] and [MayStay].
//
// Semaphores, latches and limiters use the same type.
type Option = hold.Option

// Wait limits the time that an acquisition waits to d. If d is zero or negative, the call doesn't
// wait. Without this option, TryLock doesn't wait and Lock waits until its context is done.
//
// Give d a unit. Wait(5) is 5 ns, so the error of a busy lock asks about any d below a millisecond.
//
// A call can take longer than d:
//   - If Redis is unresponsive, a call that waits takes at least 500 ms, and may return up to
//     250 ms or four round trips after d. A MultiLock may return up to two command timeouts after d.
//   - A QuorumLock retries a split vote for up to the command timeout, however short d is.
//     Otherwise it may return a few round trips after d, or a second if servers are unresponsive.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives one hold a fixed lease that is never renewed, whereas holdfast.WithLease sets the lease that a client
// keeps renewing. The hold expires after d even if its holder is still working. Without this option, the hold has the
// client's lease (30 s by default), which is renewed until Unlock.
//
// If Redis loses the lock, the hold's context is still canceled within a third of the client's lease. The client checks
// that once the context is requested, or once the hold has blocked or refused another call of this client.
//
// Unlike in Redisson, a re-entry with Lease doesn't restart the lease of the outer hold. Use [Hold.Extend] for that.
//
// The lease is rounded up to a whole millisecond. If d is less than a millisecond, the call returns
// ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

// AtLeast sets a minimum hold time: the lock stays reserved for at least d after it is granted, even
// if it is released earlier. The server's clock measures d. Use AtLeast for a scheduled job that must
// run only once, although the machines that start it have clock skew.
//
// While the lock is reserved nobody can acquire it, not even its previous owner. Unlock doesn't wait
// for the reservation to end, and leaves no goroutine running. If the process dies, the lock stays
// reserved for d or for its lease, whichever is longer. ForceUnlock ends a reservation.
//
// A d of zero means no minimum hold time. For any other d below a millisecond, the call returns
// ErrInvalid.
//
// Without AtLeast, a short job can release its lock before a late process tries it. The job then runs twice. For a
// scheduled job, set d above the clock skew, plus any delay in starting the job, plus the command timeout (3 s by
// default), for which an attempt without a reply is retried. Keep d below the interval between runs, or the next run is
// skipped. A hold that lasts longer than d keeps the lock until it is released.
//
// If d is below the command timeout, a call that doesn't wait retries early, so that one lost reply
// does no harm. The retry comes after 50 ms if Redis has been replying quickly. On a slow link, it may
// delay a client's first call by 500 ms. Early retries need a second connection, and are not available
// with WithReplicas. If the first attempt was only delayed, and arrives after d has passed, the lock
// stays taken for up to one lease.
//
// For a MultiLock or QuorumLock, d applies to each member and starts when the whole lock is acquired.
// A read-write lock stays reserved in the mode in which the client last held it.
func AtLeast(d time.Duration) Option { return hold.AtLeast(d) }

// AtMost sets a maximum hold time, so that a holder that hangs can't keep the lock forever. Unlike with [Lease], the
// lease is still renewed, so if the process dies, the lock is free within one lease, however long d is. AtMost works
// for every kind of lock, and for expirable permits.
//
// When d has passed since the grant, the hold and its re-entries end. Their contexts, and all contexts that derive from
// them, are canceled with ErrHeldTooLong, which matches ErrLost. One safety margin later (1% of the client's lease or
// of a shorter fixed lease, 300 ms by default) the lock is released, whether or not the holder has returned. It is
// released earlier only if the client shuts down, or if the holder calls Hold.Unlock, which then returns
// ErrHeldTooLong.
//
// Other holds are not affected, such as other readers, a hold that this hold re-entered, or holds of other locks
// that were acquired inside it. A minimum hold time (see [AtLeast]) still applies. Extend doesn't move the limit,
// and Detach returns ErrInvalid. For a MultiLock or QuorumLock, d starts when the whole lock is acquired.
//
// A holder that ignores its context continues without the lock. Use a fencing token if its writes could do harm.
//
// A d of zero means no limit. For any other d below a millisecond, the call returns ErrInvalid.
func AtMost(d time.Duration) Option { return hold.AtMost(d) }

// MayStay is like the option [AtLeast], except that Unlock frees the lock immediately unless
// [Hold.AtLeast] has been called. If the process dies or is disconnected after acquiring the lock,
// the lock stays reserved for d.
//
// Use MayStay if another machine should take over a job that fails to start: acquire the lock with
// MayStay(d), and call Hold.AtLeast(d) once the job has started.
//
// The limits on d are those of AtLeast. If a call has both options, the last one applies.
func MayStay(d time.Duration) Option { return hold.MayStay(d) }
