package holdfast

import "github.com/holdfast-go/holdfast/internal/errs"

// Sentinel errors. Test for them with errors.Is. All packages of this module return these same values.
var (
	// ErrNotAcquired means that someone else holds the lock, or that too few permits are free. It also means
	// that a rate limiter or a quota has no room, or that a latch isn't open. It never means that Redis
	// failed. See [NotAcquiredError] for the details.
	//
	// Do, [Guard] and [Client.Idempotent] pass on the error of their function. So their ErrNotAcquired can be about
	// another lock, which the function wanted after it had done a part of its work. To tell the two apart, compare
	// NotAcquiredError.Name, or let the function set a flag when it starts.
	ErrNotAcquired = errs.ErrNotAcquired
	// ErrNotHeld means that there is no hold to release or extend. See [NotHeldError] for the reason.
	ErrNotHeld = errs.ErrNotHeld
	// ErrLost means that a hold ended although its holder didn't release it. Hold.Context is canceled with
	// this cause.
	ErrLost = errs.ErrLost
	// ErrHeldTooLong means that a hold reached the limit that [AtMost] set. It also matches [ErrLost].
	ErrHeldTooLong = errs.ErrHeldTooLong
	// ErrReleased is the cause with which Hold.Context is canceled when the hold is released.
	ErrReleased = errs.ErrReleased
	// ErrReleaseFailed means that the function passed to a Do method, [Guard] or schedule.Once succeeded under its hold,
	// and only the release failed. Don't repeat the work. A client with [WithoutReleaseErrors] returns nil instead.
	// Without that option, turn the error into nil directly after each Do: it also matches its cause, such as
	// [ErrUnavailable], and an outer Do that gets it from its function reports a failure.
	ErrReleaseFailed = errs.ErrReleaseFailed
	// ErrNoOwner means that the call needs a context with an owner, and the context has none.
	ErrNoOwner = errs.ErrNoOwner
	// ErrReentry means that the owner already holds a lock that isn't reentrant.
	ErrReentry = errs.ErrReentry
	// ErrUpgrade means that the holder of a read lock requested the write lock, which would deadlock.
	ErrUpgrade = errs.ErrUpgrade
	// ErrDeadlock means that the call was chosen as the victim to break a deadlock. The caller should release its holds,
	// and may then retry. See [WithDeadlockBreaking].
	ErrDeadlock = errs.ErrDeadlock
	// ErrNotReplicated means that too few replicas acknowledged a write. An acquisition is then undone,
	// except that the Allow of a quota or a rate limiter stays charged. See [NotReplicatedError] and
	// [WithReplicas].
	ErrNotReplicated = errs.ErrNotReplicated
	// ErrClosed means that the client was closed.
	ErrClosed = errs.ErrClosed
	// ErrNoLeader means that an election currently has no leader.
	ErrNoLeader = errs.ErrNoLeader
	// ErrNotLeader means that this client is not the leader. See relection.Election.IsLeader.
	ErrNotLeader = errs.ErrNotLeader
	// ErrEvicts means that Redis may evict locks when its memory is full. Only [Client.Ping] returns it.
	ErrEvicts = errs.ErrEvicts
	// ErrNoPubSub means that locks work, but waiters get no notifications and fall back to polling (see
	// [WithPollFallback]). Only [Client.Ping] returns it. The error also matches its cause, usually [ErrDenied].
	ErrNoPubSub = errs.ErrNoPubSub
	// ErrUncertain means that the operation may or may not have taken effect, usually because no reply arrived.
	ErrUncertain = errs.ErrUncertain
	// ErrInvalid means that an argument or a call is invalid. The error text says how to fix it.
	ErrInvalid = errs.ErrInvalid
	// ErrUnavailable means that Redis didn't reply, or replied with a temporary error. The error wraps the cause.
	ErrUnavailable = errs.ErrUnavailable
	// ErrDenied means that Redis rejected the command, for example because of a wrong password, a missing ACL
	// permission or a lack of memory. It also covers an untrusted TLS certificate on either side, and an unknown
	// error reply, such as a proxy's, that persists for several seconds. Another cause is a wrong address: a
	// cluster node without a cluster client, or a replica. The error wraps the cause.
	ErrDenied = errs.ErrDenied
)

// NotAcquiredError describes a failed acquisition. It matches [ErrNotAcquired]. Its fields reflect the last
// reply from Redis:
//
//	Name      string         name of the lock, semaphore or limiter
//	Holder    string         holder ID of the current holder (see Subject); empty if unknown
//	Remaining time.Duration  the holder's remaining lease; negative if it has no expiry or is unknown
//	Wanted    int64          number of permits requested; 0 for a lock
//	Free      int64          number of permits that were free; 0 for a lock
//	Unset     bool           the semaphore was never set, or has expired or been deleted
//	Note      string         what else is known about the cause, for people to read; usually empty
//
// For a multi lock, Name is the names of all members, joined by commas.
// For permits, Remaining is the time until enough of them may have expired. Holder has the prefix "done." while a
// released lock stays reserved for its minimum hold time.
type NotAcquiredError = errs.NotAcquiredError

// NotReplicatedError describes an acquisition that too few replicas acknowledged. It matches [ErrNotReplicated].
// Its fields are:
//
//	Acks    int            number of replicas that acknowledged
//	Want    int            number of replicas required
//	Timeout time.Duration  how long they had to acknowledge
type NotReplicatedError = errs.NotReplicatedError

// NotHeldError explains why the caller doesn't hold a lock or permit. It matches [ErrNotHeld], and also [ErrLost]
// if Reason is [Lost]. Its fields are:
//
//	Name   string         name of the lock or semaphore
//	Reason Reason         NeverHeld, Lost or GivenBack
//	Lease  time.Duration  the fixed lease, if its expiry is the reason; otherwise 0
//	Ago    time.Duration  how long ago that lease expired
type NotHeldError = errs.NotHeldError

// Reason is the reason of a [NotHeldError]. It is an integer type, and its String method returns a short description.
type Reason = errs.Reason

// Values of [Reason].
const (
	// NeverHeld means that the client has no record that this owner held it.
	NeverHeld Reason = errs.NeverHeld
	// Lost means that the hold expired or was removed by someone else.
	Lost Reason = errs.Lost
	// GivenBack means that the hold was already released.
	GivenBack Reason = errs.GivenBack
)
