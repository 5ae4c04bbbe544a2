package rsemaphore

import (
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// HandleKind names permits in handles.
const HandleKind = "permit"

// Detach ends the permit here and returns a handle with which Expirable.Resume takes it
// up elsewhere, once, in this process or another. The permit stays taken, for a whole
// lease from now; its id is good until it is taken up. Errors: ErrNotHeld, with ErrLost
// if it was lost; after any other it is held as before: ErrUncertain, ErrUnavailable,
// ErrDenied, ErrClosed.
func (p *Permit) Detach() (handle string, err error) {
	r := p.record
	r.look()
	if err := r.notHeld(); err != nil {
		return "", err
	}
	if err := r.extend(context.Background(), r.id, max(r.c.Lease, r.lease.Duration())); err != nil {
		return "", err
	}
	if !r.end(errs.ErrReleased) {
		return "", r.notHeld()
	}
	r.story.Released(context.Background(), nil)
	return hold.Handle{Kind: HandleKind, Name: []byte(p.Name()), Field: p.ID()}.String(), nil
}

// Resume takes up a permit that Permit.Detach let go of, or any whose id is known,
// whoever took it: it gets a new id, so that nobody else has it any more, and is
// renewed here from now on, or has the fixed lease of Lease(d). A handle works once.
// Errors: ErrInvalid if this is no handle of a permit of this semaphore, and no id;
// ErrNotHeld, with ErrLost, if the permit ran out, was released, or somebody has taken
// it up before; else as TryAcquire. When ctx ends meanwhile the handle stays good.
func (e *Expirable) Resume(ctx context.Context, handle string, opts ...Option) (p *Permit, err error) {
	o, err := hold.CollectFor(resuming, e.Name(), opts, true)
	if err != nil {
		return nil, err
	}
	from, err := e.parseHandle(handle)
	if err != nil {
		return nil, err
	}
	if err := e.c.Check(ctx, resuming); err != nil {
		return nil, err
	}
	e.c.Begin() // Shutdown waits until it is recorded, or passed back
	defer e.c.End()
	ended := e.c.Acquiring(e.about(ctx, 1, ""))
	defer func() {
		if err != nil {
			ended(err)
		} else {
			ended(nil, p.record.story)
		}
	}()
	d := e.c.Lease
	if o.LeaseSet {
		d = o.Lease
	}
	to := newIDs(1)
	pass := func(from, to id) object.Step {
		return object.Step{Do: "resume", Args: []any{string(from), string(to), d.Milliseconds()}}
	}
	own := e.ledger.findOne(e.c.RedisKey(), from) // it may be this client's, by its id
	if own != nil {
		own.goes(true)
	}
	var asked time.Time
	err = e.c.Take(ctx, wait.Spec{Wait: o.Wait}, object.Taking{
		What:   resuming,
		Ask:    func() (ask, undo object.Step) { return pass(from, to[0]), pass(to[0], from) },
		ByName: true,
		Read: func(reply numbered.Reply) (wait.Outcome, error) {
			if reply.N == missing {
				return wait.Outcome{}, &errs.NotHeldError{Name: e.Name(), Reason: errs.Lost}
			}
			return wait.Outcome{Granted: true}, nil
		},
		Granted: func(reply numbered.Reply) { asked = reply.Asked },
	})
	switch {
	case err != nil && own != nil:
		own.goes(false)
		return nil, err
	case err != nil:
		return nil, err
	case own != nil && own.end(errs.ErrReleased):
		own.story.Released(ctx, nil)
	}
	permits, ok := e.ledger.add(ctx, e, to, asked, d, !o.LeaseSet)
	if !ok {
		// Back to the handle: whoever has it may try elsewhere.
		_, err := e.c.Do(context.WithoutCancel(ctx), resuming, numbered.Delivered, pass(to[0], from))
		return nil, joined(fmt.Errorf("%w: %s %s", errs.ErrClosed, resuming, errs.Quote(e.Name())), err)
	}
	return permits[0], nil
}

const resuming = "resume a permit of"

// parseHandle reads a handle, or an id.
func (e *Expirable) parseHandle(text string) (id, error) {
	if b, err := hex.DecodeString(text); err == nil && len(b) == 16 {
		return id(b), nil
	}
	h, err := hold.ParseHandle(text)
	if err != nil {
		return "", errs.Invalid("this is neither a handle of a permit nor an id: pass the text that Permit.Detach returned")
	}
	if h.Kind != HandleKind || string(h.Name) != e.Name() {
		return "", errs.Invalid("the handle is of a %s of %s, not of a permit of %s", h.Kind, errs.Quote(string(h.Name)), errs.Quote(e.Name()))
	}
	return parseID(e.Name(), h.Field)
}
