package rlock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// FairLock is a reentrant lock that serves the waiters of all clients in the order in which they reach Redis. It is
// compatible with Redisson's RFairLock. Whenever a waiter leaves the queue, Redis has to update all waiters behind it,
// so use a [Lock] for more than about a hundred waiters.
//
// TryLock without Wait neither joins nor overtakes the queue: it returns ErrNotAcquired if anyone is waiting. A waiter
// keeps its position until shortly before the deadline of its context. It can be passed over only in the last quarter
// of the time until that deadline.
//
// Waiters that die or are disconnected are skipped within 15 s, or within the timeout of holdfast.WithFairTimeout if
// that is shorter. A disconnected waiter then rejoins at the end. A dead Redisson waiter is skipped after its
// lockWatchdogTimeout or, before Redisson 4.9.0, when its entry in the queue expires.
//
// A Lock and a FairLock with the same name exclude each other, but the Lock ignores the FairLock's queue. The waiters
// of each kind notice a release of the other kind only by polling. A [MultiLock] can starve if several of its members
// have long queues.
type FairLock struct{ single }

// FairLock creates a FairLock.
func (f Factory) FairLock(name string, opts ...CreateOption) *FairLock {
	return &FairLock{newSingle(f.Services, fairKind(f.Services.FairTimeout), name, opts)}
}

var (
	acquireFairScript = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "lib_tickets.lua", "acquire_fair.lua")
	releaseFairScript = script.New("release_fair.lua", lock.DataScript+script.Read(lua, "lib_holder.lua", "lib_queue.lua", "release_fair.lua"))
	forceFairScript   = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "force_fair.lua")
	dequeueScript     = script.Load(lua, "lib_holder.lua", "lib_queue.lua", "lib_tickets.lua", "dequeue.lua")
)

const (
	// heartbeatTimeout is how long a waiter can go without an attempt before it counts as dead. It lets a
	// waiter keep its ticket through a stall of the server or the link, and leaves it time to reconnect.
	heartbeatTimeout = 15 * time.Second
	// maxTicketTimeout limits the time that one ticket adds to the queue. A wait can be as long as a
	// century, and the sum of all waits must stay a number that Lua represents exactly.
	maxTicketTimeout = 24 * time.Hour
)

// fairKind describes a FairLock. timeout is the ticket timeout of a waiter that has no limit on its
// wait; see holdfast.WithFairTimeout.
func fairKind(timeout time.Duration) *lock.Kind {
	k := *plainKind
	k.ID = "fair"
	k.Queue = &lock.Queue{
		HeartbeatTimeout: min(heartbeatTimeout, timeout),
		Channel:          func(key, ticketID string) string { return channel(key) + ":" + ticketID },
		TicketTimeout: func(maxWait time.Duration) time.Duration {
			if maxWait <= 0 {
				return timeout
			}
			return min(lease.Round(maxWait), maxTicketTimeout)
		},
		Dequeue: func(a lock.Args) script.Call {
			call := script.NewCall(dequeueScript, queueKeys(a.Key), a.HolderID, a.Channel, a.CurrentHolderID)
			call.Args = appendTickets(call.Args, a.Batch.Remove)
			return call
		},
	}
	k.ExtraKeys = func(key string) []string { return queueKeys(key)[1:4] }
	k.Acquire = func(a lock.Args) script.Call {
		call := script.NewCall(acquireFairScript, queueKeys(a.Key), a.HolderID, a.Deadline, a.Lease.Milliseconds(), a.CurrentHolderID, a.Channel,
			a.Ticket.Timeout.Milliseconds(), a.HeartbeatTimeout.Milliseconds(), a.Ticket.ID)
		call.Args = appendTickets(call.Args, a.Batch.Remove, a.Batch.Refresh, a.Batch.Join, a.Batch.Leave).With(a.Batch.Requeue)
		return call
	}
	k.Release = func(a lock.Args) script.Call {
		return script.NewCall(releaseFairScript, queueKeys(a.Key), a.HolderID, a.Channel, a.ReservedUntil, a.MaxLease.Milliseconds())
	}
	k.ForceRelease = func(a lock.Args) script.Call {
		return script.NewCall(forceFairScript, queueKeys(a.Key), a.Holders[0], a.Channel, a.Deadline)
	}
	return &k
}

// appendTickets appends lists of tickets to the arguments of a script; see read_tickets in lib_tickets.lua.
func appendTickets(args script.Args, lists ...[]lock.TicketArgs) script.Args {
	for _, tickets := range lists {
		args = args.With(len(tickets))
		for _, t := range tickets {
			args = args.With(t.ID, t.Timeout.Milliseconds())
		}
	}
	return args
}

// queueKeys returns the keys that the scripts call lock, queue, timeout and alive. A fifth key follows,
// which never exists; see keys.WithMigrationGuard.
func queueKeys(key string) []string {
	return keys.WithMigrationGuard(
		key,
		keys.Prefixed("redisson_lock_queue", key),
		keys.Prefixed("redisson_lock_timeout", key),
		keys.Suffixed(key, "holdfast:alive"),
	)
}
