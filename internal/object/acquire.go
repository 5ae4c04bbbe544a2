package object

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Await runs the wait loop for the object, and sets spec.Name. Errors are those of ValidateOpen and
// wait.Loop.Acquire.
func (o *Object) Await(ctx context.Context, op string, spec wait.Spec) error {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return err
	}
	o.Svc.BeginRequest()
	defer o.Svc.EndRequest()
	spec.Name = o.name
	return o.Svc.Waits.Acquire(ctx, spec)
}

// AcquireSpec describes the attempts of an acquisition.
type AcquireSpec struct {
	// What names the call in errors.
	What string
	// NewAttempt returns the operation of one attempt, and the operation that undoes it if it is granted after
	// the caller stopped waiting.
	NewAttempt func() (attempt, undo numbered.Operation)
	// UndoIsIdempotent means that undo identifies the grant, and does nothing if it doesn't exist. Then undo is
	// also sent when the outcome of the attempt is unknown.
	UndoIsIdempotent bool
	// OnBusy interprets any result other than numbered.Granted.
	OnBusy func(result int64) (wait.Outcome, error)
	// OnGranted, if set, is called on the caller's goroutine with the send time of the granted attempt. That
	// attempt is the last one that NewAttempt returned. It is undone if OnGranted returns an error.
	OnGranted func(sentAt time.Time) error
	// OnUndone, if set, is called with the result of each undo.
	OnUndone func(result int64)
}

// Acquire runs an acquisition in the wait loop. waitSpec says how to wait; Acquire sets its Name and Try. After an
// error nothing is held: a possible grant is undone in the background.
//
// Errors:
//   - Those of Await and of the functions in spec.
//   - ErrInvalid if the key holds something else.
//   - ErrUncertain if an attempt may have been granted and its undo is not idempotent.
func (o *Object) Acquire(ctx context.Context, waitSpec wait.Spec, spec AcquireSpec) error {
	waitSpec.Try = (&acquirer{o, spec}).try
	return o.Await(ctx, spec.What, waitSpec)
}

// acquirer is one acquisition.
type acquirer struct {
	obj  *Object
	spec AcquireSpec
}

// try makes one attempt. Each attempt is a separate operation.
func (a *acquirer) try(ctx context.Context, deadline time.Time) (wait.Outcome, error) {
	attempt, undo := a.spec.NewAttempt()
	attempt.Grants = true
	attempt.Deadline = deadline
	attempt.OnCancel = numbered.Resolve
	reply := a.obj.send(ctx, attempt, func(reply numbered.Reply) { a.undoIfGranted(ctx, undo, reply) })
	switch {
	case errors.Is(reply.Err, errs.ErrNotReplicated):
		a.undo(ctx, undo, a.obj.Svc.CommandTimeout) // Redis is reachable, so undo before returning
		reply.MaybeRan = false
	case reply.Canceled:
		reply.MaybeRan = false // resolved in the background
	case reply.MaybeRan && a.spec.UndoIsIdempotent:
		a.undo(ctx, undo, 0)
		reply.MaybeRan = false
	case reply.MaybeRan && script.Temporary(reply.Err):
		// This must not match ErrUnavailable: the wait loop would retry, and might acquire twice.
		return wait.Outcome{}, fmt.Errorf("%w: %s %s: %v",
			errs.ErrUncertain, a.spec.What, errs.Quote(a.obj.name), reply.Err) //nolint:errorlint // see above
	}
	if err := a.obj.replyError(ctx, a.spec.What, reply); err != nil {
		return wait.Outcome{}, err
	}
	if reply.N != numbered.Granted {
		return a.spec.OnBusy(reply.N)
	}
	if a.spec.OnGranted != nil {
		if err := a.spec.OnGranted(reply.SentAt); err != nil {
			a.undo(ctx, undo, 0)
			return wait.Outcome{}, err
		}
	}
	return wait.Outcome{Granted: true}, nil
}

// undoIfGranted handles the late result of an attempt whose caller has stopped waiting.
func (a *acquirer) undoIfGranted(ctx context.Context, undo numbered.Operation, reply numbered.Reply) {
	switch {
	case reply.N == numbered.Granted, reply.MaybeRan && a.spec.UndoIsIdempotent:
		a.undo(ctx, undo, 0)
	case reply.MaybeRan:
		a.obj.Svc.Log.Error("holdfast: nobody knows whether an acquisition that was left was granted: what it took is missing",
			"request", a.spec.What, "name", a.obj.name, "cause", reply.Err)
	}
}

// undo sends op, which undoes a grant. It blocks until the reply, the timeout or the cancellation of ctx.
// Delivery then continues in the background.
func (a *acquirer) undo(ctx context.Context, op numbered.Operation, timeout time.Duration) {
	op.Priority = true
	op.Deadline = time.Now().Add(timeout)
	op.OnCancel = numbered.Deliver
	onLateResult := func(reply numbered.Reply) {
		a.obj.logUndelivered(a.spec.What, reply.Err)
		if reply.Err == nil && a.spec.OnUndone != nil {
			a.spec.OnUndone(reply.N)
		}
	}
	if reply := a.obj.send(ctx, op, onLateResult); !reply.Canceled {
		onLateResult(reply)
	}
}
