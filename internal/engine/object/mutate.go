package object

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// SetOperations sets the script that runs the object's operations. Its KEYS are the object's key, the client's
// record and extraKeys. badValueText describes a value that has the right type but is unusable, for errors.
func (o *Object) SetOperations(s *script.Script, badValueText string, extraKeys ...string) {
	o.target, o.badValueText = o.Svc.Numbered.Target(o.key, s, extraKeys...), badValueText
}

// SetRateOperations is SetOperations for a limiter or a quota. See numbered.Target.IsRate.
func (o *Object) SetRateOperations(s *script.Script, badValueText string, extraKeys ...string) {
	o.SetOperations(s, badValueText, extraKeys...)
	o.target.IsRate = true
}

// Mutate runs an operation at most once, and blocks until its reply, the command timeout or the cancellation of
// ctx. It sets Target and Deadline of operation. With OnCancel set to Deliver, the operation is sent
// even if ctx is already canceled.
//
// Errors:
//   - ErrUncertain if it may have run but got no reply, with the context's error if ctx was canceled.
//   - ErrUnavailable if it didn't run.
//   - ErrInvalid if validation fails or the key holds something else.
//   - ErrDenied, ErrClosed, or the context's error.
func (o *Object) Mutate(ctx context.Context, op string, operation numbered.Operation) (numbered.Reply, error) {
	if operation.OnCancel == numbered.Deliver {
		return o.MutateHeld(ctx, op, operation)
	}
	return o.mutate(ctx, op, operation, o.Svc.Runner.CanceledError)
}

// MutateHeld is Mutate for an operation that releases or extends something. See script.ReleaseContextError.
func (o *Object) MutateHeld(ctx context.Context, op string, operation numbered.Operation) (numbered.Reply, error) {
	return o.mutate(ctx, op, operation, o.Svc.Runner.CanceledReleaseError)
}

func (o *Object) mutate(ctx context.Context, op string, operation numbered.Operation, canceledError func(context.Context, error) error) (numbered.Reply, error) {
	if operation.OnCancel == numbered.Deliver {
		ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	}
	if err := o.ValidateOpen(ctx, op); err != nil {
		return numbered.Reply{}, err
	}
	switch {
	case ctx.Err() == nil:
	case operation.OnCancel != numbered.Deliver:
		return numbered.Reply{}, errs.Failed(op, o.name, canceledError(ctx, nil), false)
	case lease.IsInterrupted(ctx):
		var stop context.CancelFunc
		ctx, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	operation.Target = o.target
	operation.Deadline = time.Now().Add(o.Svc.CommandTimeout)
	waitCtx, stop := o.Svc.Runner.WithGrace(ctx)
	defer stop()
	onLateResult, onCancel := operation.OnLateResult, operation.OnCancel
	operation.OnLateResult = func(reply numbered.Reply) {
		defer o.Svc.Drain.EndRequest()
		if onLateResult != nil {
			onLateResult(reply)
		}
		o.warnIfRefused(onCancel, reply)
		// A permit with a lease can't leak, and its failure is known: Do has logged it at a limited rate, and Release has returned it.
		if onCancel == numbered.Deliver && !o.HasLeases {
			o.logUndelivered(op, reply.Err)
		}
	}
	o.Svc.Drain.BeginRequest() // Shutdown waits for the final result
	reply := o.Svc.Numbered.Do(waitCtx, operation)
	if !reply.Canceled {
		o.Svc.Drain.EndRequest()
	}
	if reply.Canceled && (ctx.Err() != nil || o.Svc.Tasks.Context().Err() != nil) {
		return reply, errs.Failed(op, o.name, canceledError(ctx, cmp.Or(reply.Err, o.Svc.Runner.Server(o.key).Err())), reply.MaybeRan)
	}
	o.warnIfRefused(operation.OnCancel, reply)
	return reply, o.replyError(ctx, op, reply)
}

var errForeignKey = errors.New("the key holds another kind of value, as when a lock and a semaphore share a name")

// warnIfRefused logs the reply to an operation that gives something back, if Redis has refused that operation. It also
// records a closed go-redis client, which Shutdown then logs.
func (o *Object) warnIfRefused(onCancel numbered.OnCancel, reply numbered.Reply) {
	switch {
	case onCancel != numbered.Deliver:
	case script.IsWrongType(reply.Err), reply.Word == numbered.OtherType, reply.Word == numbered.OtherValue:
		o.Svc.Notify.WarnRefusedRelease(0, o.name, errForeignKey)
	case errors.Is(reply.Err, errs.ErrDenied) && !script.Temporary(reply.Err):
		o.Svc.Notify.WarnRefusedRelease(0, o.name, reply.Err)
	default:
		o.Svc.Drain.NoteReleaseError(reply.Err)
	}
}

// Send runs a script that writes but is safe to repeat, and retries until the command timeout. Errors are as for
// Mutate.
func (o *Object) Send(ctx context.Context, op string, call script.Call) (script.Reply, error) {
	reply := o.Svc.Send(ctx, call)
	switch {
	case reply.Err == nil:
		return reply, nil
	case script.IsWrongType(reply.Err):
		return reply, o.WrongTypeError(ctx, reply.Err)
	}
	return reply, errs.Failed(op, o.name, reply.Err, reply.MaybeRan)
}

func (o *Object) logUndelivered(op string, err error) {
	if err != nil {
		o.Svc.Notify.Log.Error("holdfast: a release may not have reached Redis; permits, a count-down or a refund may be lost",
			"request", op, "name", o.name, "cause", err)
	}
}

// replyError returns the caller's error for a reply, or nil.
func (o *Object) replyError(ctx context.Context, op string, reply numbered.Reply) error {
	switch {
	case script.IsWrongType(reply.Err):
		return o.WrongTypeError(ctx, reply.Err)
	case reply.Canceled || reply.Err != nil:
		return errs.Failed(op, o.name, cmp.Or(reply.Err, script.ErrNoReply), reply.MaybeRan)
	case reply.Word == numbered.OtherType:
		return o.Svc.InvalidKey(ctx, o.name, o.key, "")
	case reply.Word == numbered.OtherValue:
		return o.BadValueError(ctx)
	}
	return nil
}
