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
	op        string // names it in errors
	wanted    int
	lease     time.Duration
	autoRenew bool

	ids    []id
	sentAt time.Time // before the first of them was asked for
}

func (e *Expirable) newAcquisition(opName string, wanted int, options hold.Options) *acquisition {
	return &acquisition{Expirable: e, op: opName, wanted: wanted, lease: cmp.Or(options.Lease, e.obj.Svc.Lease), autoRenew: !options.LeaseSet}
}

// run has take get the permits from Redis, records them, and tells the observer. If the client is
// being shut down by then, it calls undo.
func (a *acquisition) run(ctx context.Context, acquire, undo func() error) (permits []*Permit, err error) {
	if err := a.obj.ValidateOpen(ctx, a.op); err != nil {
		return nil, err
	}
	var trackers []*core.Tracker
	finish := a.obj.Svc.BeginAcquire(a.subject(ctx, a.wanted, ""))
	defer func() { finish(err, trackers...) }()
	a.obj.Svc.BeginRequest() // Shutdown waits until what was taken is recorded, or undone
	defer a.obj.Svc.EndRequest()
	if err := acquire(); err != nil {
		return nil, err
	}
	if permits = a.registry.add(ctx, a); permits == nil {
		return nil, joinErrors(fmt.Errorf("%w: %s %s", errs.ErrClosed, a.op, errs.Quote(a.Name())), undo())
	}
	for _, p := range permits {
		trackers = append(trackers, p.grant.tracker)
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
		for err == nil && len(a.ids) < a.wanted {
			err = a.acquireBatch(ctx, wait.Spec{Wanted: spec.Wanted})
		}
		if err == nil && a.leaseExpired(a.sentAt) {
			err = fmt.Errorf("%w: acquire of %s: the lease of %v expired before the last of %d permits was acquired; use a longer Lease", errs.ErrLost, errs.Quote(a.Name()), a.lease, a.wanted)
		}
		if err == nil {
			return nil
		}
		undoErr := a.releaseExisting(ctx, a.ids)
		if errors.Is(undoErr, errs.ErrUncertain) { // it goes on in the background
			undoErr = nil
		}
		if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
			busy.Free += int64(len(a.ids))
		} else if !script.Temporary(err) || ctx.Err() != nil {
			return joinErrors(err, undoErr)
		}
		a.ids, spec.Wait = nil, time.Until(deadline)
		if !spec.Blocking && spec.Wait <= 0 {
			return err
		}
	}
}

// acquireBatch takes the next permits, as many as fit into one command. Each try asks
// for ids of its own, so that undoing one touches nothing of another.
func (a *acquisition) acquireBatch(ctx context.Context, spec wait.Spec) error {
	wanted := a.wanted - len(a.ids)
	var ids []id
	return a.obj.Acquire(ctx, spec, object.AcquireSpec{
		What: opAcquire,
		NewAttempt: func() (attempt, undo numbered.Operation) {
			ids = newIDs(min(wanted, maxPerCommand))
			attempt = numbered.Operation{Verb: "acquire", Args: withIDs(ids, wanted, a.lease.Milliseconds(), a.channel)}
			return a.applyDefault(attempt), a.releaseOp(false, ids)
		},
		UndoIsIdempotent: true,
		OnBusy:           parsePermitsBusy,
		OnGranted: func(sentAt time.Time) error {
			if a.leaseExpired(sentAt) {
				return fmt.Errorf("%w: acquire of %s: the reply arrived after the lease expired", errs.ErrUnavailable, errs.Quote(a.Name()))
			}
			if len(a.ids) == 0 {
				a.sentAt = sentAt
			}
			a.ids = append(a.ids, ids...)
			return nil
		},
		OnUndone: func(code int64) { a.handleReleaseReply(code) },
	})
}

// minRetryableLease is the shortest lease that is worth asking for again when a grant
// comes after its end: a shorter one than a slow round trip never comes in time.
const minRetryableLease = 100 * time.Millisecond

// leaseExpired reports whether permits that were asked for then have expired by now.
func (a *acquisition) leaseExpired(sentAt time.Time) bool {
	return a.lease >= minRetryableLease && time.Since(sentAt) >= a.lease-lease.Margin(a.lease)
}

// parsePermitsBusy reads a refusal of permits_acquire.lua.
func parsePermitsBusy(code int64) (wait.Outcome, error) {
	const busyBase, freeLimit = 16, 1 << 14
	out := wait.Outcome{TTL: -1, Unset: code == codeUnset}
	if code -= busyBase; code >= 0 {
		out.Free = code % freeLimit
		out.TTL = max(-1, time.Duration(code/freeLimit-1)*time.Millisecond)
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
	g := p.grant
	if g.checkEnded() != nil {
		return "", g.err()
	}
	if err := g.sem.extend(context.Background(), g.id, max(g.sem.obj.Svc.Lease, g.lease.Duration())); err != nil {
		return "", err
	}
	if !g.end(errs.ErrReleased) {
		return "", g.err()
	}
	g.tracker.Released(context.Background(), nil)
	return hold.Handle{Kind: HandleKind, Name: []byte(p.Name()), HolderID: p.ID()}.String(), nil
}

// Resume takes up a permit that Permit.Detach let go of, or any whose id is known,
// whoever took it: it gets a new id, so that nobody else has it any more, and is
// renewed here from now on, or has the fixed lease of Lease(d). A handle works once.
// Errors: ErrInvalid if this is no handle of a permit of this semaphore, and no id;
// ErrNotHeld, with ErrLost, if the permit ran out, was released, or somebody has taken
// it up before; else as TryAcquire. When ctx ends meanwhile the handle stays good.
func (e *Expirable) Resume(ctx context.Context, handle string, opts ...Option) (p *Permit, err error) {
	options, err := hold.ParseNonLockOptions(opResume, e.Name(), opts, true)
	from, badHandle := e.parseHandle(handle)
	if err := cmp.Or(err, badHandle); err != nil {
		return nil, err
	}
	a, to := e.newAcquisition(opResume, 1, options), newIDs(1)[0]
	transferOp := func(from, to id) numbered.Operation {
		return numbered.Operation{Verb: "resume", Args: []any{string(from), string(to), a.lease.Milliseconds()}, OnCancel: numbered.Deliver}
	}
	acquire := func() error {
		finish := e.markReleasing(ctx, from) // it may be this client's, by its id
		err := e.obj.Acquire(ctx, wait.Spec{Wait: options.Wait}, object.AcquireSpec{
			What:             opResume,
			NewAttempt:       func() (attempt, undo numbered.Operation) { return transferOp(from, to), transferOp(to, from) },
			UndoIsIdempotent: true,
			OnBusy: func(int64) (wait.Outcome, error) {
				return wait.Outcome{}, &errs.NotHeldError{Name: e.Name(), Reason: errs.Lost}
			},
			OnGranted: func(sentAt time.Time) error {
				a.ids, a.sentAt = []id{to}, sentAt
				return nil
			},
		})
		finish(err == nil, err)
		return err
	}
	undo := func() error { // back to the handle: whoever has it may try elsewhere
		_, err := e.obj.Mutate(ctx, opResume, transferOp(to, from))
		return err
	}
	return firstPermit(a.run(ctx, acquire, undo))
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
