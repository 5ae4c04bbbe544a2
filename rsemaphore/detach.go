package rsemaphore

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// HandleKind is the kind that identifies a permit in a handle.
const HandleKind = "permit"

// Detach gives up the permit locally and returns a handle for it. [Expirable.Resume] accepts the handle
// once, in this process or another. The permit stays acquired in Redis for a full lease from now, and
// its ID stays valid until it is resumed.
//
// If the permit has already ended, Detach returns ErrNotHeld, which also matches ErrLost if it was lost.
// It returns ErrInvalid if the permit has the option holdfast.AtMost.
// After ErrUncertain, ErrNotReplicated, ErrUnavailable or ErrDenied, the permit is held as before, unless the error also
// matches ErrClosed. After ErrClosed, don't rely on the permit: a closed client doesn't renew it, so it expires with its
// lease.
func (p *Permit) Detach() (handle string, err error) {
	g := p.grant
	if g.checkEnded() != nil {
		return "", g.err()
	}
	if g.limit.IsSet() {
		return "", g.limit.ErrDetach(p.Name())
	}
	g.svc.Drain.BeginRequest() // Shutdown waits until the permit has ended here too
	defer g.svc.Drain.EndRequest()
	if err := g.sem.extend(context.Background(), g.id, max(g.svc.Lease, g.lease.Duration())); err != nil {
		return "", err
	}
	if !g.end(errs.ErrReleased) {
		return "", g.err()
	}
	g.tracker.Released(context.Background(), nil)
	return hold.Handle{Kind: HandleKind, Name: []byte(p.Name()), HolderID: p.ID()}.String(), nil
}

// Resume takes over a permit, given a handle from [Permit.Detach] or the ID of a permit acquired by any client. The
// permit gets a new ID, so its previous holder loses it and a handle works only once. This client then renews the
// permit, unless [Lease] gives it a fixed lease.
//
// If ctx is canceled during the call, or if the call returns ErrNotReplicated, the client undoes the takeover: the
// handle stays valid, and the permit gets its earlier expiry back. The undo must reach Redis before the new lease
// expires. If the reply to the takeover is lost and Redis rejects the retry, the client doesn't know the earlier
// expiry, so the permit keeps the new lease.
//
// Resume returns the errors of [Expirable.TryAcquire], and:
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
	options.CallSite = hold.CallSiteAt(1)
	a := e.newAcquisition(opResume, 1, options)
	r := resumer{name: e.Name(), channel: e.channel, from: from, to: newIDs(1)[0], lease: a.lease}
	var storedExpiry string
	acquire := func() error {
		finish := e.markReleasing(ctx, from) // the ID may be that of a permit this client holds
		request := wait.Request{What: opResume, Wanted: 1, Wait: options.Wait, Acquirer: r}
		grant, err := e.obj.Acquire(ctx, object.Caller{}, request)
		a.ids = []id{r.to}
		a.sentAt = grant.SentAt
		storedExpiry = grant.Detail
		a.askedUntil = grant.ServerTime + a.lease.Milliseconds()
		if stored, err := strconv.ParseInt(storedExpiry, 10, 64); err == nil && stored < neverExpires { // it keeps a later expiry
			a.askedUntil = max(a.askedUntil, stored)
		}
		finish(err == nil, err)
		return err
	}
	undo := func() error { // restore the handle, so that it can be resumed elsewhere
		_, err := e.obj.Mutate(ctx, opResume, r.restore(storedExpiry))
		return err
	}
	return firstPermit(watchForLeaks(a.run(ctx, acquire, undo)))
}

// resumer implements wait.Acquirer with permits_resume.lua.
type resumer struct {
	name, channel string
	from, to      id
	lease         time.Duration
}

// restore returns the operation that undoes a resume. expiry is the detail of its reply, or empty if there was no reply.
func (r resumer) restore(expiry string) numbered.Operation {
	return numbered.Operation{Verb: "restore", Args: script.ArgsOf(string(r.to), string(r.from), expiry, r.channel), OnCancel: numbered.Deliver}
}

func (r resumer) Acquire(a *wait.Attempt) numbered.Operation {
	a.IDs = []id{r.to}
	return numbered.Operation{Verb: "resume", Args: script.ArgsOf(string(r.from), string(r.to), r.lease.Milliseconds())}
}

func (r resumer) Decode(_ *wait.Attempt, reply numbered.Reply) wait.Result {
	if reply.N != numbered.Granted {
		return wait.Result{Err: &errs.NotHeldError{Name: r.name, Reason: errs.Lost}}
	}
	return wait.Result{Granted: 1}
}

func (r resumer) Undo(a *wait.Attempt, _, _ int) numbered.Operation { return r.restore(a.Detail) }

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
