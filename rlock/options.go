package rlock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// CreateOption configures a lock when it is created.
type CreateOption func(*config)

type config struct{ nonReentrant bool }

// NonReentrant disables re-entry. A call that would re-enter the lock returns ErrReentry instead.
func NonReentrant() CreateOption { return func(c *config) { c.nonReentrant = true } }

// Option configures one acquisition. See [Wait], [Lease], [AtLeast], [AtMost] and [MayStay].
//
// Semaphores, latches and limiters use the same type.
type Option = hold.Option

// Wait sets d as the limit on how long an acquisition waits. If d is zero or negative, the call doesn't wait. Without
// this option, TryLock doesn't wait and Lock waits until its context is done.
//
// Give d a unit: Wait(5) is 5 ns. If d is positive but below a millisecond, the error of a busy lock suggests a missing unit.
//
// A call can take longer than d:
//   - If Redis is unresponsive, a call that waits takes at least 500 ms, however short d is. It may also overrun d by
//     up to 250 ms or four round trips, whichever is longer. A MultiLock may return up to two command timeouts after d.
//   - A QuorumLock retries a split vote for up to the command timeout, however short d is. Without a split vote, it may
//     return a few round trips after d, or a second after d if servers are unresponsive.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives one hold a fixed lease that is never renewed, whereas holdfast.WithLease sets the lease that a client
// keeps renewing. The hold expires after d even if its holder is still working. Without this option, the hold has the
// client's lease (30 s by default), which is renewed until Unlock.
//
// If Redis loses the lock, the hold's context is still canceled within a third of the client's lease. To detect such a
// loss, the client checks the lock in Redis at that interval. These regular checks run only after [Hold.Context] has
// been called, or while another call of this client is waiting for the hold to end. Without regular checks, the client
// checks the lock only after the hold has made another call of this client fail, such as a TryLock. It does so at most
// once per interval. Until Redis answers that check, such calls keep failing, even if the lock was lost long ago.
//
// Unlike in Redisson, a re-entry with Lease doesn't restart the lease of the outer hold. Use [Hold.Extend] for that.
// But a re-entry's long lease outlasts the re-entry: after a crash, the lock stays busy until that lease ends.
//
// The lease is rounded up to a whole millisecond. If d is less than a millisecond, the call returns
// ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

// AtLeast sets a minimum hold time: the lock stays reserved for at least d after it is granted, by the server's clock,
// even if it is released earlier. Nobody can acquire it meanwhile, not even its previous owner. Unlock doesn't wait for
// the reservation to end. ForceUnlock ends the reservation. If the process dies, the lock stays reserved for d or for
// its lease, whichever ends later. Zero means no minimum, and any other d below a millisecond is ErrInvalid.
//
// Use AtLeast for a scheduled job. Without it, a process that starts late can find the lock already released, and run
// the job again. Set d above the clock skew, plus any delay in starting the job, plus the command timeout (3 s by
// default). Keep d below the interval between runs, or the next run is skipped. Pass Wait(0) too, or a process waits for
// the reservation to end and then runs the job again. A run that fails keeps its reservation too, so a retry from outside is skipped.
//
// A call that doesn't wait accepts no grant once both the command timeout and d have passed, because another process may have
// run the job by then. It returns ErrUnavailable instead. A failover can delay a grant by up to three command timeouts, so allow
// for those instead of one if the clocks differ by seconds.
//
// If d is below the command timeout, a call that doesn't wait may retry early when its first attempt gets no reply. If
// that first attempt was only delayed, and reaches Redis after the reservation has ended, it can keep the lock busy for
// up to one lease although nobody holds it.
//
// For a MultiLock or QuorumLock, d starts when the whole lock is acquired. A read-write lock stays reserved in the mode
// in which the client last held it.
func AtLeast(d time.Duration) Option { return hold.AtLeast(d) }

// AtMost sets a maximum hold time, so that a holder that hangs can't keep a lock or an expirable permit forever. Unlike
// with [Lease], the lease is still renewed, so a dead process loses the lock within one lease, unless [AtLeast] is
// longer. Zero means no limit, and any other d below a millisecond is ErrInvalid.
//
// When d has passed since the grant, the contexts of the hold and its re-entries are canceled with ErrHeldTooLong,
// which matches ErrLost. One safety margin later the lock is released, whether or not the holder has returned. The
// margin is 1% of the client's lease, so it is 300 ms by default. If the hold has a shorter fixed lease, the margin is
// 1% of that lease. It is at least 10 ms, or a quarter of the lease if that is less. If Unlock is called during the
// margin, it releases the lock at once and returns ErrHeldTooLong. Other locks that were acquired inside the hold stay
// held, so give each its own AtMost. Use a fencing token if a holder that ignores its context could do harm.
//
// [AtLeast] still applies. Extend doesn't move the limit, and Detach returns ErrInvalid. For a MultiLock or QuorumLock,
// d starts when the whole lock is acquired.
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
