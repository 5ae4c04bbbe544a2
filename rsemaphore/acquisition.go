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
	sem       *Expirable
	op        string // operation name for error texts
	wanted    int
	lease     time.Duration
	autoRenew bool

	ids    []id      // the permits granted so far
	sentAt time.Time // when the request for the first of them was sent
}

func (e *Expirable) newAcquisition(opName string, wanted int, options hold.Options) *acquisition {
	return &acquisition{
		sem:       e,
		op:        opName,
		wanted:    wanted,
		lease:     cmp.Or(options.Lease, e.obj.Svc.Lease),
		autoRenew: !options.LeaseSet,
	}
}

// run calls acquire to get the permits from Redis, registers them, and notifies the observer.
// If the client has begun to shut down by then, it calls undo.
func (a *acquisition) run(ctx context.Context, acquire, undo func() error) (permits []*Permit, err error) {
	if err := a.sem.obj.ValidateOpen(ctx, a.op); err != nil {
		return nil, err
	}
	var trackers []*core.Tracker
	finish := a.sem.obj.Svc.BeginAcquire(a.sem.subject(ctx, a.wanted, ""))
	defer func() { finish(err, trackers...) }()
	a.sem.obj.Svc.BeginRequest() // Shutdown waits until the permits are registered or undone
	defer a.sem.obj.Svc.EndRequest()
	if err := acquire(); err != nil {
		return nil, err
	}
	permits = a.sem.registry.add(ctx, a)
	if permits == nil {
		return nil, joinErrors(fmt.Errorf("%w: %s %s", errs.ErrClosed, a.op, errs.Quote(a.sem.Name())), undo())
	}
	for _, p := range permits {
		trackers = append(trackers, p.grant.tracker)
	}
	return permits, nil
}

// acquireAll acquires all wanted permits, in several commands if needed. Each command requires that the
// permits of the later ones are free too. If another caller takes them in between, or Redis does not
// reply, acquireAll releases what it has and resumes waiting.
func (a *acquisition) acquireAll(ctx context.Context, spec wait.Spec) error {
	deadline := time.Now().Add(max(spec.Wait, 0))
	for {
		err := a.acquireBatch(ctx, spec)
		if err != nil {
			return err // nothing was acquired
		}
		for err == nil && len(a.ids) < a.wanted {
			err = a.acquireBatch(ctx, wait.Spec{Wanted: spec.Wanted})
		}
		if err == nil && a.leaseExpired(a.sentAt) {
			err = fmt.Errorf(
				"%w: acquire of %s: the lease of %v expired before the last of %d permits was acquired; use a longer Lease",
				errs.ErrLost, errs.Quote(a.sem.Name()), a.lease, a.wanted)
		}
		if err == nil {
			return nil
		}
		undoErr := a.sem.releaseExisting(ctx, a.ids)
		if errors.Is(undoErr, errs.ErrUncertain) { // the release continues in the background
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

// acquireBatch acquires as many of the remaining permits as fit into one command.
// Each attempt uses new IDs, so that undoing one attempt cannot affect another.
func (a *acquisition) acquireBatch(ctx context.Context, spec wait.Spec) error {
	wanted := a.wanted - len(a.ids)
	var ids []id
	return a.sem.obj.Acquire(ctx, spec, object.AcquireSpec{
		What: opAcquire,
		NewAttempt: func() (attempt, undo numbered.Operation) {
			ids = newIDs(min(wanted, maxPerCommand))
			attempt = numbered.Operation{Verb: "acquire", Args: withIDs(ids, wanted, a.lease.Milliseconds(), a.sem.channel)}
			return a.sem.applyDefault(attempt), a.sem.releaseOp(false, ids)
		},
		UndoIsIdempotent: true,
		OnBusy:           parsePermitsBusy,
		OnGranted: func(sentAt time.Time) error {
			if a.leaseExpired(sentAt) {
				return fmt.Errorf("%w: acquire of %s: the reply arrived after the lease expired",
					errs.ErrUnavailable, errs.Quote(a.sem.Name()))
			}
			if len(a.ids) == 0 {
				a.sentAt = sentAt
			}
			a.ids = append(a.ids, ids...)
			return nil
		},
		OnUndone: func(code int64) { a.sem.handleReleaseReply(code) },
	})
}

// minRetryableLease is the shortest lease for which a grant that arrives expired is retried.
// With a lease shorter than a slow round trip, no retry would arrive in time.
const minRetryableLease = 100 * time.Millisecond

// leaseExpired reports whether permits that were requested at sentAt have expired and are worth a retry.
func (a *acquisition) leaseExpired(sentAt time.Time) bool {
	return a.lease >= minRetryableLease && time.Since(sentAt) >= a.lease-lease.Margin(a.lease)
}

// parsePermitsBusy decodes a reply of permits_acquire.lua that is not a grant.
func parsePermitsBusy(code int64) (wait.Outcome, error) {
	const busyBase, freeLimit = 16, 1 << 14
	out := wait.Outcome{TTL: -1, Unset: code == codeUnset}
	code -= busyBase
	if code >= 0 {
		out.Free = code % freeLimit
		out.TTL = max(-1, time.Duration(code/freeLimit-1)*time.Millisecond)
	}
	return out, nil
}

// HandleKind is the kind that identifies a permit in a handle.
const HandleKind = "permit"

// Detach gives up the permit locally and returns a handle for it. [Expirable.Resume] accepts the handle
// once, in this process or another. The permit stays acquired in Redis for a full lease from now, and
// its ID stays valid until it is resumed.
//
// If the permit has already ended, Detach returns ErrNotHeld, which also matches ErrLost if it was lost.
// After ErrUncertain, ErrUnavailable, ErrDenied or ErrClosed, the permit is held as before.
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

// Resume takes over a permit, given a handle from [Permit.Detach] or the ID of a permit acquired by any
// client. The permit gets a new ID, so its previous holder loses it and a handle works only once. This
// client then renews it, unless [Lease] gives it a fixed lease. If ctx is canceled during the call, the
// handle stays valid.
//
// It returns the errors of [Expirable.TryAcquire], and:
//   - ErrInvalid: handle is neither a handle for a permit of this semaphore nor a permit ID
//   - ErrNotHeld and ErrLost: the permit has expired, was released, or was already resumed
func (e *Expirable) Resume(ctx context.Context, handle string, opts ...Option) (p *Permit, err error) {
	options, err := hold.ParseNonLockOptions(opResume, e.Name(), opts, true)
	if err != nil {
		return nil, err
	}
	from, err := e.parseHandle(handle)
	if err != nil {
		return nil, err
	}
	a := e.newAcquisition(opResume, 1, options)
	to := newIDs(1)[0]
	transferOp := func(from, to id) numbered.Operation {
		args := []any{string(from), string(to), a.lease.Milliseconds()}
		return numbered.Operation{Verb: "resume", Args: args, OnCancel: numbered.Deliver}
	}
	acquire := func() error {
		finish := e.markReleasing(ctx, from) // the ID may be that of a permit this client holds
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
	undo := func() error { // restore the handle, so that it can be resumed elsewhere
		_, err := e.obj.Mutate(ctx, opResume, transferOp(to, from))
		return err
	}
	return firstPermit(a.run(ctx, acquire, undo))
}

// parseHandle returns the permit ID in text, which is a handle or an ID.
func (e *Expirable) parseHandle(text string) (id, error) {
	if i, err := decodeID(text); err == nil {
		return i, nil
	}
	h, err := hold.ParseHandle(text)
	if err != nil {
		return "", errs.Invalid("not a permit handle or a permit ID; pass the string that Permit.Detach returned")
	}
	if h.Kind != HandleKind || string(h.Name) != e.Name() {
		return "", errs.Invalid("the handle is for a %s of %s, not for a permit of %s",
			h.Kind, errs.Quote(string(h.Name)), errs.Quote(e.Name()))
	}
	return e.parseID(h.HolderID)
}
