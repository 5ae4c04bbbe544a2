package notify

import (
	"context"
	"runtime/debug"
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Instrumentation is the hooks of holdfast.Instrumentation that aren't an observer. Each may be nil.
type Instrumentation struct {
	Observe func(hold.Event)
	Wait    func(hold.Subject) (end func(blocker string, err error))
	Hold    func(hold.Subject) (ctx context.Context, end func(hold.Event))
	Job     func(about hold.Subject, status func() hold.JobStatus) (end func())

	HeldBack func(calls int)
}

// guard calls f, which runs a hook of the user's. A panic would otherwise end a process that holds locks.
func (n *Notifier) guard(about hold.Event, f func()) {
	defer func() {
		if p := recover(); p != nil {
			n.Log.Error("holdfast: the observer panicked", "event", about, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	f()
}

// WatchesWaits reports whether there is a Wait hook.
func (n *Notifier) WatchesWaits() bool {
	return slices.ContainsFunc(n.Instruments, func(in Instrumentation) bool { return in.Wait != nil })
}

// BeginWait calls the Wait hooks, and returns a function that ends them. BeginAcquire does that too, so this is only for
// a call that consists of inner attempts and has no events of its own.
func (n *Notifier) BeginWait(about hold.Subject) (end func(blocker string, err error)) {
	var ends []func(string, error)
	for _, in := range n.Instruments {
		if in.Wait != nil {
			n.guard(about, func() { ends = append(ends, in.Wait(about)) })
		}
	}
	return func(blocker string, err error) {
		for _, end := range ends {
			if end != nil {
				n.guard(about, func() { end(blocker, err) })
			}
		}
	}
}

// WatchesJobs reports whether there is a Job hook.
func (n *Notifier) WatchesJobs() bool {
	return slices.ContainsFunc(n.Instruments, func(in Instrumentation) bool { return in.Job != nil })
}

// BeginJob calls the Job hooks, and returns a function that ends them.
func (n *Notifier) BeginJob(about hold.Subject, status func() hold.JobStatus) (end func()) {
	var ends []func()
	for _, in := range n.Instruments {
		if in.Job != nil {
			n.guard(about, func() { ends = append(ends, in.Job(about, status)) })
		}
	}
	return func() {
		for _, end := range ends {
			if end != nil {
				n.guard(about, end)
			}
		}
	}
}

// EmitHeldBack queues a call of the HeldBack hooks, or drops it if the observer is far behind.
func (n *Notifier) EmitHeldBack(calls int) {
	for _, in := range n.Instruments {
		if in.HeldBack != nil {
			n.events.TryAdd(func() { n.guard(hold.Subject{}, func() { in.HeldBack(calls) }) })
		}
	}
}

// Enter calls the Hold hooks, and returns the context from which that of the hold derives. ctx is the caller's. It
// must precede the end function of BeginAcquire.
func (t *Tracker) Enter(ctx context.Context) context.Context {
	if t == nil {
		return ctx
	}
	for _, in := range t.notifier.Instruments {
		if in.Hold == nil {
			continue
		}
		about := t.subject(ctx)
		t.notifier.guard(about, func() {
			inner, end := in.Hold(about)
			if inner != nil {
				ctx = inner
			}
			if end != nil {
				t.onEnd = append(t.onEnd, end)
			}
		})
	}
	return ctx
}
