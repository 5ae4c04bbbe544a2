package object

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/report"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Caller describes a call for reports.
type Caller struct {
	Kind string
	Role hold.Role
	Site hold.CallSite
	// Reenters and Fail are those of report.LocalWait, for a call that waits for a lock.
	Reenters uint64
	Fail     func(error)

	lastError func() error // see report.LocalWait
}

// BeginWait makes a call visible to reports if it waits, until end is called.
func (o *Object) BeginWait(ctx context.Context, c Caller, waits bool) (end func()) {
	if !waits {
		return func() {}
	}
	item := report.LocalItem{Name: o.name, Key: o.key, Kind: c.Kind, Role: c.Role, Site: c.Site}
	return o.Svc.Reports.BeginWait(ctx, report.LocalWait{LocalItem: item, Reenters: c.Reenters, Fail: c.Fail, LastError: c.lastError})
}

// Await runs the wait loop for the object, and sets spec.Name. Errors are those of ValidateOpen and
// wait.Loop.Acquire.
func (o *Object) Await(ctx context.Context, op string, caller Caller, spec wait.Spec) error {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return err
	}
	o.Svc.Drain.BeginRequest()
	defer o.Svc.Drain.EndRequest()
	defer o.BeginWait(ctx, caller, spec.Blocking || spec.Wait > 0)()
	spec.Name = o.name
	return o.Svc.Waits.Acquire(ctx, spec)
}

// Acquire queues a request and blocks until it is granted. It sets Name, Site and Sender of the request.
// After an error nothing is held: a possible grant goes to another caller, or is undone in the background.
//
// Errors:
//   - Those of ValidateAcquire, wait.Loop.Enqueue and the request's Acquirer.
//   - ErrInvalid if the key holds something else.
//   - ErrUncertain if an attempt without IDs may have been granted.
func (o *Object) Acquire(ctx context.Context, caller Caller, request wait.Request) (wait.Grant, error) {
	if err := o.ValidateAcquire(ctx, request.What); err != nil {
		return wait.Grant{}, err
	}
	o.Svc.Drain.BeginRequest()
	defer o.Svc.Drain.EndRequest()
	key, variant := request.Key, request.Variant
	caller.lastError = func() error { return cmp.Or(sender{o}.LastError(), o.Svc.Waits.LastError(key, variant)) }
	defer o.BeginWait(ctx, caller, request.Blocking || request.Wait > 0)()
	request.Name, request.Site, request.Sender = o.name, caller.Site, sender{o}
	grant, err := o.Svc.Waits.Enqueue(ctx, request)
	if foreign, ok := errors.AsType[*wait.ForeignKeyError](err); ok {
		err = o.replyError(ctx, request.What, foreign.Reply)
	}
	return grant, err
}

// ExplainBusy returns the error of an acquisition that has waited, and has ended with err. In a pause, other clients' grants stay in
// Redis although they don't count, so a busy reply proves no holder. The error is then that of the pause, unless this client
// holds the name itself.
func (o *Object) ExplainBusy(op string, err error, isHeldLocally func() bool) error {
	busy, isBusy := errors.AsType[*errs.NotAcquiredError](err)
	if !isBusy || busy.Unset {
		return err
	}
	if pause := o.Svc.Runner.Server(o.key).Pause(); pause != nil && !isHeldLocally() {
		return errs.Failed(op, o.name, pause, false)
	}
	return err
}

// Releasing is wait.Loop.Releasing for the object.
func (o *Object) Releasing(queueKey string, name sched.Name) {
	o.Svc.Waits.Releasing(queueKey, sender{o}, name)
}

// sender implements wait.Sender.
type sender struct{ obj *Object }

func (s sender) WorkChanged()             { s.obj.Svc.Numbered.WorkChanged(s.obj.target) }
func (s sender) IsHeldBack() bool         { return s.obj.Svc.Numbered.IsHeldBack(s.obj.target) }
func (s sender) LastError() error         { return s.obj.Svc.Numbered.LastError(s.obj.target) }
func (s sender) ServerError() error       { return s.obj.Svc.Runner.Server(s.obj.key).Err() }
func (s sender) RoundTrip() time.Duration { return s.obj.Svc.Runner.RoundTrip() }

func (s sender) GrantDeadline(deadline time.Time) time.Time {
	return s.obj.Svc.Runner.GrantDeadline(s.obj.key, deadline, s.obj.Svc.CommandTimeout, s.LastError())
}

func (s sender) Submit(b numbered.Batch) bool { return s.obj.Svc.Numbered.Submit(s.obj.target, b) }

func (s sender) Undo(what string, op numbered.Operation, then func()) { s.obj.Undo(what, op, then) }

// Undo is wait.Sender.Undo for the object.
func (o *Object) Undo(what string, op numbered.Operation, then func()) {
	op.Target, op.Priority, op.OnCancel = o.target, true, numbered.Deliver
	onLateResult := op.OnLateResult
	op.OnLateResult = func(reply numbered.Reply) {
		defer o.Svc.Drain.EndRequest()
		o.logUndelivered(what, reply.Err)
		if reply.Word == numbered.Unrecorded {
			o.Svc.Notify.Log.Warn("holdfast: an unreplicated grant was not undone, because Redis has no record of it", "request", what, "name", o.name)
		}
		if onLateResult != nil {
			onLateResult(reply)
		}
		then()
	}
	o.Svc.Drain.BeginRequest() // Shutdown waits for the final result
	if reply := o.Svc.Numbered.Do(task.CanceledContext, op); !reply.Canceled {
		op.OnLateResult(reply)
	}
}
