package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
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
	// you count calls. The enclosing call of the multi lock, the quorum or Ensure has no events of its own, but it is
	// passed to the Wait hook of [Instrumentation]. Only Wanted, Acquired, Refused, Released and HoldLost set Election,
	// Reentry and Inner.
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

	// Released reports that a hold or permit was released or detached. The next holder's Acquired can precede it. Besides
	// [Subject] it has:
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
// f must ignore unknown types of event, and should select primitives by Subject.Kind.
//
// Each Acquired is followed by exactly one Released or HoldLost, at the latest during Close. That doesn't apply to
// plain semaphores, rate limiters and quotas, whose permits have no holder. Each member of a MultiLock and each
// expirable permit has its own events. To keep a gauge of the locks and permits that callers are waiting for, add
// Subject.Permits at each Wanted event, and subtract it at each Acquired or Refused event. Events that arise in the
// background have context.Background as their Context.
//
// f is called concurrently, and must not lock or unlock anything through the client. A panic in f is recovered and
// logged. A call such as Lock blocks until f has handled the events of that call. The events of renewals and losses are
// queued instead, and delivered in order. If f falls 65,536 events behind, Renewed and RenewalFailed are dropped.
// [Client.Close] waits a limited time for that queue.
func WithObserver(f func(Event)) Option {
	if f == nil {
		return invalidOption("WithObserver(nil): omit the option instead")
	}
	return validOption(func(s *settings) { s.notify.Observe = f })
}

// Instrumentation is a set of hooks for a metrics or tracing library. Any of them may be nil. The rules of
// [WithObserver] apply to all of them: they are called concurrently, they must not lock or unlock anything through the
// client, and a panic is recovered and logged.
type Instrumentation struct {
	// Observe receives every [Event], in addition to the function of WithObserver.
	Observe func(Event)

	// Wait is called when a call starts to acquire a hold or permits. The function that it returns, end, is called when
	// that call returns. blocker is the ID of the holder that made the call wait. It is empty if the call didn't wait, if
	// it acquires permits, or if it waited for a read-write lock that another client held.
	//
	// A multi lock, a quorum and [Ensure] call Wait for each of their attempts, with Subject.Inner set. They also
	// report one overall wait for the whole operation, with the Kind "multi", "quorum" or "ensure". If the members
	// belong to several clients, the overall wait is reported to the first client that has this hook. For Ensure, the
	// overall wait ends when the caller begins to create the value. An overall wait has a blocker only if it fails. If
	// every member is your own implementation of Locker, no client is known. Then no overall wait is reported, and the
	// attempts don't have Subject.Inner set.
	//
	// [Client.Idempotent] first looks for a stored result. If that read fails, Idempotent never tries to acquire its
	// lock. The call is then reported as a failed wait that took no time.
	Wait func(Subject) (end func(blocker string, err error))

	// Hold is called for each hold and expirable permit before its caller gets it. It returns a context derived from
	// Subject.Context, which becomes the parent of Hold.Context or Permit.Context. end is called once, with the [Released]
	// or [HoldLost] event.
	Hold func(Subject) (ctx context.Context, end func(Event))

	// Job is called when [Client.RunJob] starts. The function that it returns, end, is called when RunJob returns.
	//
	// status returns the job's status as this process last read it. A process reads the status at each due time and retry,
	// and at least once per hour. status doesn't block, and may be called concurrently. If this hook is set, each process
	// also reads the job's record and lock twice per lease while the job runs.
	Job func(about Subject, status func() inspect.Job) (end func())

	// HeldBack is called in the background, a few times per second, with the number of calls that the client has held
	// back since HeldBack was last called. The client holds new calls back while they arrive faster than Redis serves
	// them; see [WithLoadSheddingAbove]. Calls that share a command count as one.
	HeldBack func(calls int)
}

// WithInstrumentation adds hooks to the client. Unlike [WithObserver], it can be given several times. Module
// holdfastotel has the hooks for OpenTelemetry.
func WithInstrumentation(in Instrumentation) Option {
	hooks := notify.Instrumentation{Observe: in.Observe, Wait: in.Wait, Hold: in.Hold, HeldBack: in.HeldBack}
	if in.Job != nil {
		hooks.Job = func(about Subject, status func() hold.JobStatus) func() {
			return in.Job(about, func() inspect.Job { return inspect.Job(status()) })
		}
	}
	return validOption(func(s *settings) { s.notify.Instruments = append(s.notify.Instruments, hooks) })
}
