package object

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Operates says what can be done to the object: the operations of s, whose KEYS are the
// object's key, the client's record, and more. notOurs describes a value of the right
// type that an operation can't use: "a string that is no count".
func (o *Object) Operates(s *script.Script, notOurs string, more ...string) {
	o.on, o.notOurs = o.Numbered.Name(o.key, s, more...), notOurs
}

// Step is an operation and its arguments.
type Step struct {
	Do   string
	Args []any
	// Grants reports whether an answer grants something that replicas have to have. Nil:
	// they needn't.
	Grants func(numbered.Answer) bool
	// undoes: it goes before those that wait.
	undoes bool
}

// Do has something done to the object, once, and returns the answer. After an error d says what becomes of it:
// Dropped, or Delivered, which is sent also if ctx has ended before. Errors: ErrUncertain if it
// may have run but no answer came, with the context's error if that ended; ErrUnavailable
// if it hasn't run; ErrDenied; ErrInvalid if the key holds something else; ErrClosed; the
// context's.
func (o *Object) Do(ctx context.Context, what string, d numbered.Leaving, step Step) (numbered.Reply, error) {
	if ctx == nil && d == numbered.Delivered { // releasing should not fail over that
		ctx = context.Background()
	}
	if err := o.Check(ctx, what); err != nil {
		return numbered.Reply{}, err
	}
	if ctx.Err() != nil {
		if d != numbered.Delivered {
			return numbered.Reply{}, o.Gone(ctx, what, o.name, nil)
		}
		ctx = context.WithoutCancel(ctx)
	}
	reply := o.do(ctx, o.operation(step, time.Now().Add(o.Patience), d), func(reply numbered.Reply) {
		if d == numbered.Delivered {
			o.logUndelivered(what, reply)
		}
	})
	return reply, o.explain(ctx, what, reply)
}

func (o *Object) operation(step Step, until time.Time, leaving numbered.Leaving) numbered.Operation {
	return numbered.Operation{On: o.on, Do: step.Do, Args: step.Args, Grants: step.Grants, Until: until, First: step.undoes, Leaving: leaving}
}

// do is numbered.Client.Do for something that Shutdown waits for. settled is called if
// the caller has left and something became of the operation all the same.
func (o *Object) do(ctx context.Context, op numbered.Operation, settled func(numbered.Reply)) numbered.Reply {
	op.Settled = func(reply numbered.Reply) {
		defer o.End()
		settled(reply)
	}
	o.Begin()
	reply := o.Numbered.Do(ctx, op)
	if !reply.Pending {
		o.End()
	}
	return reply
}

func (o *Object) logUndelivered(what string, reply numbered.Reply) {
	if reply.Err != nil {
		o.Log.Error("holdfast: something that was to be released may not have arrived", "request", what, "name", o.name, "cause", reply.Err)
	}
}

// explain makes the error of a reply, or nil.
func (o *Object) explain(ctx context.Context, what string, reply numbered.Reply) error {
	var err error
	switch {
	case reply.Left && (ctx.Err() != nil || o.Tasks.Context().Err() != nil):
		err = o.Gone(ctx, what, o.name, reply.Err)
	case reply.Left && reply.Err == nil:
		err = fmt.Errorf("holdfast: %s %s: %w: %w", what, errs.Quote(o.name), errs.ErrUnavailable, script.ErrPatience)
	case script.IsWrongType(reply.Err):
		return o.Foreign(ctx, reply.Err)
	case reply.Err != nil:
		err = fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(o.name), reply.Err)
	case reply.Other == numbered.OtherType:
		return o.InvalidKey(ctx, o.name, o.key, "")
	case reply.Other == numbered.OtherValue:
		return o.InvalidKey(ctx, o.name, o.key, o.notOurs)
	default:
		return nil
	}
	if reply.MaybeRan {
		return fmt.Errorf("%w: %w", errs.ErrUncertain, err)
	}
	return err
}
