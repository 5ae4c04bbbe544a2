package hold

import (
	"context"
	"time"
)

// Event is one of Wanted, Acquired, Refused, Released, HoldLost, Renewed, RenewalFailed and inspect.DeadlockFound.
type Event interface {
	// About returns the lock or permits that the event is about.
	About() Subject
}

// Subject identifies the lock or permits that an event is about.
type Subject struct {
	// Name is the name that the caller passed, before any name mapping.
	Name string
	// Kind is the kind of primitive, such as "lock", "fenced", "semaphore" or "permit".
	Kind string
	// Owner is the holder ID as stored in Redis, <client id>:<owner id>:<number>, or the ID of a permit.
	// It is empty if nothing was granted, or if the permits have no holder.
	Owner string
	// Permits is the number of permits. It is 1 for a lock.
	Permits int64
	// Election reports that the lock is that of an election, a group's shard or a job of RunJob, so its waits and holds
	// are meant to last. Only Wanted, Acquired, Refused, Released and HoldLost set it.
	Election bool
	// Reentry reports that the caller already holds the lock. The same events set it as Election.
	Reentry bool
	// Inner reports an attempt that a multi lock, a quorum or Ensure makes for its caller. Such a call can make many.
	// The same events set it as Election.
	Inner bool
	// Context is the context of the call that caused the event, for tracing. It may already be canceled.
	// It is context.Background if no call caused the event.
	Context context.Context
}

// About implements Event.
func (s Subject) About() Subject { return s }

// Wanted is emitted when a call starts to acquire a lock or permits. It is followed by one Refused or by
// Acquired. Permits that have a holder get one Acquired each.
type Wanted struct{ Subject }

// Acquired is emitted when a hold or permit is granted. It is followed by one Released or one HoldLost,
// except for permits that have no holder.
type Acquired struct {
	Subject
	// Waited is the time from the call to the grant.
	Waited time.Duration
}

// Refused is emitted when an acquisition ends without a grant.
type Refused struct {
	Subject
	// Waited is how long the call took.
	Waited time.Duration
	// Err is the error that the call returns, such as ErrNotAcquired or the context's error.
	Err error
}

// Released is emitted when a holder releases a hold or permit.
type Released struct {
	Subject
	// Held is the time from the grant to the release.
	Held time.Duration
	// Err is nil if Redis confirmed the release. Otherwise it says why not, and the hold lasts in Redis
	// until its lease expires at the latest.
	Err error
}

// HoldLost is emitted when a hold or permit ends without its holder releasing it.
type HoldLost struct {
	Subject
	// Held is the time from the grant until the loss was detected.
	Held time.Duration
	// Cause is the cause of the hold's context. It matches ErrLost, or ErrClosed if Close left the hold to expire.
	Cause error
}

// Renewed is emitted when a lease is renewed.
type Renewed struct {
	Subject
	// Until is when the client stops trusting the lease, unless it is renewed again.
	Until time.Time
}

// RenewalFailed is emitted when a renewal gets no reply, is rejected, or isn't acknowledged by enough replicas.
type RenewalFailed struct {
	Subject
	// Err is why the renewal failed.
	Err error
	// Until is how long the renewal is retried. If it hasn't succeeded by then, the hold is lost.
	Until time.Time
}

// JobStatus has the fields of inspect.Job, which documents them.
type JobStatus struct{ LastSuccess, NextDue, FailingSince, OverdueSince time.Time }
