package rsemaphore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Acquire acquires a permit. It blocks until one is free or ctx is done, and keeps retrying while Redis
// is unavailable. When ctx is done, it returns immediately. With [Wait] it behaves like TryAcquire.
//
// The permit is renewed until it is released, unless [Lease] gives it a fixed lease. holdfast.AtMost limits
// how long it can be held.
//
// After an error the caller holds no permit. A permit that Redis may have granted is released in the background.
//
// ctx is still used after Acquire returns, by the permit. It must not be a pooled context such as a *gin.Context.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: the name or an option is invalid, or the key holds another kind of value
//   - ErrNotReplicated, ErrDenied, ErrClosed
//
// Redisson: acquire(long, TimeUnit). In Redisson, a permit without a lease never expires.
func (e *Expirable) Acquire(ctx context.Context, opts ...Option) (*Permit, error) {
	return firstPermit(watchForLeaks(e.acquire(ctx, 1, opts, true)))
}

// AcquireN is like [Expirable.Acquire], but acquires n permits, all or none. n must be between 1 and 10,000,
// and at most the limit of [Expirable.WithLimit].
// It returns ErrLost if the lease of the first permit expires before the last one is acquired.
//
// Redisson: acquire(int), tryAcquire(int, …).
func (e *Expirable) AcquireN(ctx context.Context, n int, opts ...Option) ([]*Permit, error) {
	return watchForLeaks(e.acquire(ctx, n, opts, true))
}

// TryAcquire acquires a permit if one is free now, or becomes free within [Wait].
//
// It returns the errors of [Expirable.Acquire], and:
//   - ErrNotAcquired: no permit was free. The *NotAcquiredError has the time until the next permit expires. If the
//     number of permits was never set, or was deleted or has expired, its field Unset is true instead.
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//
// Redisson: tryAcquire.
func (e *Expirable) TryAcquire(ctx context.Context, opts ...Option) (*Permit, error) {
	return firstPermit(watchForLeaks(e.acquire(ctx, 1, opts, false)))
}

// Do acquires a permit, calls fn with [Permit.Context], and releases the permit, even if fn panics.
//
// If [Expirable.Acquire] fails, Do returns its error without calling fn. Otherwise it returns the error of fn, under the
// same rules as the Do method of a lock: it adds ErrLost if the permit was lost before fn returned, and only logs a
// release that fails. Client.Shutdown cancels fn, and leaves the permit to fn until it returns. If fn is nil, Do returns ErrInvalid.
func (e *Expirable) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	if fn == nil {
		return errs.Invalid("run with a permit of %s: the function is nil: pass the work to do", errs.Quote(e.Name()))
	}
	p, err := firstPermit(e.acquire(ctx, 1, opts, true))
	if err != nil {
		return err
	}
	f := lease.NewFunction(p.Context(), contextHolder{p}, e.Name(), lease.OriginOf(ctx), lease.NoGrace)
	defer e.svc.Drain.EndFunction(f)
	if err := e.svc.Drain.BeginFunction(ctx, f); err != nil {
		fn = func(context.Context) error { return err } // hold.Do still releases the permit
	}
	return hold.Do(p, fn, func() error { return p.Release(ctx) }, func(err error) { e.svc.LogFailedRelease(e.Name(), err) })
}

func firstPermit(ps []*Permit, err error) (*Permit, error) {
	if err != nil {
		return nil, err
	}
	return ps[0], nil
}

func (e *Expirable) acquire(ctx context.Context, n int, opts []Option, blocking bool) ([]*Permit, error) {
	if n < 1 || n > maxPerCall {
		return nil, e.obj.Invalid(opAcquire, "%d permits: the number must be between 1 and %d", n, maxPerCall)
	}
	if e.limit > 0 && int64(n) > e.limit {
		return nil, e.obj.Invalid(opAcquire, "%d permits exceed the limit of %d and can never be granted; acquire fewer", n, e.limit)
	}
	options, err := hold.ParseNonLockOptions(opAcquire, e.Name(), opts, true)
	if err != nil {
		return nil, err
	}
	if options.CallSite == 0 {
		options.CallSite = hold.CallSiteAt(2)
	}
	a := e.newAcquisition(opAcquire, n, options)
	acquire := func() error { return e.explain(a.acquireAll(ctx, e.request(int64(n), options, blocking)), options) }
	undo := func() error { return e.releaseExisting(ctx, a.ids) }
	return a.run(ctx, acquire, undo)
}

// acquisition is one call of Acquire or Resume.
type acquisition struct {
	sem       *Expirable
	svc       *core.Services
	op        string // operation name for error texts
	wanted    int
	lease     time.Duration
	autoRenew bool
	options   hold.Options

	ids    []id      // the permits granted so far
	sentAt time.Time // when the request for the first of them was sent
	// askedUntil is the latest of their expiries in Redis, in ms.
	askedUntil int64
}

func (e *Expirable) newAcquisition(opName string, wanted int, options hold.Options) acquisition {
	e.svc.Notify.Setup.CheckOptions(&options)
	return acquisition{
		sem:       e,
		svc:       e.svc,
		op:        opName,
		wanted:    wanted,
		lease:     cmp.Or(options.Lease, e.svc.Lease),
		autoRenew: !options.LeaseSet,
		options:   options,
	}
}

// run calls acquire to get the permits from Redis, registers them, and notifies the observer.
// If the client has begun to shut down by then, it calls undo.
func (a *acquisition) run(ctx context.Context, acquire, undo func() error) (permits []*Permit, err error) {
	if err := a.sem.obj.ValidateOpen(ctx, a.op); err != nil {
		return nil, err
	}
	var trackers []*notify.Tracker
	isComplete := false
	isReported := false
	defer func() {
		if !isComplete || !isReported { // no permits, or a hook has called runtime.Goexit and nobody gets them
			for _, p := range permits {
				a.svc.Notify.WarnUnreleased(a.sem.Name(), p.Release(context.WithoutCancel(ctx)))
			}
		}
	}()
	finish := a.svc.Notify.BeginAcquire(a.sem.subject(ctx, a.wanted, ""))
	defer func() {
		finish("", err, trackers...)
		isReported = true
	}()
	a.svc.Drain.BeginRequest() // Shutdown waits until the permits are registered or undone
	defer a.svc.Drain.EndRequest()
	if err := acquire(); err != nil {
		return nil, err
	}
	register := func(unless <-chan struct{}) bool {
		permits = a.sem.registry.add(ctx, a, unless)
		return permits != nil
	}
	if !a.svc.Drain.Admit(ctx, drain.Call{}, register) {
		return nil, errs.Join(fmt.Errorf("%w: %s %s", errs.ErrClosed, a.op, errs.Quote(a.sem.Name())), undo())
	}
	for _, p := range permits {
		a.svc.Drain.InterruptIfLate(ctx, p.grant)
		if tracker := p.grant.tracker; tracker != nil { // there is an observer
			trackers = append(trackers, tracker)
			p.parent = tracker.Enter(ctx)
		}
	}
	isComplete = true
	return permits, nil
}

// acquireAll acquires all wanted permits, in several commands if needed. Each command requires that the
// permits of the later ones are free too. If another caller takes them in between, or Redis does not
// reply, acquireAll releases what it has and resumes waiting.
func (a *acquisition) acquireAll(ctx context.Context, request wait.Request) error {
	deadline := time.Now().Add(max(request.Wait, 0))
	for {
		err := a.acquireBatch(ctx, request)
		if err != nil {
			return err // nothing was acquired
		}
		for err == nil && len(a.ids) < a.wanted {
			err = a.acquireBatch(ctx, wait.Request{}) // one attempt, which bypasses the queue
		}
		if err == nil && leaseExpired(a.lease, a.sentAt) {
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
			busy.Wanted = int64(a.wanted)
			busy.Free += int64(len(a.ids))
		} else if !script.Temporary(err) || ctx.Err() != nil {
			return errs.Join(err, undoErr)
		}
		a.ids = nil
		request.Wait = time.Until(deadline)
		if !request.Blocking && request.Wait <= 0 {
			return err
		}
	}
}

// acquireBatch acquires as many of the remaining permits as fit into one command.
func (a *acquisition) acquireBatch(ctx context.Context, request wait.Request) error {
	wanted := a.wanted - len(a.ids)
	request.Wanted = int64(wanted)
	request.Lease = a.lease
	request.Cost = wanted
	if wanted > maxPerCommand {
		request.Cost = wait.MaxCost // it must be alone in its operation; see permits_acquire.lua
	}
	request.What = opAcquire
	request.Acquirer = permitAcquirer{a.sem}
	grant, err := a.sem.obj.Acquire(ctx, object.Caller{Kind: HandleKind, Site: a.options.CallSite}, request)
	if len(a.ids) == 0 {
		a.sentAt = grant.SentAt
	}
	a.ids = append(a.ids, grant.IDs...)
	a.askedUntil = grant.ServerTime + a.lease.Milliseconds()
	return err
}

// permitAcquirer implements wait.Acquirer with permits_acquire.lua.
type permitAcquirer struct{ sem *Expirable }

// Acquire uses new IDs, so that undoing one attempt cannot affect another.
func (p permitAcquirer) Acquire(a *wait.Attempt) numbered.Operation {
	a.IDs = newIDs(a.Count * int(min(a.Wanted, maxPerCommand)))
	args := withIDs(a.IDs, p.sem.limit, a.Wanted, a.Lease.Milliseconds(), p.sem.channel)
	return p.sem.applyDefault(numbered.Operation{Verb: "acquire", Args: args})
}

func (p permitAcquirer) Decode(a *wait.Attempt, reply numbered.Reply) wait.Result {
	if reply.Detail != "" {
		p.sem.warnOfStored(reply.Detail, a.Site())
	}
	granted := reply.Granted(a.Count)
	if granted > 0 && leaseExpired(a.Lease, reply.SentAt) {
		err := fmt.Errorf("%w: acquire of %s: the reply arrived after the lease expired", errs.ErrUnavailable, errs.Quote(p.sem.Name()))
		return wait.Result{Err: err, Unusable: granted}
	}
	result := parsePermitsBusy(reply.N)
	result.Granted = granted
	return result
}

// parsePermitsBusy decodes a reply of permits_acquire.lua that is not a grant.
func parsePermitsBusy(code int64) wait.Result {
	const busyBase, freeLimit = 16, 1 << 14
	out := wait.Outcome{TTL: -1, Unset: code == codeUnset}
	if code -= busyBase; code >= 0 {
		out.Free = code % freeLimit
		out.TTL = max(-1, time.Duration(code/freeLimit-1)*time.Millisecond)
	}
	return wait.Result{Busy: out}
}

func (p permitAcquirer) Undo(a *wait.Attempt, from, to int) numbered.Operation {
	each := len(a.IDs) / a.Count
	op := p.sem.releaseOp(false, a.IDs[from*each:to*each])
	op.OnLateResult = func(reply numbered.Reply) { p.sem.handleReleaseReply(reply.N) }
	return op
}

// minRetryableLease is the shortest lease for which a grant that arrives expired is retried.
// With a lease shorter than a slow round trip, no retry would arrive in time.
const minRetryableLease = 100 * time.Millisecond

// leaseExpired reports whether permits with the lease d that were requested at sentAt have expired and are worth a retry.
func leaseExpired(d time.Duration, sentAt time.Time) bool {
	return d >= minRetryableLease && time.Since(sentAt) >= d-lease.Margin(d)
}
