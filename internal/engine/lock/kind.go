package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// Mode is how a lock is held.
type Mode int

// The two modes. An exclusive lock is held in mode Write.
const (
	Write Mode = iota
	Read
)

func (m Mode) String() string { return [...]string{Write: "write", Read: "read"}[m] }

// Kind describes one kind of lock: its scripts and its optional features.
type Kind struct {
	// ID names the kind in handles and events.
	ID   string
	Mode Mode
	// Layout identifies the layout of the hash. Locks with the same key and layout are one lock.
	Layout string
	// Channel returns the channel on which releases are published, or "" if there is none.
	Channel func(key string) string

	// Acquire takes the lock, or adds a hold to those that this client has.
	Acquire func(Args) script.Call
	// Update stores the current hold counts and leases. It never creates the key.
	Update func(Args) script.Call
	// Release removes whatever this client has of the lock. The lock stays reserved until ReservedUntil.
	Release func(Args) script.Call
	// ForceRelease releases the lock if Holders, and nobody else, still hold it.
	ForceRelease func(Args) script.Call
	// Transfer moves the lock from HolderID to ToHolderID.
	Transfer func(Args) script.Call
	// Renewal renews the leases of many locks. Kinds with the same script share it.
	Renewal *lease.Renewal

	// Holders lists the holder IDs in Redis: {codeOK, server time, holder ID, …}.
	Holders func(key string) script.Call
	// HeldQuery returns the query for whether holderID holds the lock in this mode. It does if the result is a positive
	// number, or the ID of the kind. An empty holderID matches any holder. HeldQuery is nil with SharesWithStrings.
	HeldQuery func(key, holderID string) script.Query
	// Writer is the write side of a read lock, and nil for other kinds.
	Writer *Kind

	// ExtraKeys returns the other keys that the scripts use, for error texts. It may be nil.
	ExtraKeys func(key string) []string

	// Backoff returns how long a waiter sleeps after busyCount busy replies. If it is set, waiters don't subscribe.
	Backoff func(busyCount int) time.Duration
	// TokenKey returns the key of the last fencing token. It is nil unless the lock is fenced.
	TokenKey func(key string) string
	// SharesWithStrings means that another library may hold the name as a string, so the scripts may reply codeString.
	//
	//   - parseReply turns that code into "busy" for an acquire, and into "not held" for any other command. So the state
	//     machines need no extra state.
	//   - The other library publishes nothing when it releases the lock, so waiting clients poll (stringPoll).
	//   - The other library's waiters poll too, and acquire the lock only if they find it free. So the time slice is zero,
	//     and the client releases the lock in Redis after every hold.
	//   - IsLocked runs a script instead of a plain read, and counts a string as a holder.
	SharesWithStrings bool
	// Queue is set if waiters queue in Redis.
	Queue *Queue
}

// isPlain reports whether k is a plain lock: neither fair, fenced nor spin, and no side of a read-write lock.
func (k *Kind) isPlain() bool {
	return k.Mode == Write && k.Queue == nil && k.TokenKey == nil && k.Backoff == nil
}

// isWrite reports whether k is the write side of a read-write lock.
func (k *Kind) isWrite() bool { return k.Mode == Write && k.sharesHolderID() }

// isFair reports whether each waiter has a ticket of its own.
func (k *Kind) isFair() bool { return k.Queue != nil && !k.Queue.PerClient }

// sharesHolderID reports whether all holds of a client use one holder ID in Redis.
func (k *Kind) sharesHolderID() bool { return k.Queue != nil && k.Queue.PerClient }

// Queue describes a queue of tickets in Redis.
type Queue struct {
	// PerClient means that all readers of a client share one ticket, and all its writers another. All its holds
	// use the holder ID of the first one. Otherwise each waiter has a ticket.
	PerClient bool
	// TicketTimeout returns how much longer a ticket is valid than the one before it. maxWait is how long
	// the waiter waits, or 0 if it has no limit.
	TicketTimeout func(maxWait time.Duration) time.Duration
	// HeartbeatTimeout is how long a ticket survives without being refreshed.
	HeartbeatTimeout time.Duration
	// Channel returns the channel that notifies a waiter that it is next. It isn't used with PerClient.
	Channel func(key, ticketID string) string
	// Dequeue removes the tickets in Batch.Remove, and anything that was granted to their waiters. With
	// PerClient there is exactly one.
	Dequeue func(Args) script.Call
}

// TicketArgs describe a ticket to a script.
type TicketArgs struct {
	// ID has the form of a holder ID, but never becomes one.
	ID string
	// Timeout comes from Queue.TicketTimeout.
	Timeout time.Duration
}

// TicketBatch is the changes to a client's tickets that one command makes, in this order.
type TicketBatch struct {
	// Remove are removed before the attempt.
	Remove []TicketArgs
	// Refresh get a heartbeat if they are in the queue.
	Refresh []TicketArgs
	// Join are added to the end of the queue, or refreshed if they are in it.
	Join []TicketArgs
	// Leave are removed after the attempt.
	Leave []TicketArgs
	// Requeue moves the ticket of the attempt to the end of the queue, unless the attempt succeeds.
	Requeue bool
}

// Args are the arguments of a script: how this client holds a lock, or wants to.
type Args struct {
	Key     string
	Channel string // empty: publish nothing
	// HolderID is <client ID>:<owner ID>:<sequence number>. The number grows with every new holder ID of a client
	// and an ID isn't used again once it has left the lock, so a delayed duplicate finds nothing that it could change.
	HolderID string
	// Seq orders the updates of a read-write lock. It comes from the same sequence as the numbers in holder IDs.
	Seq uint64
	// Deadline is the server time, in milliseconds, after which the command does nothing.
	Deadline int64
	// Lease is the longer of ReadLease and WriteLease.
	Lease time.Duration
	// ReservedUntil is the server time, in milliseconds, until which the lock stays reserved. See rlock.AtLeast.
	ReservedUntil int64
	// Reads and Writes are the hold counts after the command.
	Reads, Writes int
	// ReadLease and WriteLease are the longest leases of each mode.
	ReadLease, WriteLease time.Duration

	// Ticket is the one that an acquire is for. It and HeartbeatTimeout are zero if the caller doesn't queue.
	Ticket           TicketArgs
	HeartbeatTimeout time.Duration
	Batch            TicketBatch
	// Clients is for the queue of clients. It is zero except in a release, a leave, and an acquire of the exclusive line.
	Clients sched.Request
	// CurrentHolderID is the holder ID under which this client owns the lock, or empty if it doesn't.
	CurrentHolderID string

	// ToHolderID is the target of a transfer, also in a handoff.
	ToHolderID string
	// FirstSeq is the smallest sequence number of this client's holder IDs that a transfer accepts in place of HolderID. If it is
	// 0, only HolderID matches. For a handle, it is that of the first attempt to resume: a smaller number belongs to another hold.
	// For a handoff, it is that of the acquire that began the claim.
	FirstSeq uint64

	// MaxLease is the longest lease that this client has asked for since it acquired the lock.
	MaxLease time.Duration

	// Holders are the holder IDs that ForceRelease removes.
	Holders []string
}

// add counts holds of a mode, and raises the lease of that mode to at least d.
func (a *Args) add(mode Mode, holds int, d time.Duration) {
	if mode == Read {
		a.Reads += holds
		a.ReadLease = max(a.ReadLease, d)
	} else {
		a.Writes += holds
		a.WriteLease = max(a.WriteLease, d)
	}
	a.Lease = max(a.ReadLease, a.WriteLease)
}

// raiseLease raises the lease to at least d, in the mode in which the lock is held.
func (a *Args) raiseLease(d time.Duration) {
	if a.Writes > 0 {
		a.add(Write, 0, d)
	} else if a.Reads > 0 {
		a.add(Read, 0, d)
	}
}

func (a *Args) counts() counts { return counts{Read: a.Reads, Write: a.Writes} }

// counts are numbers of holds, indexed by Mode.
type counts [2]int

func (c counts) total() int { return c[Read] + c[Write] }

func (c counts) plus(d counts) counts {
	return counts{Read: c[Read] + d[Read], Write: c[Write] + d[Write]}
}
