// Package object is what all primitives have in common, a named key; and what those have that
// are no locks: requests that change it, and acquisitions that go through the wait loop and are
// undone if their caller has left.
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

// Object is one named thing in Redis. It has no state of its own: any number of
// them for one name are one thing.
type Object struct {
	Svc       *core.Services
	name, key string
	err       error // of the name, told at the first call

	on           *numbered.Target // see Operates
	badValueText string
}

// New makes an object. It sends nothing.
func New(s *core.Services, name string) *Object {
	key, err := s.Key(name)
	return &Object{Svc: s, name: name, key: key, err: err}
}

// WithKey returns the object for another key of the same name. notOurs is as for Operates.
func (o *Object) WithKey(key, notOurs string) *Object {
	return &Object{Svc: o.Svc, name: o.name, key: key, err: o.err, badValueText: notOurs}
}

// Name is the name that the object was made with.
func (o *Object) Name() string { return o.name }

// RedisKey is the name as it stands in Redis.
func (o *Object) RedisKey() string { return o.key }

// SetInvalid has every call return err, unless that is nil or the name is bad already: for a
// primitive with rules of its own for names.
func (o *Object) SetInvalid(err error) { o.err = cmp.Or(o.err, err) }

// Validate refuses a call with a bad name, or without context.
func (o *Object) Validate(ctx context.Context, what string) error {
	if o.err == nil && ctx == nil {
		return core.ErrNilContext(what, o.name)
	}
	return o.err
}

// ValidateOpen refuses a call with a bad name, without context, or after Close.
func (o *Object) ValidateOpen(ctx context.Context, what string) error {
	err := o.Validate(ctx, what)
	if err == nil && o.Svc.Tasks.Context().Err() != nil {
		return fmt.Errorf("%w: %s %s", errs.ErrClosed, what, errs.Quote(o.name))
	}
	return err
}

// Invalid makes the ErrInvalid of a call with a bad argument.
func (o *Object) Invalid(what, format string, args ...any) error {
	return errs.Invalid("%s %s: %s", what, errs.Quote(o.name), fmt.Sprintf(format, args...))
}

// BadValueError is the error of a key that holds a value of the right type which can't be ours.
func (o *Object) BadValueError(ctx context.Context) error {
	return o.Svc.InvalidKey(ctx, o.name, o.key, o.badValueText)
}

// foreignMark opens the error of a script that found a value of the right type
// which is nothing of ours: WRONGTYPE holdfast: what it is
const foreignMark = "WRONGTYPE holdfast: "

// WrongTypeError explains a key that holds something else: err says so, or, if it is nil, a hash that isn't
// laid out as this kind of lock. That may well be a lock of another kind, so nobody should remove it for
// the sake of this call.
func (o *Object) WrongTypeError(ctx context.Context, err error) error {
	what := ""
	if err == nil {
		what = "a hash of another kind: either a different kind of lock, which may be held, or application data"
	} else if _, said, ok := strings.Cut(err.Error(), foreignMark); ok {
		what, _, _ = strings.Cut(said, " script:") // Redis 7 adds where it was said
	}
	return o.Svc.InvalidKey(ctx, o.name, o.key, what)
}

// failure makes the error of a call whose command failed with err. It returns nil for nil.
func (o *Object) failure(ctx context.Context, what string, err error) error {
	switch {
	case err == nil:
		return nil
	case script.IsWrongType(err):
		return o.WrongTypeError(ctx, err)
	}
	return fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(o.name), err)
}

// Read runs a reading command and leaves it at the end of ctx. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid if the key holds something else,
// ErrClosed, the context's.
func Read[T any](ctx context.Context, o *Object, what string, run func(context.Context) (T, error)) (val T, err error) {
	if err := o.ValidateOpen(ctx, what); err != nil {
		return val, err
	}
	val, err = core.Query(ctx, o.Svc, run)
	return val, o.failure(ctx, what, err)
}

// KeyExists reports whether the object's key is there. Errors: as Ask.
func (o *Object) KeyExists(ctx context.Context, what string) (bool, error) {
	n, err := Read(ctx, o, what, func(ctx context.Context) (int64, error) { return o.Svc.Runner.Redis().Exists(ctx, o.key).Result() })
	return n > 0, err
}

// Number reads the number under the object's key: 0 if there is no key. Errors: as Ask.
func (o *Object) Number(ctx context.Context, what string) (int64, error) {
	text, err := Read(ctx, o, what, func(ctx context.Context) (string, error) {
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

// ParseNumber reads a value of the object's key. It returns ErrInvalid if that is no number.
func (o *Object) ParseNumber(ctx context.Context, text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, o.Svc.InvalidKey(ctx, o.name, o.key, fmt.Sprintf("%s: %.20q", o.badValueText, text))
	}
	return n, nil
}

// ReadScript runs a script that changes nothing, until an answer comes, ctx ends or the time given has
// passed. Errors: as Ask.
func (o *Object) ReadScript(ctx context.Context, what string, until time.Time, call script.Call) (script.Reply, error) {
	if err := o.ValidateOpen(ctx, what); err != nil {
		return script.Reply{}, err
	}
	reply := o.Svc.Runner.Do(ctx, until, call)
	return reply, o.failure(ctx, what, reply.Err)
}

// SetOperations says what can be done to the object: the operations of s, whose KEYS are the
// object's key, the client's record, and more. notOurs describes a value of the right
// type that an operation can't use: "a string that is no count".
func (o *Object) SetOperations(s *script.Script, notOurs string, more ...string) {
	o.on, o.badValueText = o.Svc.Numbered.Target(o.key, s, more...), notOurs
}

// Mutate has something done to the object, once, and returns the answer. It sets On, Until and Settled
// of op. An operation that is Delivered is sent also if ctx has ended before. Errors: ErrUncertain if it
// may have run but no answer came, with the context's error if that ended; ErrUnavailable
// if it hasn't run; ErrDenied; ErrInvalid if the key holds something else; ErrClosed; the
// context's.
func (o *Object) Mutate(ctx context.Context, what string, op numbered.Operation) (numbered.Reply, error) {
	if op.OnCancel == numbered.Deliver {
		ctx = cmp.Or(ctx, context.Background()) // a release doesn't fail over nil
	}
	if err := o.ValidateOpen(ctx, what); err != nil {
		return numbered.Reply{}, err
	}
	if ctx.Err() != nil && op.OnCancel != numbered.Deliver {
		return numbered.Reply{}, o.Svc.CanceledError(ctx, what, o.name, nil)
	}
	op.Deadline = time.Now().Add(o.Svc.CommandTimeout)
	waitCtx, stop := o.Svc.Runner.WithGrace(ctx)
	defer stop()
	reply := o.send(waitCtx, op, func(reply numbered.Reply) {
		if op.OnCancel == numbered.Deliver {
			o.logUndelivered(what, reply.Err)
		}
	})
	return reply, o.explain(ctx, what, reply)
}

// send is numbered.Client.Do for something that Shutdown waits for. If the caller leaves, settled
// is told what became of the operation.
func (o *Object) send(ctx context.Context, op numbered.Operation, settled func(numbered.Reply)) numbered.Reply {
	op.Target = o.on
	op.OnLateResult = func(reply numbered.Reply) {
		defer o.Svc.EndRequest()
		settled(reply)
	}
	o.Svc.BeginRequest()
	reply := o.Svc.Numbered.Do(ctx, op)
	if !reply.Canceled {
		o.Svc.EndRequest()
	}
	return reply
}

func (o *Object) logUndelivered(what string, err error) {
	if err != nil {
		o.Svc.Log.Error("holdfast: something that was to be released may not have arrived", "request", what, "name", o.name, "cause", err)
	}
}

// explain makes the error of a reply, or nil.
func (o *Object) explain(ctx context.Context, what string, reply numbered.Reply) error {
	switch {
	case reply.Canceled && (ctx.Err() != nil || o.Svc.Tasks.Context().Err() != nil):
		return errs.Failed(what, o.name, o.Svc.Runner.CanceledError(ctx, reply.Err), reply.MaybeRan)
	case script.IsWrongType(reply.Err):
		return o.WrongTypeError(ctx, reply.Err)
	case reply.Canceled || reply.Err != nil:
		return errs.Failed(what, o.name, cmp.Or(reply.Err, script.ErrNoReply), reply.MaybeRan)
	case reply.Word == numbered.OtherType:
		return o.Svc.InvalidKey(ctx, o.name, o.key, "")
	case reply.Word == numbered.OtherValue:
		return o.BadValueError(ctx)
	}
	return nil
}

// Await runs the wait loop for the object. It sets the Name of spec. Errors: those of Check and
// of wait.Loop.
func (o *Object) Await(ctx context.Context, what string, spec wait.Spec) error {
	if err := o.ValidateOpen(ctx, what); err != nil {
		return err
	}
	o.Svc.BeginRequest()
	defer o.Svc.EndRequest()
	spec.Name = o.name
	return o.Svc.Waits.Acquire(ctx, spec)
}

// AcquireSpec is an acquisition's way of asking.
type AcquireSpec struct {
	// What names it in errors.
	What string
	// NewAttempt makes the operation of one try, and the one that undoes it if it was granted
	// and nobody waits for it any more.
	NewAttempt func() (ask, undo numbered.Operation)
	// UndoIsIdempotent says that undo names what was granted, and does nothing if it isn't there:
	// so it is also sent if nobody knows whether the try was granted.
	UndoIsIdempotent bool
	// OnBusy reads any other answer than numbered.Granted.
	OnBusy func(answer int64) (wait.Outcome, error)
	// OnGranted is told, on the caller's goroutine, when the try that was granted had been asked for.
	// That try is the last one for which Ask was called. It is undone if Granted returns an error.
	// May be nil.
	OnGranted func(asked time.Time) error
	// OnUndone is told the answer to each undoing. May be nil.
	OnUndone func(answer int64)
}

// Acquire runs an acquisition through the wait loop. spec says how to wait; its Name and
// Try are set here. Errors: those of Await, ErrInvalid if the key holds something
// else, and those of t's functions. After an error nothing is held: what may have been granted
// is undone in the background.
func (o *Object) Acquire(ctx context.Context, spec wait.Spec, t AcquireSpec) error {
	spec.Try = (&acquirer{o, t}).try
	return o.Await(ctx, t.What, spec)
}

// acquirer is one acquisition.
type acquirer struct {
	obj  *Object
	spec AcquireSpec
}

// try asks once. Each try is an operation of its own.
func (t *acquirer) try(ctx context.Context, until time.Time) (wait.Outcome, error) {
	ask, undo := t.spec.NewAttempt()
	ask.Grants, ask.Deadline, ask.OnCancel = true, until, numbered.Resolve
	reply := t.obj.send(ctx, ask, func(reply numbered.Reply) { t.undoIfGranted(ctx, undo, reply) })
	switch {
	case errors.Is(reply.Err, errs.ErrNotReplicated):
		t.undo(ctx, undo, t.obj.Svc.CommandTimeout) // Redis answers: nothing is left when the caller learns of it
		reply.MaybeRan = false
	case reply.Canceled:
		reply.MaybeRan = false // it is settled in the background
	case reply.MaybeRan && t.spec.UndoIsIdempotent:
		t.undo(ctx, undo, 0)
		reply.MaybeRan = false
	case reply.MaybeRan && script.Temporary(reply.Err): // not ErrUnavailable: a further try might take twice as much
		return wait.Outcome{}, fmt.Errorf("%w: %s %s: %v", errs.ErrUncertain, t.spec.What, errs.Quote(t.obj.name), reply.Err) //nolint:errorlint // see above
	}
	if err := t.obj.explain(ctx, t.spec.What, reply); err != nil {
		return wait.Outcome{}, err
	}
	if reply.N != numbered.Granted {
		return t.spec.OnBusy(reply.N)
	}
	if t.spec.OnGranted != nil {
		if err := t.spec.OnGranted(reply.SentAt); err != nil {
			t.undo(ctx, undo, 0)
			return wait.Outcome{}, err
		}
	}
	return wait.Outcome{Granted: true}, nil
}

// undoIfGranted undoes a try whose caller has left.
func (t *acquirer) undoIfGranted(ctx context.Context, undo numbered.Operation, reply numbered.Reply) {
	switch {
	case reply.N == numbered.Granted, reply.MaybeRan && t.spec.UndoIsIdempotent:
		t.undo(ctx, undo, 0)
	case reply.MaybeRan:
		t.obj.Svc.Log.Error("holdfast: nobody knows whether an acquisition that was left was granted: what it took is missing", "request", t.spec.What, "name", t.obj.name, "cause", reply.Err)
	}
}

// undo undoes what was granted. It waits for that no longer than patience, or until ctx ends. The
// rest happens in the background.
func (t *acquirer) undo(ctx context.Context, op numbered.Operation, patience time.Duration) {
	op.Priority, op.Deadline, op.OnCancel = true, time.Now().Add(patience), numbered.Deliver
	settled := func(reply numbered.Reply) {
		t.obj.logUndelivered(t.spec.What, reply.Err)
		if reply.Err == nil && t.spec.OnUndone != nil {
			t.spec.OnUndone(reply.N)
		}
	}
	if reply := t.obj.send(ctx, op, settled); !reply.Canceled {
		settled(reply)
	}
}
