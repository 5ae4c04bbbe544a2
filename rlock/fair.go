package rlock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
)

// FairLock is the re-entrant lock that is first come, first served over all clients:
// Redisson's RFairLock, on the same keys. Who comes first is decided by the order in which
// Redis hears of the waiters, and by its clock alone.
//
// Each call of Lock, or of TryLock with Wait, has a place of its own in the queue. A call that
// gives up leaves it. TryLock without Wait doesn't queue, and doesn't pass those who do: it is
// ErrNotAcquired if somebody waits.
//
// A waiter keeps its place as long as it lives. If its process dies, it is passed over within
// 15 s (or the time of holdfast.WithFairTimeout, if that is shorter), however many died
// together. So is a waiter that is cut off from Redis for as long: it stands at the end when
// it is back. A waiter of Redisson's that died is passed over when its place runs out.
//
// A plain lock of the same name excludes this one, but it doesn't queue, and those who wait for the one
// notice a release of the other by polling only (holdfast.WithPollFallback). A MultiLock has no place in the queue of
// a fair lock while it waits for another member: it may not get in as long as each has one.
type FairLock struct{ single }

// NewFairLock makes a lock on a client's services. Users call Client.FairLock.
func NewFairLock(s *core.Services, name string, opts ...LockOption) *FairLock {
	return &FairLock{newSingle(s, fairKind(s.FairTimeout), name, opts)}
}

var (
	acquireFairScript = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "acquire_fair.lua")
	releaseFairScript = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "release_fair.lua")
	forceFairScript   = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "force_fair.lua")
	dequeueScript     = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "dequeue.lua")
)

const (
	// heartbeatTimeout is after how long without word a waiter counts as dead: as long as a
	// server or a link may stall without costing anybody its place, with some
	// room for the waiter to be heard of again.
	heartbeatTimeout = 15 * time.Second
	// maxTicketTimeout bounds the time that a place adds to the queue. Waits may be as
	// long as a century, and their sum must stay a number that Lua holds exactly.
	maxTicketTimeout = 24 * time.Hour
)

// fairKind is the lock with a queue in Redis. timeout is by how much a place is kept
// longer than the one before, where the waiter doesn't say how long it waits; see
// holdfast.WithFairTimeout.
func fairKind(timeout time.Duration) *lock.Kind {
	k := *plainKind
	k.ID = "fair"
	k.Queue = &lock.Queue{
		HeartbeatTimeout: min(heartbeatTimeout, timeout),
		Channel:          func(key, place string) string { return channel(key) + ":" + place },
		TicketTimeout: func(limit time.Duration) time.Duration {
			if limit <= 0 {
				return timeout
			}
			return min(lease.Round(limit), maxTicketTimeout)
		},
		Dequeue: func(s lock.Args) script.Call {
			return script.NewCall(dequeueScript, queueKeys(s.Key), s.HolderID, s.Channel, s.TicketTimeout.Milliseconds(), s.TicketID, s.CurrentHolderID)
		},
	}
	k.ExtraKeys = func(key string) []string { return queueKeys(key)[1:4] }
	k.Acquire = func(s lock.Args) script.Call {
		return script.NewCall(acquireFairScript, queueKeys(s.Key),
			s.HolderID, s.Deadline, s.Lease.Milliseconds(), s.CurrentHolderID, s.Channel, s.TicketTimeout.Milliseconds(), s.HeartbeatTimeout.Milliseconds(), s.TicketID)
	}
	k.Release = func(s lock.Args) script.Call {
		return script.NewCall(releaseFairScript, queueKeys(s.Key), s.HolderID, s.Channel, s.ReservedUntil)
	}
	k.ForceRelease = func(s lock.Args) script.Call {
		return script.NewCall(forceFairScript, queueKeys(s.Key), s.Holders[0], s.Channel, s.Deadline)
	}
	return &k
}

// queueKeys are lock, queue, timeout and alive in the scripts.
// One more follows them, which never exists: see keys.AtRest.
func queueKeys(key string) []string {
	return keys.WithMigrationGuard(
		key,
		keys.Prefixed("redisson_lock_queue", key),
		keys.Prefixed("redisson_lock_timeout", key),
		keys.Suffixed(key, "holdfast:alive"),
	)
}
