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

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Object is one named thing in Redis. It has no state of its own: any number of
// them for one name are one thing.
type Object struct {
	*hold.Services
	name, key string
	err       error // of the name, told at the first call

	on      *numbered.Name // see Operates
	notOurs string
}

// New makes an object. It sends nothing.
func New(s *hold.Services, name string) *Object {
	key, err := s.Key(name)
	return &Object{Services: s, name: name, key: key, err: err}
}

// Beside returns the object for another key of the same name. notOurs is as for Operates.
func (o *Object) Beside(key, notOurs string) *Object {
	return &Object{Services: o.Services, name: o.name, key: key, err: o.err, notOurs: notOurs}
}

// Name is the name that the object was made with.
func (o *Object) Name() string { return o.name }

// RedisKey is the name as it stands in Redis.
func (o *Object) RedisKey() string { return o.key }

// Refuse has every call return err, unless that is nil or the name is bad already: for a
// primitive with rules of its own for names.
func (o *Object) Refuse(err error) { o.err = cmp.Or(o.err, err) }

// Valid refuses a call with a bad name, or without context.
func (o *Object) Valid(ctx context.Context, what string) error {
	if o.err == nil && ctx == nil {
		return hold.ErrNilContext(what, o.name)
	}
	return o.err
}

// Check refuses a call with a bad name, without context, or after Close.
func (o *Object) Check(ctx context.Context, what string) error {
	err := o.Valid(ctx, what)
	if err == nil && o.Tasks.Context().Err() != nil {
		return fmt.Errorf("%w: %s %s", errs.ErrClosed, what, errs.Quote(o.name))
	}
	return err
}

// Invalid makes the ErrInvalid of a call with a bad argument.
func (o *Object) Invalid(what, format string, args ...any) error {
	return errs.Invalid("%s %s: %s", what, errs.Quote(o.name), fmt.Sprintf(format, args...))
}

// NotOurs is the error of a key that holds a value of the right type which can't be ours.
func (o *Object) NotOurs(ctx context.Context) error {
	return o.InvalidKey(ctx, o.name, o.key, o.notOurs)
}

// foreignMark opens the error of a script that found a value of the right type
// which is nothing of ours: WRONGTYPE holdfast: what it is
const foreignMark = "WRONGTYPE holdfast: "

// Foreign explains a key that holds something else: err says so, or, if it is nil, a hash that isn't
// laid out as this kind of lock. That may well be a lock of another kind, so nobody should remove it for
// the sake of this call.
func (o *Object) Foreign(ctx context.Context, err error) error {
	what := ""
	if err == nil {
		what = "a hash of another kind: another kind of lock, which may be held, or data"
	} else if _, said, ok := strings.Cut(err.Error(), foreignMark); ok {
		what, _, _ = strings.Cut(said, " script:") // Redis 7 adds where it was said
	}
	return o.InvalidKey(ctx, o.name, o.key, what)
}

// failure makes the error of a call whose command failed with err. It returns nil for nil.
func (o *Object) failure(ctx context.Context, what string, err error) error {
	switch {
	case err == nil:
		return nil
	case script.IsWrongType(err):
		return o.Foreign(ctx, err)
	}
	return fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(o.name), err)
}

// Ask runs a reading command and leaves it at the end of ctx. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid if the key holds something else,
// ErrClosed, the context's.
func Ask[T any](ctx context.Context, o *Object, what string, run func(context.Context) (T, error)) (val T, err error) {
	if err := o.Check(ctx, what); err != nil {
		return val, err
	}
	val, err = hold.Query(ctx, o.Services, run)
	return val, o.failure(ctx, what, err)
}

// KeyExists reports whether the object's key is there. Errors: as Ask.
func (o *Object) KeyExists(ctx context.Context, what string) (bool, error) {
	n, err := Ask(ctx, o, what, func(ctx context.Context) (int64, error) { return o.Runner.Redis().Exists(ctx, o.key).Result() })
	return n > 0, err
}

// Number reads the number under the object's key: 0 if there is no key. Errors: as Ask.
func (o *Object) Number(ctx context.Context, what string) (int64, error) {
	text, err := Ask(ctx, o, what, func(ctx context.Context) (string, error) {
		text, err := o.Runner.Redis().Get(ctx, o.key).Result()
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
		return 0, o.InvalidKey(ctx, o.name, o.key, fmt.Sprintf("%s: %.20q", o.notOurs, text))
	}
	return n, nil
}

// Look runs a script that changes nothing, until an answer comes, ctx ends or the time given has
// passed. Errors: as Ask.
func (o *Object) Look(ctx context.Context, what string, until time.Time, call script.Call) (script.Reply, error) {
	if err := o.Check(ctx, what); err != nil {
		return script.Reply{}, err
	}
	reply := o.Runner.Do(ctx, until, call)
	return reply, o.failure(ctx, what, reply.Err)
}

// Operates says what can be done to the object: the operations of s, whose KEYS are the
// object's key, the client's record, and more. notOurs describes a value of the right
// type that an operation can't use: "a string that is no count".
func (o *Object) Operates(s *script.Script, notOurs string, more ...string) {
	o.on, o.notOurs = o.Numbered.Name(o.key, s, more...), notOurs
}

// Do has something done to the object, once, and returns the answer. It sets On, Until and Settled
// of op. An operation that is Delivered is sent also if ctx has ended before. Errors: ErrUncertain if it
// may have run but no answer came, with the context's error if that ended; ErrUnavailable
// if it hasn't run; ErrDenied; ErrInvalid if the key holds something else; ErrClosed; the
// context's.
func (o *Object) Do(ctx context.Context, what string, op numbered.Operation) (numbered.Reply, error) {
	if op.Leaving == numbered.Delivered {
		ctx = cmp.Or(ctx, context.Background()) // a release doesn't fail over nil
	}
	if err := o.Check(ctx, what); err != nil {
		return numbered.Reply{}, err
	}
	if ctx.Err() != nil && op.Leaving != numbered.Delivered {
		return numbered.Reply{}, o.Gone(ctx, what, o.name, nil)
	}
	op.Until = time.Now().Add(o.Patience)
	waitCtx, stop := o.Runner.WithGrace(ctx)
	defer stop()
	reply := o.send(waitCtx, op, func(reply numbered.Reply) {
		if op.Leaving == numbered.Delivered {
			o.logUndelivered(what, reply.Err)
		}
	})
	return reply, o.explain(ctx, what, reply)
}

// send is numbered.Client.Do for something that Shutdown waits for. If the caller leaves, settled
// is told what became of the operation.
func (o *Object) send(ctx context.Context, op numbered.Operation, settled func(numbered.Reply)) numbered.Reply {
	op.On = o.on
	op.Settled = func(reply numbered.Reply) {
		defer o.End()
		settled(reply)
	}
	o.Begin()
	reply := o.Numbered.Do(ctx, op)
	if !reply.Left {
		o.End()
	}
	return reply
}

func (o *Object) logUndelivered(what string, err error) {
	if err != nil {
		o.Log.Error("holdfast: something that was to be released may not have arrived", "request", what, "name", o.name, "cause", err)
	}
}

// explain makes the error of a reply, or nil.
func (o *Object) explain(ctx context.Context, what string, reply numbered.Reply) error {
	switch {
	case reply.Left && (ctx.Err() != nil || o.Tasks.Context().Err() != nil):
		return errs.Failed(what, o.name, o.Runner.GaveUp(ctx, reply.Err), reply.MaybeRan)
	case script.IsWrongType(reply.Err):
		return o.Foreign(ctx, reply.Err)
	case reply.Left || reply.Err != nil:
		return errs.Failed(what, o.name, cmp.Or(reply.Err, script.ErrNoAnswer), reply.MaybeRan)
	case reply.Other == numbered.OtherType:
		return o.InvalidKey(ctx, o.name, o.key, "")
	case reply.Other == numbered.OtherValue:
		return o.NotOurs(ctx)
	}
	return nil
}

// Await runs the wait loop for the object. It sets the Name of spec. Errors: those of Check and
// of wait.Loop.
func (o *Object) Await(ctx context.Context, what string, spec wait.Spec) error {
	if err := o.Check(ctx, what); err != nil {
		return err
	}
	o.Begin()
	defer o.End()
	spec.Name = o.name
	return o.Loop.Acquire(ctx, spec)
}

// Taking is an acquisition's way of asking.
type Taking struct {
	// What names it in errors.
	What string
	// Ask makes the operation of one try, and the one that undoes it if it was granted
	// and nobody waits for it any more.
	Ask func() (ask, undo numbered.Operation)
	// ByName says that undo names what was granted, and does nothing if it isn't there:
	// so it is also sent if nobody knows whether the try was granted.
	ByName bool
	// Refused reads any other answer than numbered.Granted.
	Refused func(answer int64) (wait.Outcome, error)
	// Granted is told, on the caller's goroutine, when the try that was granted had been asked for.
	// That try is the last one for which Ask was called. It is undone if Granted returns an error.
	// May be nil.
	Granted func(asked time.Time) error
	// Undone is told the answer to each undoing. May be nil.
	Undone func(answer int64)
}

// Take runs an acquisition through the wait loop. spec says how to wait; its Name and
// Try are set here. Errors: those of Await, ErrInvalid if the key holds something
// else, and those of t's functions. After an error nothing is held: what may have been granted
// is undone in the background.
func (o *Object) Take(ctx context.Context, spec wait.Spec, t Taking) error {
	spec.Try = (&taker{o, t}).try
	return o.Await(ctx, t.What, spec)
}

// taker is one acquisition.
type taker struct {
	*Object
	Taking
}

// try asks once. Each try is an operation of its own.
func (t *taker) try(ctx context.Context, until time.Time) (wait.Outcome, error) {
	ask, undo := t.Ask()
	ask.Grants, ask.Until, ask.Leaving = true, until, numbered.Followed
	reply := t.send(ctx, ask, func(reply numbered.Reply) { t.settle(ctx, undo, reply) })
	switch {
	case errors.Is(reply.Err, errs.ErrNotReplicated):
		t.undo(ctx, undo, t.Patience) // Redis answers: nothing is left when the caller learns of it
		reply.MaybeRan = false
	case reply.Left:
		reply.MaybeRan = false // it is settled in the background
	case reply.MaybeRan && t.ByName:
		t.undo(ctx, undo, 0)
		reply.MaybeRan = false
	case reply.MaybeRan && script.Temporary(reply.Err): // not ErrUnavailable: a further try might take twice as much
		return wait.Outcome{}, fmt.Errorf("%w: %s %s: %v", errs.ErrUncertain, t.What, errs.Quote(t.name), reply.Err) //nolint:errorlint // see above
	}
	if err := t.explain(ctx, t.What, reply); err != nil {
		return wait.Outcome{}, err
	}
	if reply.N != numbered.Granted {
		return t.Refused(reply.N)
	}
	if t.Granted != nil {
		if err := t.Granted(reply.Asked); err != nil {
			t.undo(ctx, undo, 0)
			return wait.Outcome{}, err
		}
	}
	return wait.Outcome{Granted: true}, nil
}

// settle undoes a try whose caller has left.
func (t *taker) settle(ctx context.Context, undo numbered.Operation, reply numbered.Reply) {
	switch {
	case reply.N == numbered.Granted, reply.MaybeRan && t.ByName:
		t.undo(ctx, undo, 0)
	case reply.MaybeRan:
		t.Log.Error("holdfast: nobody knows whether an acquisition that was left was granted: what it took is missing", "request", t.What, "name", t.name, "cause", reply.Err)
	}
}

// undo undoes what was granted. It waits for that no longer than patience, or until ctx ends. The
// rest happens in the background.
func (t *taker) undo(ctx context.Context, op numbered.Operation, patience time.Duration) {
	op.First, op.Until, op.Leaving = true, time.Now().Add(patience), numbered.Delivered
	settled := func(reply numbered.Reply) {
		t.logUndelivered(t.What, reply.Err)
		if reply.Err == nil && t.Undone != nil {
			t.Undone(reply.N)
		}
	}
	if reply := t.send(ctx, op, settled); !reply.Left {
		settled(reply)
	}
}
