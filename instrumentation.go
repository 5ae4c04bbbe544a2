package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// Instrumentation is a set of hooks for a metrics or tracing library. Any of them may be nil. The rules of
// [WithObserver] apply to all of them: they are called concurrently, must not use the client, and may panic.
type Instrumentation struct {
	// Observe receives every [Event], in addition to the function of WithObserver.
	Observe func(Event)

	// Wait is called when a call starts to acquire a hold or permits, and its result when that call returns. blocker is
	// the holder ID that made the call wait. It is empty if there was none, for permits, and if a read-write lock was
	// held by another client.
	Wait func(Subject) (end func(blocker string, err error))

	// Hold is called for each hold and expirable permit before its caller gets it. It returns a context that derives
	// from the Subject's, and from which Hold.Context or Permit.Context will derive. end is called once, with the
	// [Released] or [HoldLost] event.
	Hold func(Subject) (ctx context.Context, end func(Event))

	// Job is called when [Client.RunJob] starts, and its result when that call returns. status returns what this process
	// last read: at the latest due time or retry, or within the last hour. It doesn't block, and may be called concurrently. With this
	// hook, each process reads the job's record and lock twice per lease while the job runs.
	Job func(about Subject, status func() inspect.Job) (end func())
}

// WithInstrumentation adds hooks to the client. Unlike [WithObserver], it can be given several times. Module
// holdfastotel has the hooks for OpenTelemetry.
func WithInstrumentation(in Instrumentation) Option {
	hooks := core.Instrumentation{Observe: in.Observe, Wait: in.Wait, Hold: in.Hold}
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
