package holdfast

import "github.com/holdfast-go/holdfast/internal/base/errs"

// ErrNotAcquired means that a lock is busy, that too few permits are free or their number isn't set, that a limiter or
// quota has no room, or that a latch isn't open. It never means that Redis failed. See [NotAcquiredError] for the
// details.
//
// Do, [Guard] and [Client.Idempotent] return the error of the function that they call. So their ErrNotAcquired can be
// about another lock, which that function tried to acquire. To tell the two cases apart, compare NotAcquiredError.Name
// with the name of your lock, or let the function set a flag when it starts.
//
// A quota's Acquire returns ErrNotAcquired as soon as it is certain that the quota will have no room before the
// context's deadline. That error also matches context.DeadlineExceeded.
var ErrNotAcquired = errs.ErrNotAcquired

// ErrDeadlock means that the call was chosen as the victim to break a deadlock. The caller should release its holds,
// and may then retry. The error text names every process, lock and source line in the cycle. See
// [WithDeadlockBreaking].
var ErrDeadlock = errs.ErrDeadlock

// ErrLost means that a hold ended although its holder didn't release it. Hold.Context is canceled with this cause. Stop
// the work, check or undo its writes, and acquire the lock again.
//
// The usual causes are a pause of the process (garbage collection, a CPU limit), a slow Redis, eviction, a failover, or
// a [Lease] that is too short. The log message "hold lost" has the reason.
//
// If a re-entry has a fixed Lease that expires, the inner Unlock returns ErrLost, and doesn't release the outer hold.
var ErrLost = errs.ErrLost

// ErrHeldTooLong means that a hold reached the limit that [AtMost] set. It also matches [ErrLost]. The error text names
// the source line that acquired the hold. Find out why the work hung, or raise the limit.
var ErrHeldTooLong = errs.ErrHeldTooLong

// ErrReleased is the cause with which Hold.Context is canceled when the hold is released. If work fails with it, the
// work was still running after Unlock or Detach. Finish the work first.
var ErrReleased = errs.ErrReleased

// ErrNotHeld means that there is no hold to release or extend. A [NotHeldError] has the reason: [NeverHeld], [Lost] or
// [GivenBack].
var ErrNotHeld = errs.ErrNotHeld

// ErrUnavailable means that Redis didn't reply, or replied with a temporary error such as LOADING, READONLY or
// CLUSTERDOWN, or that a proxy in front of Redis reported an outage. The error wraps the cause. Try the URL with
// redis-cli, and under Sentinel check the spelling of the master name.
//
// Calls work again when Redis does. Meanwhile Lock keeps retrying, and holds that can't be renewed are lost when their
// leases expire.
var ErrUnavailable = errs.ErrUnavailable

// ErrUncertain means that the operation may or may not have taken effect, usually because no reply arrived.
//
//   - After an unlock, do nothing. The client retries in the background until it is closed, and at worst the lease
//     expires.
//   - Don't repeat Release or CountDown: the client retries until it is closed. If it logs "a release may not have reached
//     Redis", correct the number.
//   - After another change, such as TrySetPermits or RaiseToken, check with [Client.Inspect] before you repeat the call.
//   - After a call on a quota, the quota may have been charged. A repeated Settle may charge twice, but never refunds
//     twice.
//   - If the error also matches [ErrDenied], a missing ACL permission stopped a script partway. Grant that permission,
//     and correct the state.
var ErrUncertain = errs.ErrUncertain

// ErrDenied means that the call was rejected, and that a retry won't help until the cause is gone. The error wraps the
// cause, and its text says how to fix it. The causes are:
//
//   - A wrong password, a TLS failure, a missing ACL permission, or a disabled command.
//   - Full memory. Releases and renewals still work. Don't enable eviction, which can remove locks.
//   - The address of a cluster's node in a redis:// URL, if the cluster has several shards.
//   - The address of a replica, if none of the client's scripts has succeeded yet. That error also matches
//     [ErrUnavailable]. Once a script has succeeded, the client takes a reply from a replica as a sign of a failover,
//     and retries.
//   - A master name that no sentinel knows. While any sentinel is unreachable, the error is ErrUnavailable instead.
//   - An unknown error from a proxy, if that error has persisted for several seconds. The replies with which common
//     proxies report an outage give ErrUnavailable.
//
// Election.Run, Group.Serve, schedule.Run and the Watch methods return ErrDenied only if Redis rejects them from the
// start. If Redis begins to reject them later, they keep retrying, because causes such as a password rotation are
// temporary.
var ErrDenied = errs.ErrDenied

// ErrNotReplicated means that fewer replicas than [WithReplicas] requires acknowledged a write in time. See
// [NotReplicatedError]. Without that option, a silent replica causes [ErrUnavailable].
// Check connected_slaves in the primary's INFO replication, and redis-cli --latency from the replica's machine, and
// repair the replica. If you require fewer replicas instead, a failover can lose a lock.
//
// An acquisition that fails with this error is undone. The exception is Allow on a quota or a rate limiter, whose
// charge remains. The rate limiter's error also matches [ErrUncertain], because a failover could lose the charge. If
// Extend fails with ErrNotReplicated, the hold keeps its old lease, and the error can match ErrUncertain too.
var ErrNotReplicated = errs.ErrNotReplicated

// ErrInvalid means that an argument, a call or the stored state is invalid. The error text says how to fix it. Common
// causes are a name that is in use as another kind of primitive, another library's lock (see [WithStringLocks]), a cost
// that can never fit into its quota, and a rate limiter whose rate Redis has lost.
var ErrInvalid = errs.ErrInvalid

// ErrNoOwner means that a lock's Unlock, IsHeld or HoldCount got a context that has neither a hold nor an owner. Keep
// the Hold, and use its Unlock. Or pass the same [WithOwner] context to all calls of one request or goroutine. Never
// share an owner among requests, because they would all hold the lock at once.
var ErrNoOwner = errs.ErrNoOwner

// ErrReentry means that the owner already holds a lock that isn't reentrant. If the call comes from another goroutine
// that should wait like any other caller, give that goroutine its own owner, as [WithOwner] describes.
var ErrReentry = errs.ErrReentry

// ErrUpgrade means that the holder of a read lock requested the write lock, which would deadlock. Release the read hold
// first, or acquire the write lock from the start. If the call comes from a goroutine that the reader doesn't wait for,
// give that goroutine its own owner, as [WithOwner] describes.
var ErrUpgrade = errs.ErrUpgrade

// ErrClosed means that the client, or its go-redis client, was closed. It is also the cause with which [Client.Shutdown] cancels
// the context of a hold. Close your own go-redis client only after Shutdown.
//
// go-redis also reports a closed client if a failover or a streaming provider of credentials interrupts the handshake of
// a connection. The client then sends its command again, so a call returns ErrClosed only if that happens four times in a row.
// holdfast adds no pause between the four, so they can all fail if the provider keeps calling OnError for even a few milliseconds.
var ErrClosed = errs.ErrClosed

// ErrNoLeader means that an election currently has no leader. That is normal between two terms. If it lasts longer than
// a lease, either no candidate is running or Redis rejects the candidates, so check their logs.
var ErrNoLeader = errs.ErrNoLeader

// ErrNotLeader means that this client is not the leader. See relection.Election.IsLeader.
var ErrNotLeader = errs.ErrNotLeader

// ErrEvicts means that Redis may evict keys when its memory is full. [Client.Ping] returns it for such a policy, and
// [Client.Idempotent] once the server has evicted something. Set maxmemory-policy to noeviction, or use a dedicated Redis for locks.
var ErrEvicts = errs.ErrEvicts

// ErrNoPubSub means that locks work, but waiters get no notifications and poll. Only [Client.Ping] returns it. The
// error also matches its cause, usually [ErrDenied]. Grant the ACL user access to the pub/sub channels, or check that
// the proxy supports pub/sub.
var ErrNoPubSub = errs.ErrNoPubSub

// NotAcquiredError describes a failed acquisition. It matches [ErrNotAcquired]. Its fields reflect the last
// reply from Redis:
//
//	Name      string         name of the lock, semaphore or limiter
//	Holder    string         holder ID of the current holder (see Subject); empty if unknown
//	Remaining time.Duration  the holder's remaining lease; negative if it has no expiry or is unknown;
//	                         0 while a free lock is passing to another waiter
//	Wanted    int64          number of permits requested; 0 for a lock
//	Free      int64          number of permits that were free; 0 for a lock
//	Unset     bool           the semaphore was never set, or has expired or been deleted
//	Note      string         what else is known about the cause, for people to read; usually empty
//	Member    string         name of the busy member of a multi lock; empty for other primitives
//
// For a multi lock, Name is the names of all members, joined by commas. If multi locks are nested, Member names the
// individual lock that is busy, not the inner multi lock. For permits, Remaining is the time until enough of them may
// have expired. Holder has the prefix "done." while a released lock stays reserved for its minimum hold time.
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
	// NeverHeld means that the client has no record that this owner held the lock or permit. Use Hold.Unlock, or the
	// context that acquired the lock.
	NeverHeld Reason = errs.NeverHeld
	// Lost means that the hold expired or was removed by someone else. From [Client.Resume], it can also mean that the
	// handle was already used, or that the client has another prefix.
	Lost Reason = errs.Lost
	// GivenBack means that the hold was already released by an earlier Unlock.
	GivenBack Reason = errs.GivenBack
)
