// Package object is the base of all primitives: a name, its key, validation and reads. For primitives other than
// locks it also runs mutations, and acquisitions that are undone if their caller cancels.
package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Object is a named primitive in Redis. It keeps no state, so Objects with the same name are interchangeable.
type Object struct {
	Svc       *core.Services
	name, key string
	err       error // why the name is invalid; every call returns it

	target       *numbered.Target // see SetOperations
	badValueText string
}

// New returns an object. It sends nothing.
func New(s *core.Services, name string) *Object {
	key, err := s.Key(name)
	return &Object{Svc: s, name: name, key: key, err: err}
}

// WithKey returns an object with the same name and another key. badValueText is as for SetOperations.
func (o *Object) WithKey(key, badValueText string) *Object {
	return &Object{Svc: o.Svc, name: o.name, key: key, err: o.err, badValueText: badValueText}
}

// Name returns the name that the object was created with.
func (o *Object) Name() string { return o.name }

// RedisKey returns the object's key in Redis.
func (o *Object) RedisKey() string { return o.key }

// SetInvalid makes every call return err, for primitives with their own rules for names. It has no effect if err
// is nil or the name is already invalid.
func (o *Object) SetInvalid(err error) { o.err = cmp.Or(o.err, err) }

// Validate returns ErrInvalid if the name is invalid or ctx is nil. op names the call in errors.
func (o *Object) Validate(ctx context.Context, op string) error {
	if o.err == nil && ctx == nil {
		return core.ErrNilContext(op, o.name)
	}
	return o.err
}

// ValidateOpen is like Validate, and also returns ErrClosed after Close.
func (o *Object) ValidateOpen(ctx context.Context, op string) error {
	err := o.Validate(ctx, op)
	if err == nil && o.Svc.Tasks.Context().Err() != nil {
		return fmt.Errorf("%w: %s %s", errs.ErrClosed, op, errs.Quote(o.name))
	}
	return err
}

// Invalid returns the ErrInvalid of a call with a bad argument.
func (o *Object) Invalid(op, format string, args ...any) error {
	return errs.Invalid("%s %s: %s", op, errs.Quote(o.name), fmt.Sprintf(format, args...))
}

// BadValueError returns the error for a key that has the right type but an unusable value.
func (o *Object) BadValueError(ctx context.Context) error {
	return o.Svc.InvalidKey(ctx, o.name, o.key, o.badValueText)
}

// badValuePrefix starts the error of a script that found the right type but an unusable value. A description of
// the value follows it.
const badValuePrefix = "WRONGTYPE holdfast: "

// WrongTypeError returns the error for a key that holds something else. err is the WRONGTYPE error, or nil for a
// hash with another layout. Such a hash may be a held lock of another kind, so the text warns against deleting it.
func (o *Object) WrongTypeError(ctx context.Context, err error) error {
	found := ""
	if err == nil {
		found = "a hash of another kind: either a different kind of lock, which may be held, or application data"
	} else if _, text, ok := strings.Cut(err.Error(), badValuePrefix); ok {
		found, _, _ = strings.Cut(text, " script:") // Redis 7 appends the location
	}
	return o.Svc.InvalidKey(ctx, o.name, o.key, found)
}

// failure returns the error of a call whose command failed with err, or nil if err is nil.
func (o *Object) failure(ctx context.Context, op string, err error) error {
	switch {
	case err == nil:
		return nil
	case script.IsWrongType(err):
		return o.WrongTypeError(ctx, err)
	}
	return fmt.Errorf("holdfast: %s %s: %w", op, errs.Quote(o.name), err)
}

// Read runs a read-only command. It returns early if ctx is canceled.
//
// Errors:
//   - ErrInvalid if validation fails or the key holds something else.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error.
func Read[T any](ctx context.Context, o *Object, op string, run func(context.Context) (T, error)) (val T, err error) {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return val, err
	}
	val, err = core.Query(ctx, o.Svc, run)
	return val, o.failure(ctx, op, err)
}

// KeyExists reports whether the object's key exists. Errors are as for Read.
func (o *Object) KeyExists(ctx context.Context, op string) (bool, error) {
	n, err := Read(ctx, o, op, func(ctx context.Context) (int64, error) {
		return o.Svc.Runner.Redis().Exists(ctx, o.key).Result()
	})
	return n > 0, err
}

// Number returns the integer stored at the object's key, or 0 if the key is missing. Errors are as for Read.
func (o *Object) Number(ctx context.Context, op string) (int64, error) {
	text, err := Read(ctx, o, op, func(ctx context.Context) (string, error) {
		text, err := o.Svc.Runner.Redis().Get(ctx, o.key).Result()
		if script.IsNil(err) {
			return "0", nil
		}
		return text, err
	})
	if err != nil {
		return 0, err
	}
	return o.ParseNumber(ctx, text)
}

// ParseNumber parses a value of the object's key. It returns ErrInvalid if the value is not an integer.
func (o *Object) ParseNumber(ctx context.Context, text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, o.Svc.InvalidKey(ctx, o.name, o.key, fmt.Sprintf("%s: %.20q", o.badValueText, text))
	}
	return n, nil
}

// ReadScript runs a read-only script, and retries until it gets a reply, ctx is canceled or the deadline passes.
// Errors are as for Read.
func (o *Object) ReadScript(ctx context.Context, op string, deadline time.Time, call script.Call) (script.Reply, error) {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return script.Reply{}, err
	}
	reply := o.Svc.Runner.Do(ctx, deadline, call)
	return reply, o.failure(ctx, op, reply.Err)
}

// SetOperations sets the script that runs the object's operations. Its KEYS are the object's key, the client's
// record and extraKeys. badValueText describes a value that has the right type but is unusable, for errors.
func (o *Object) SetOperations(s *script.Script, badValueText string, extraKeys ...string) {
	o.target, o.badValueText = o.Svc.Numbered.Target(o.key, s, extraKeys...), badValueText
}

// Mutate runs an operation at most once, and blocks until its reply, the command timeout or the cancellation of
// ctx. It sets Target, Deadline and OnLateResult of operation. With OnCancel set to Deliver, the operation is sent
// even if ctx is already canceled.
//
// Errors:
//   - ErrUncertain if it may have run but got no reply, with the context's error if ctx was canceled.
//   - ErrUnavailable if it didn't run.
//   - ErrInvalid if validation fails or the key holds something else.
//   - ErrDenied, ErrClosed, or the context's error.
func (o *Object) Mutate(ctx context.Context, op string, operation numbered.Operation) (numbered.Reply, error) {
	if operation.OnCancel == numbered.Deliver {
		ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	}
	if err := o.ValidateOpen(ctx, op); err != nil {
		return numbered.Reply{}, err
	}
	if ctx.Err() != nil && operation.OnCancel != numbered.Deliver {
		return numbered.Reply{}, o.Svc.CanceledError(ctx, op, o.name, nil)
	}
	operation.Deadline = time.Now().Add(o.Svc.CommandTimeout)
	waitCtx, stop := o.Svc.Runner.WithGrace(ctx)
	defer stop()
	reply := o.send(waitCtx, operation, func(reply numbered.Reply) {
		if operation.OnCancel == numbered.Deliver {
			o.logUndelivered(op, reply.Err)
		}
	})
	return reply, o.replyError(ctx, op, reply)
}

// send calls numbered.Client.Do, and makes Shutdown wait for the operation. If the caller stops waiting,
// onLateResult gets the final result.
func (o *Object) send(ctx context.Context, operation numbered.Operation, onLateResult func(numbered.Reply)) numbered.Reply {
	operation.Target = o.target
	operation.OnLateResult = func(reply numbered.Reply) {
		defer o.Svc.EndRequest()
		onLateResult(reply)
	}
	o.Svc.BeginRequest()
	reply := o.Svc.Numbered.Do(ctx, operation)
	if !reply.Canceled {
		o.Svc.EndRequest()
	}
	return reply
}

func (o *Object) logUndelivered(op string, err error) {
	if err != nil {
		o.Svc.Log.Error("holdfast: something that was to be released may not have arrived",
			"request", op, "name", o.name, "cause", err)
	}
}

// replyError returns the caller's error for a reply, or nil.
func (o *Object) replyError(ctx context.Context, op string, reply numbered.Reply) error {
	switch {
	case reply.Canceled && (ctx.Err() != nil || o.Svc.Tasks.Context().Err() != nil):
		return errs.Failed(op, o.name, o.Svc.Runner.CanceledError(ctx, reply.Err), reply.MaybeRan)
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
		return wait.Outcome{}, fmt.Errorf("%w: %s %s: %v", //nolint:errorlint // see above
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
