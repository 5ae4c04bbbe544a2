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

// Taking is an acquisition's way of asking.
type Taking struct {
	// What names it in errors.
	What string
	// Ask makes the operation of one try, and the one that undoes it if it was granted
	// and nobody waits for it any more.
	Ask func() (ask, undo Step)
	// ByName says that undo names what was granted, and does nothing if it isn't there:
	// so it is also sent if nobody knows whether the try was granted.
	ByName bool
	// Read reads the answer. Its error ends the acquisition; what was granted is then
	// undone.
	Read func(numbered.Reply) (wait.Outcome, error)
	// Granted is called, on the caller's goroutine, with the reply of the try that was
	// granted, the last one for which Ask was called; may be nil.
	Granted func(numbered.Reply)
	// Undone is called after each undoing that was answered; may be nil.
	Undone func(numbered.Answer)
}

// Take runs an acquisition through the wait loop. spec says how to wait; its Name and
// Try are set here. Errors: those of wait.Loop, ErrInvalid if the key holds something
// else, and Read's. After an error nothing is held: what may have been granted is undone
// in the background.
func (o *Object) Take(ctx context.Context, spec wait.Spec, t Taking) error {
	if err := o.Check(ctx, t.What); err != nil {
		return err
	}
	o.Begin()
	defer o.End()
	spec.Name, spec.Try = o.name, (&taker{o, t}).try
	return o.Loop.Acquire(ctx, spec)
}

// taker is one acquisition.
type taker struct {
	*Object
	Taking
}

// try asks once. Each try is an operation of its own.
func (t *taker) try(ctx context.Context, until time.Time) (wait.Outcome, error) {
	ask, undo := t.Ask()
	ask.Grants, undo.undoes = t.grants, true
	reply := t.do(ctx, t.operation(ask, until, numbered.Followed), func(reply numbered.Reply) { t.settle(undo, reply) })
	switch {
	case errors.Is(reply.Err, errs.ErrNotReplicated):
		if ctx.Err() != nil {
			t.undoBehind(undo)
		} else if undone, err := t.Do(ctx, t.What, numbered.Delivered, undo); err == nil && t.Undone != nil { // Redis answers: nothing is left when the caller learns of it
			t.Undone(undone.Answer)
		}
		reply.MaybeRan = false
		return wait.Outcome{}, t.explain(ctx, t.What, reply)
	case reply.Left:
		reply.MaybeRan = false // it is settled in the background
	case reply.MaybeRan && t.ByName:
		t.undoBehind(undo)
		reply.MaybeRan = false
	case reply.MaybeRan && script.Temporary(reply.Err): // not ErrUnavailable: a further try might take twice as much
		return wait.Outcome{}, fmt.Errorf("%w: %s %s: %v", errs.ErrUncertain, t.What, errs.Quote(t.name), reply.Err) //nolint:errorlint // see above
	}
	if err := t.explain(ctx, t.What, reply); err != nil {
		return wait.Outcome{}, err
	}
	out, err := t.Read(reply)
	switch {
	case err != nil && out.Granted:
		t.undoBehind(undo)
		out = wait.Outcome{}
	case out.Granted && t.Granted != nil:
		t.Granted(reply)
	}
	return out, err
}

// grants reports whether an answer is a grant.
func (t *taker) grants(answer numbered.Answer) bool {
	if answer.Other != numbered.None {
		return false
	}
	out, _ := t.Read(numbered.Reply{Answer: answer})
	return out.Granted
}

// settle undoes a try whose caller has left.
func (t *taker) settle(undo Step, reply numbered.Reply) {
	switch {
	case reply.MaybeRan && !t.ByName && !errors.Is(reply.Err, errs.ErrNotReplicated):
		t.Log.Error("holdfast: nobody knows whether an acquisition that was left was granted: what it took is missing", "request", t.What, "name", t.name, "cause", reply.Err)
	case reply.MaybeRan, (reply.Err == nil || errors.Is(reply.Err, errs.ErrNotReplicated)) && t.grants(reply.Answer):
		t.undoBehind(undo)
	}
}

// undoBehind undoes in the background what was granted.
func (t *taker) undoBehind(undo Step) {
	op := t.operation(undo, time.Time{}, numbered.Delivered)
	op.Settled = func(reply numbered.Reply) {
		defer t.End()
		t.logUndelivered(t.What, reply)
		if reply.Err == nil && t.Undone != nil {
			t.Undone(reply.Answer)
		}
	}
	t.Begin()
	if !t.Numbered.Go(op) {
		t.End()
		t.logUndelivered(t.What, numbered.Reply{Err: errs.ErrClosed})
	}
}
