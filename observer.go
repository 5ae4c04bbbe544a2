package holdfast

import (
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// Events that an observer receives. See [WithObserver].
type (
	// Event is one of [Wanted], [Acquired], [Refused], [Released], [HoldLost], [Renewed], [RenewalFailed] and
	// [DeadlockFound]. It is an interface with one method, which returns the event's [Subject]:
	//
	//	About() Subject
	Event = hold.Event

	// Subject identifies the hold or the permits that an event is about. Every event embeds one. Its fields are:
	//
	//	Name     string           name of the primitive, without the client's prefix or name mapping
	//	Kind     string           "lock", "fenced", "limiter", "quota", …
	//	Owner    string           holder ID, or the ID of a permit; empty if there is none
	//	Permits  int64            number of permits; 1 for a lock
	//	Election bool             the lock belongs to an election, a group's shard or a Job
	//	Reentry  bool             the caller already holds the lock
	//	Inner    bool             a multi lock, a quorum or Ensure makes this attempt for its caller
	//	Context  context.Context  context of the call, for tracing; it may be canceled
	//
	// If Election is set, a long wait or hold is normal. One call can make many Inner attempts, so leave them out when
	// you count calls. The call itself has no events, but it is passed to the Wait hook of [Instrumentation]. Only Wanted,
	// Acquired, Refused, Released and HoldLost set Election, Reentry and Inner.
	//
	// A holder ID identifies the holder in Redis. It has the form <client ID>:<owner ID>:<sequence number>.
	// Redisson's holder IDs have the form <client ID>:<thread ID>.
	Subject = hold.Subject

	// Wanted reports that a call has started to acquire a hold or permits, and may wait. It is followed by
	// Acquired or Refused. It has only the fields of [Subject].
	Wanted = hold.Wanted

	// Acquired reports that a hold or permit was granted. Besides [Subject] it has:
	//
	//	Waited time.Duration  time from the call to the grant
	Acquired = hold.Acquired

	// Refused reports that an acquisition failed. Besides [Subject] it has:
	//
	//	Waited time.Duration  duration of the call
	//	Err    error          the error that the call returns
	Refused = hold.Refused

	// Released reports that a hold or permit was released or detached. Besides [Subject] it has:
	//
	//	Held time.Duration  time since the grant
	//	Err  error          why the release is unconfirmed; nil if Redis confirmed it
	Released = hold.Released

	// HoldLost reports that a hold or permit ended although its holder didn't release it. Besides [Subject] it has:
	//
	//	Held  time.Duration  time since the grant
	//	Cause error          ErrLost, or ErrClosed if Close left it to expire; also the cause of Hold.Context
	HoldLost = hold.HoldLost

	// Renewed reports that a lease was renewed. Besides [Subject] it has:
	//
	//	Until time.Time  when the lease expires unless it is renewed again
	Renewed = hold.Renewed

	// RenewalFailed reports that a renewal timed out, was rejected, or wasn't acknowledged by enough replicas.
	// The client keeps retrying. Besides [Subject] it has:
	//
	//	Err   error      why the renewal failed
	//	Until time.Time  when the hold is lost unless a retry succeeds
	RenewalFailed = hold.RenewalFailed

	// DeadlockFound reports that a call of this client is part of a deadlock. See [inspect.DeadlockFound].
	DeadlockFound = inspect.DeadlockFound
)

// WithObserver makes the client call f with an [Event] whenever a hold or permit changes state. By default there is no
// observer, and events cost nothing. For OpenTelemetry, use module holdfastotel.
//
// Each Acquired is followed by exactly one Released or HoldLost, at the latest during Close. That doesn't apply to
// plain semaphores, rate limiters and quotas, whose permits have no holder. Each member of a MultiLock and each
// expirable permit has its own events. Background events have context.Background as their Context.
//
// f is called concurrently, and must not lock or unlock anything through the client. A panic in f is recovered and
// logged. A call waits for f to handle its events. Renewals and losses are queued in order instead, and if f falls
// 65,536 events behind, Renewed and RenewalFailed are dropped. [Client.Close] waits up to 2.1 s for that queue.
func WithObserver(f func(Event)) Option {
	if f == nil {
		return invalidOption("WithObserver(nil): omit the option instead")
	}
	return validOption(func(s *settings) { s.svc.Observe = f })
}
