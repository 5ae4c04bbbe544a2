package rsemaphore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// acquisition is one call of Acquire or Resume.
type acquisition struct {
	*Expirable
	what    string // names it in errors
	wanted  int
	lease   time.Duration
	renewed bool

	got   []id
	asked time.Time // before the first of them was asked for
}

func (e *Expirable) newAcquisition(what string, wanted int, set hold.Options) *acquisition {
	return &acquisition{Expirable: e, what: what, wanted: wanted, lease: cmp.Or(set.Lease, e.o.Svc.Lease), renewed: !set.LeaseSet}
}

// run has take get the permits from Redis, records them, and tells the observer. If the client is
// being shut down by then, it calls undo.
func (a *acquisition) run(ctx context.Context, take, undo func() error) (permits []*Permit, err error) {
	if err := a.o.ValidateOpen(ctx, a.what); err != nil {
		return nil, err
	}
	var stories []*core.Tracker
	ended := a.o.Svc.BeginAcquire(a.about(ctx, a.wanted, ""))
	defer func() { ended(err, stories...) }()
	a.o.Svc.BeginRequest() // Shutdown waits until what was taken is recorded, or undone
	defer a.o.Svc.EndRequest()
	if err := take(); err != nil {
		return nil, err
	}
	if permits = a.registry.add(ctx, a); permits == nil {
		return nil, joined(fmt.Errorf("%w: %s %s", errs.ErrClosed, a.what, errs.Quote(a.Name())), undo())
	}
	for _, p := range permits {
		stories = append(stories, p.grant.tracker)
	}
	return permits, nil
}

// acquireAll takes the permits that are wanted. More than fit into one command are taken in
// several: each asks that those still to come are free, too. If others were faster in
// between, or Redis doesn't answer, what was taken is released, and the wait goes on.
func (a *acquisition) acquireAll(ctx context.Context, spec wait.Spec) error {
	deadline := time.Now().Add(max(spec.Wait, 0))
	for {
		err := a.acquireBatch(ctx, spec)
		if err != nil {
			return err // nothing was taken
		}
		for err == nil && len(a.got) < a.wanted {
			err = a.acquireBatch(ctx, wait.Spec{Wanted: spec.Wanted})
		}
		if err == nil && a.leaseExpired(a.asked) {
			err = fmt.Errorf("%w: acquire of %s: the lease of %v expired before the last of %d permits was acquired; use a longer Lease", errs.ErrLost, errs.Quote(a.Name()), a.lease, a.wanted)
		}
		if err == nil {
			return nil
		}
		undone := a.releaseAny(ctx, a.got)
		if errors.Is(undone, errs.ErrUncertain) { // it goes on in the background
			undone = nil
		}
		if refused, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
			refused.Free += int64(len(a.got))
		} else if !script.Temporary(err) || ctx.Err() != nil {
			return joined(err, undone)
		}
		a.got, spec.Wait = nil, time.Until(deadline)
		if !spec.Blocking && spec.Wait <= 0 {
			return err
		}
	}
}

// acquireBatch takes the next permits, as many as fit into one command. Each try asks
// for ids of its own, so that undoing one touches nothing of another.
func (a *acquisition) acquireBatch(ctx context.Context, spec wait.Spec) error {
	wanted := a.wanted - len(a.got)
	var ids []id
	return a.o.Acquire(ctx, spec, object.AcquireSpec{
		What: acquiring,
		NewAttempt: func() (ask, undo numbered.Operation) {
			ids = newIDs(min(wanted, perCommand))
			ask = numbered.Operation{Verb: "acquire", Args: withIDs(ids, wanted, a.lease.Milliseconds(), a.channel)}
			return a.applyDefault(ask), a.releaseOp(false, ids)
		},
		UndoIsIdempotent: true,
		OnBusy:           readPermitsRefusal,
		OnGranted: func(asked time.Time) error {
			if a.leaseExpired(asked) {
				return fmt.Errorf("%w: acquire of %s: the reply arrived after the lease expired", errs.ErrUnavailable, errs.Quote(a.Name()))
			}
			if len(a.got) == 0 {
				a.asked = asked
			}
			a.got = append(a.got, ids...)
			return nil
		},
		OnUndone: func(answer int64) { a.released(answer) },
	})
}

// minRetryableLease is the shortest lease that is worth asking for again when a grant
// comes after its end: a shorter one than a slow round trip never comes in time.
const minRetryableLease = 100 * time.Millisecond

// leaseExpired reports whether permits that were asked for then have expired by now.
func (a *acquisition) leaseExpired(asked time.Time) bool {
	return a.lease >= minRetryableLease && time.Since(asked) >= a.lease-lease.Margin(a.lease)
}

// readPermitsRefusal reads a refusal of permits_acquire.lua.
func readPermitsRefusal(answer int64) (wait.Outcome, error) {
	const refusedFrom, freeBelow = 16, 1 << 14
	out := wait.Outcome{TTL: -1, Unset: answer == unset}
	if answer -= refusedFrom; answer >= 0 {
		out.Free = answer % freeBelow
		out.TTL = max(-1, time.Duration(answer/freeBelow-1)*time.Millisecond)
	}
	return out, nil
}

// HandleKind names permits in handles.
const HandleKind = "permit"

// Detach ends the permit here and returns a handle with which Expirable.Resume takes it
// up elsewhere, once, in this process or another. The permit stays taken, for a whole
// lease from now; its id is good until it is taken up. Errors: ErrNotHeld, with ErrLost
// if it was lost; after any other it is held as before: ErrUncertain, ErrUnavailable,
// ErrDenied, ErrClosed.
func (p *Permit) Detach() (handle string, err error) {
	r := p.grant
	if r.checkEnded() != nil {
		return "", r.err()
	}
	if err := r.sem.extend(context.Background(), r.id, max(r.sem.o.Svc.Lease, r.lease.Duration())); err != nil {
		return "", err
	}
	if !r.end(errs.ErrReleased) {
		return "", r.err()
	}
	r.tracker.Released(context.Background(), nil)
	return hold.Handle{Kind: HandleKind, Name: []byte(p.Name()), HolderID: p.ID()}.String(), nil
}

// Resume takes up a permit that Permit.Detach let go of, or any whose id is known,
// whoever took it: it gets a new id, so that nobody else has it any more, and is
// renewed here from now on, or has the fixed lease of Lease(d). A handle works once.
// Errors: ErrInvalid if this is no handle of a permit of this semaphore, and no id;
// ErrNotHeld, with ErrLost, if the permit ran out, was released, or somebody has taken
// it up before; else as TryAcquire. When ctx ends meanwhile the handle stays good.
func (e *Expirable) Resume(ctx context.Context, handle string, opts ...Option) (p *Permit, err error) {
	set, err := hold.ParseNonLockOptions(resuming, e.Name(), opts, true)
	from, badHandle := e.parseHandle(handle)
	if err := cmp.Or(err, badHandle); err != nil {
		return nil, err
	}
	a, to := e.newAcquisition(resuming, 1, set), newIDs(1)[0]
	pass := func(from, to id) numbered.Operation {
		return numbered.Operation{Verb: "resume", Args: []any{string(from), string(to), a.lease.Milliseconds()}, OnCancel: numbered.Deliver}
	}
	take := func() error {
		settle := e.markReleasing(ctx, from) // it may be this client's, by its id
		err := e.o.Acquire(ctx, wait.Spec{Wait: set.Wait}, object.AcquireSpec{
			What:             resuming,
			NewAttempt:       func() (ask, undo numbered.Operation) { return pass(from, to), pass(to, from) },
			UndoIsIdempotent: true,
			OnBusy: func(int64) (wait.Outcome, error) {
				return wait.Outcome{}, &errs.NotHeldError{Name: e.Name(), Reason: errs.Lost}
			},
			OnGranted: func(asked time.Time) error {
				a.got, a.asked = []id{to}, asked
				return nil
			},
		})
		settle(err == nil, err)
		return err
	}
	undo := func() error { // back to the handle: whoever has it may try elsewhere
		_, err := e.o.Mutate(ctx, resuming, pass(to, from))
		return err
	}
	return first(a.run(ctx, take, undo))
}

// parseHandle reads a handle, or an id.
func (e *Expirable) parseHandle(text string) (id, error) {
	if i, err := decodeID(text); err == nil {
		return i, nil
	}
	h, err := hold.ParseHandle(text)
	if err != nil {
		return "", errs.Invalid("not a permit handle or a permit ID; pass the string that Permit.Detach returned")
	}
	if h.Kind != HandleKind || string(h.Name) != e.Name() {
		return "", errs.Invalid("the handle is for a %s of %s, not for a permit of %s", h.Kind, errs.Quote(string(h.Name)), errs.Quote(e.Name()))
	}
	return e.parseID(h.HolderID)
}
