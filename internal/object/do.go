package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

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
		ctx = ForRelease(ctx)
	}
	if err := o.Check(ctx, what); err != nil {
		return numbered.Reply{}, err
	}
	if ctx.Err() != nil && op.Leaving != numbered.Delivered {
		return numbered.Reply{}, o.Gone(ctx, what, o.name, nil)
	}
	op.Until = time.Now().Add(o.Patience)
	reply := o.send(ctx, op, func(reply numbered.Reply) {
		if op.Leaving == numbered.Delivered {
			o.logUndelivered(what, reply.Err)
		}
	})
	return reply, o.explain(ctx, what, reply)
}

// ForRelease returns the context in which to release something. A release doesn't fail because
// ctx is nil, or has ended before.
func ForRelease(ctx context.Context) context.Context {
	if ctx != nil && ctx.Err() != nil {
		return context.WithoutCancel(ctx)
	}
	return cmp.Or(ctx, context.Background())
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
		return errs.Failed(what, o.name, cmp.Or(reply.Err, numbered.ErrNoAnswer), reply.MaybeRan)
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
