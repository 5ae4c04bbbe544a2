package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/hold"
)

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
	// A multi lock, a quorum and [Ensure] call Wait for each of their attempts, with Subject.Inner set. They also call it
	// once for the whole call, with the Kind "multi", "quorum" or "ensure". If the members have several clients, the first
	// client that has this hook gets that call. For Ensure, the wait ends when its caller begins to create the value.
	// Such a call has a blocker only if it fails. If every member is your own Locker, its client is unknown, so there is no such
	// call, and the attempts aren't marked.
	//
	// If the first read of [Client.Idempotent] fails, the call never reaches its lock. It is reported as a failed wait that
	// took no time.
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

	// HeldBack is called in the background, a few times per second, with the number of calls that the
	// client has held back since the previous call. It holds new calls back while Redis is slower than they arrive; see
	// [WithLoadSheddingAbove]. Calls that share a command count as one.
	HeldBack func(calls int)
}

// WithInstrumentation adds hooks to the client. Unlike [WithObserver], it can be given several times. Module
// holdfastotel has the hooks for OpenTelemetry.
func WithInstrumentation(in Instrumentation) Option {
	hooks := core.Instrumentation{Observe: in.Observe, Wait: in.Wait, Hold: in.Hold, HeldBack: in.HeldBack}
	if in.Job != nil {
		hooks.Job = func(about Subject, status func() hold.JobStatus) func() {
			return in.Job(about, func() inspect.Job { return inspect.Job(status()) })
		}
	}
	return validOption(func(s *settings) { s.svc.Instruments = append(s.svc.Instruments, hooks) })
}

// combineObservers makes the client's observer call those of all instrumentations too.
func (s *settings) combineObservers() {
	if len(s.svc.Instruments) == 0 {
		return
	}
	var all []func(Event)
	for _, in := range s.svc.Instruments {
		if in.Observe != nil {
			all = append(all, in.Observe)
		}
	}
	if s.svc.Observe != nil {
		all = append(all, s.svc.Observe)
	}
	s.svc.Observe = s.svc.CombineObservers(all)
}
