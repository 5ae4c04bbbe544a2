package object

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/report"
	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Caller describes a call for reports.
type Caller struct {
	Kind string
	Role hold.Role
	Site hold.CallSite
	// Reenters and Fail are those of report.LocalWait, for a call that waits for a lock.
	Reenters uint64
	Fail     func(error)
}

// BeginWait makes a call visible to reports if it waits, until end is called.
func (o *Object) BeginWait(ctx context.Context, c Caller, waits bool) (end func()) {
	if !waits {
		return func() {}
	}
	item := report.LocalItem{Name: o.name, Key: o.key, Kind: c.Kind, Role: c.Role, Site: c.Site}
	return o.Svc.Reports.BeginWait(ctx, report.LocalWait{LocalItem: item, Reenters: c.Reenters, Fail: c.Fail})
}

// Await runs the wait loop for the object, and sets spec.Name. Errors are those of ValidateOpen and
// wait.Loop.Acquire.
func (o *Object) Await(ctx context.Context, op string, caller Caller, spec wait.Spec) error {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return err
	}
	o.Svc.BeginRequest()
	defer o.Svc.EndRequest()
	defer o.BeginWait(ctx, caller, spec.Blocking || spec.Wait > 0)()
	spec.Name = o.name
	return o.Svc.Waits.Acquire(ctx, spec)
}

// AcquireSpec describes the attempts of an acquisition. One attempt serves several requests of a wait.Class, so its
// functions must not depend on anything else about the call. They must not block on Redis.
type AcquireSpec struct {
	// What names the call in errors.
	What string
	// Caller describes this call only.
	Caller Caller
	// NewAttempt is as in wait.Request.
	NewAttempt func(count int, follows bool) Attempt
	// UndoIsIdempotent means that an undo identifies the grants, and does nothing if they don't exist. Then it is
	// also sent when the outcome of the attempt is unknown.
	UndoIsIdempotent bool
	// OnBusy interprets any result other than numbered.Granted. It need not set Granted.
	OnBusy func(result int64) wait.Result
	// CheckGrant, if set, is called with the send time of an attempt that was granted. If it returns an error, the
	// attempt is undone and fails.
	CheckGrant func(sentAt time.Time) error
	// OnUndone, if set, is called with the result of each undo.
	OnUndone func(result int64)
}

// Attempt is one operation that asks for several requests.
type Attempt struct {
	Operation numbered.Operation
	// IDs are as in wait.Attempt.
	IDs []string
	// Undo returns the operation that undoes the grants with the indexes from to to-1.
	Undo func(from, to int) numbered.Operation
}

// Acquire queues a request and blocks until it is granted. It sets Name, Sender and NewAttempt of the request. After
// an error nothing is held: a possible grant goes to another caller, or is undone in the background.
//
// Errors:
//   - Those of ValidateOpen, wait.Loop.Enqueue and the functions in spec.
//   - ErrInvalid if the key holds something else.
//   - ErrUncertain if an attempt may have been granted and its undo is not idempotent.
func (o *Object) Acquire(ctx context.Context, request wait.Request, spec AcquireSpec) (wait.Grant, error) {
	if err := o.ValidateOpen(ctx, spec.What); err != nil {
		return wait.Grant{}, err
	}
	o.Svc.BeginRequest()
	defer o.Svc.EndRequest()
	defer o.BeginWait(ctx, spec.Caller, request.Blocking || request.Wait > 0)()
	request.Name, request.Sender, request.NewAttempt = o.name, sender{o}, (&acquirer{o, spec}).newAttempt
	grant, err := o.Svc.Waits.Enqueue(ctx, request)
	if foreign, ok := errors.AsType[*foreignKeyError](err); ok {
		err = o.replyError(ctx, spec.What, foreign.reply)
	}
	return grant, err
}

// foreignKeyError carries a reply that says that the key holds something else. Each caller builds its own error from
// it, because describing the key takes another command.
type foreignKeyError struct{ reply numbered.Reply }

func (*foreignKeyError) Error() string { return "the key holds another kind of value" }

// Releasing is wait.Loop.Releasing for the object.
func (o *Object) Releasing(queueKey string, name sched.Name) {
	o.Svc.Waits.Releasing(queueKey, sender{o}, name)
}

// sender implements wait.Sender.
type sender struct{ obj *Object }

func (s sender) LastError() error         { return s.obj.Svc.Numbered.LastError(s.obj.target) }
func (s sender) RoundTrip() time.Duration { return s.obj.Svc.Runner.RoundTrip() }

func (s sender) Postpone(deadline time.Time) time.Time {
	return s.obj.Svc.Postpone(s.obj.key, deadline, s.LastError())
}

// Submit also makes Shutdown wait for the batch.
func (s sender) Submit(b numbered.Batch) bool {
	svc, onReplies := s.obj.Svc, b.OnReplies
	b.Target = s.obj.target
	b.OnReplies = func(replies []numbered.Reply) {
		defer svc.EndRequest()
		onReplies(replies)
	}
	svc.BeginRequest()
	submitted := svc.Numbered.Submit(b)
	if !submitted {
		svc.EndRequest()
	}
	return submitted
}

// acquirer makes the attempts of an AcquireSpec.
type acquirer struct {
	obj  *Object
	spec AcquireSpec
}

func (a *acquirer) newAttempt(count int, follows bool) wait.Attempt {
	attempt := a.spec.NewAttempt(count, follows)
	attempt.Operation.Grants = true
	return wait.Attempt{
		Operation: attempt.Operation,
		IDs:       attempt.IDs,
		Undo:      func(from, to int) { a.undo(attempt.Undo(from, to), func() {}) },
		Decode: func(reply numbered.Reply, done func(wait.Result)) {
			result, mustUndo := a.decode(reply, count)
			switch {
			case mustUndo == 0:
				done(result)
			case errors.Is(reply.Err, errs.ErrNotReplicated): // Redis is reachable, so undo before callers return
				a.undo(attempt.Undo(0, mustUndo), func() { done(result) })
			default:
				a.undo(attempt.Undo(0, mustUndo), func() {})
				done(result)
			}
		},
	}
}

// decode interprets the reply to an attempt for count requests. If the attempt failed, mustUndo is how many of them
// Redis may have granted nevertheless.
func (a *acquirer) decode(reply numbered.Reply, count int) (result wait.Result, mustUndo int) {
	granted := reply.Partial
	if reply.N == numbered.Granted {
		granted = count
	}
	switch {
	case reply.Retry:
		return wait.Result{Retry: true}, 0
	case errors.Is(reply.Err, errs.ErrNotReplicated):
		reply.MaybeRan, mustUndo = false, granted
	case reply.MaybeRan && a.spec.UndoIsIdempotent:
		reply.MaybeRan, mustUndo = false, count
	case reply.MaybeRan:
		a.obj.Svc.Log.Error("holdfast: nobody knows whether an acquisition that was left was granted: what it took is missing",
			"request", a.spec.What, "name", a.obj.name, "cause", reply.Err)
	}
	if err := a.failure(reply); err != nil {
		return wait.Result{Err: err}, mustUndo
	}
	if granted > 0 && a.spec.CheckGrant != nil {
		if err := a.spec.CheckGrant(reply.SentAt); err != nil {
			return wait.Result{Err: err}, granted
		}
	}
	if granted < count {
		result = a.spec.OnBusy(reply.N)
	}
	result.Granted = granted
	return result, 0
}

// failure returns the error of an attempt, or nil.
func (a *acquirer) failure(reply numbered.Reply) error {
	switch {
	case script.IsWrongType(reply.Err), reply.Word == numbered.OtherType, reply.Word == numbered.OtherValue:
		return &foreignKeyError{reply}
	case reply.MaybeRan && script.Temporary(reply.Err):
		// This must not match ErrUnavailable: the queue would retry, and might acquire twice.
		return fmt.Errorf("%w: %s %s: %v",
			errs.ErrUncertain, a.spec.What, errs.Quote(a.obj.name), reply.Err) //nolint:errorlint // see above
	case reply.Err != nil:
		return errs.Failed(a.spec.What, a.obj.name, reply.Err, reply.MaybeRan)
	}
	return nil
}

// undo delivers op, which undoes grants, in the background. It calls then when that has succeeded or failed.
func (a *acquirer) undo(op numbered.Operation, then func()) {
	op.Priority = true
	op.OnCancel = numbered.Deliver
	onResult := func(reply numbered.Reply) {
		a.obj.logUndelivered(a.spec.What, reply.Err)
		if reply.Err == nil && a.spec.OnUndone != nil {
			a.spec.OnUndone(reply.N)
		}
		then()
	}
	if reply := a.obj.send(task.CanceledContext, op, onResult); !reply.Canceled {
		onResult(reply)
	}
}
