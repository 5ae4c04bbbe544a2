package lock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Lock is a lock of one kind on one name. It has no state of its own: that is in the client's table.
// rlock.Locker documents its methods.
type Lock struct {
	obj          object.Object
	svc          *core.Services
	table        *table
	kind         *Kind
	nonReentrant bool
}

// New returns a lock. It sends nothing.
func New(svc *core.Services, kind *Kind, name string, nonReentrant bool) *Lock {
	return new(Make(svc, kind, name, nonReentrant))
}

// Make is New for a lock that is part of another value.
func Make(svc *core.Services, kind *Kind, name string, nonReentrant bool) Lock {
	return Lock{obj: object.Make(svc, name), svc: svc, table: tableFor(svc), kind: kind, nonReentrant: nonReentrant}
}

// Name returns the name that the lock was created with.
func (l *Lock) Name() string { return l.obj.Name() }

// Object returns the lock's key, for packages that send commands of their own.
func (l *Lock) Object() *object.Object { return &l.obj }

// ref returns the lock's entry. The caller must call unref.
func (l *Lock) ref() *entry { return l.table.ref(l.entryKey(), l.Name()) }

// lockEntry is ref, and locks the entry. The caller must call unlockAndUnref.
func (l *Lock) lockEntry() *entry {
	e := l.ref()
	e.lock()
	return e
}

func (l *Lock) entryKey() entryKey { return entryKey{l.obj.RedisKey(), l.kind.Layout} }

// Lock blocks until it has acquired the lock, unless opts limit the wait. site is the user's line, unless
// opts name one.
func (l *Lock) Lock(ctx context.Context, site hold.CallSite, opts ...hold.Option) (hold.Impl, error) {
	var c Call
	if err := c.prepare(ctx, l, site, opts, true); err != nil {
		return nil, err
	}
	return c.run(ctx)
}

// TryLock makes one attempt, unless opts allow a wait.
func (l *Lock) TryLock(ctx context.Context, site hold.CallSite, opts ...hold.Option) (hold.Impl, error) {
	var c Call
	if err := c.prepare(ctx, l, site, opts, false); err != nil {
		return nil, err
	}
	return c.run(ctx)
}

// Resume makes one attempt to take over a detached hold. opts name the user's line.
func (l *Lock) Resume(ctx context.Context, handle hold.Handle, opts ...hold.Option) (hold.Impl, error) {
	var c Call
	if err := c.prepare(ctx, l, 0, opts, false); err != nil {
		return nil, err
	}
	c.req.blocks = false
	c.req.resume = resumeState{handle.HolderID, handle.Token, serverMillis(handle.ReservedUntil)}
	return c.run(ctx)
}

// submit returns one of three things: a grant that needed no command, a waiter to block on, or an error.
func (e *entry) submit(req *request, sendAndUnlock func(*entry)) (*grant, *waiter, error) {
	e.lock()
	now := time.Now()
	e.expireLocked(now)
	parent, grantable, err := e.canGrantLocked(&req.scope, req.kind.Mode)
	if !grantable {
		e.requestCheckLocked(now)
	}
	if e.isClosing() { // since the caller's check; Close may have ended the grants
		err = e.wrapError("lock", errs.ErrClosed)
	}
	if err == nil && req.isTooLate(now, e.svc.CommandTimeout) { // a later member of a multi lock
		err = e.wrapError("lock", errTooLate)
	}
	if err == nil {
		err = e.checkAdmissionLocked(now, req, parent, grantable)
	}
	if err != nil {
		e.unlock()
		return nil, nil, err
	}
	if grantable {
		if g := e.grantInMemoryLocked(now, req, parent); g != nil {
			e.unlock()
			return g, nil, nil
		}
	}
	w := e.enqueueLocked(now, req)
	if grantable || req.kind.Queue != nil {
		sendAndUnlock(e)
	} else {
		e.unlock() // the release of the local hold wakes the sender
	}
	return nil, w, nil
}

// waitForGrant blocks until w has its result, its wait times out, ctx ends or the client closes.
func (e *entry) waitForGrant(ctx context.Context, w *waiter) (*grant, error) {
	isRefused := func() bool { return e.svc.Drain.Refuses(ctx, w.req.call) }
	if task.IsClosed(w.done) { // the caller sent the command inline
		if ctx.Err() != nil || w.grant != nil && isRefused() {
			return nil, e.cancelWaiter(ctx, w)
		}
		return w.grant, w.err
	}
	var timeout <-chan time.Time
	switch waited := time.Since(w.req.start); {
	case !w.req.blocks:
		timeout = time.After(time.Until(task.Sooner(w.req.start.Add(e.svc.CommandTimeout), w.req.lastGrantAt(e.svc.CommandTimeout))))
	case w.req.maxWait > 0:
		timeout = time.After(w.req.maxWait - waited)
	}
	for closing := e.svc.Drain.Stopped; ; {
		select {
		case <-w.done:
			if w.grant != nil && (task.IsClosed(ctx.Done()) || isRefused()) { // select chooses at random if both are ready
				return nil, e.cancelWaiter(ctx, w)
			}
			return w.grant, w.err
		case <-ctx.Done():
			return nil, e.cancelWaiter(ctx, w)
		case <-closing:
			if isRefused() {
				return nil, e.cancelWaiter(ctx, w)
			}
			closing = e.svc.Drain.Closed
		case <-timeout:
			extra, err := e.timeOutWaiter(w)
			if err != nil {
				return nil, err
			}
			timeout = time.After(extra)
		}
	}
}

// cancelWaiter withdraws w because ctx has ended or the client is closing, and returns the call's error.
func (e *entry) cancelWaiter(ctx context.Context, w *waiter) error {
	cancelErr := e.svc.Waits.CheckCall(ctx, e.name, w.req.call)
	e.lock()
	defer e.unlock()
	return e.cancelWaiterLocked(time.Now(), w, cancelErr)
}

// timeOutWaiter returns how much longer a caller waits whose time is up, or else its error. One critical section
// decides both: if a local holder released in between, the call would fail without a reason.
func (e *entry) timeOutWaiter(w *waiter) (extra time.Duration, err error) {
	e.lock()
	defer e.unlock()
	if w.state == waiterDone {
		return time.Hour, nil // w.done is closed, so the caller gets its result at once
	}
	now := time.Now()
	if extra := e.beginFinalTryLocked(now, w); extra > 0 {
		return extra, nil
	}
	if w.mode == waitTryOnce && now.Before(w.req.work.Until) && !e.blockedLocallyLocked(w) {
		if end := e.tryEndLocked(now, &w.req); end.After(now) {
			return end.Sub(now), nil
		}
	}
	return 0, e.cancelWaiterLocked(now, w, nil)
}

// tryEndLocked returns when a call that doesn't wait ends, if a burst or a pause has postponed its timeout.
func (e *entry) tryEndLocked(now time.Time, req *request) time.Time {
	inPause := task.Sooner(req.callWaitEnd, e.svc.Outlast(e.id.key, req.callBegan))
	return task.Sooner(task.Later(e.postponeLocked(now), inPause), req.lastGrantAt(e.svc.CommandTimeout))
}

// Unlock releases the hold that ctx identifies.
func (l *Lock) Unlock(ctx context.Context) error {
	scope, err := l.scopeOf(ctx, "unlock")
	if err != nil {
		return err
	}
	if err := l.obj.ValidateOpen(ctx, "unlock"); err != nil {
		return err
	}
	canceled := isCanceled(ctx) && !lease.IsInterrupted(ctx)
	e := l.ref()
	defer e.unref()
	e.lock()
	now := time.Now()
	e.expireLocked(now)
	g := e.unlockTargetLocked(scope, l.kind.Mode)
	if g == nil {
		defer e.unlock()
		return e.errNoHoldLocked(scope, l.kind.Mode)
	}
	return e.releaseAndUnlock(ctx, now, g.orLostReentry(scope), canceled)
}

// scopeOf returns the scope of ctx. It fails if ctx has no explicit owner and derives from no hold.
func (l *Lock) scopeOf(ctx context.Context, op string) (*owner.Scope, error) {
	if err := l.obj.Validate(ctx, op); err != nil {
		return nil, err
	}
	scope := owner.ScopeOf(ctx)
	if scope.Owner == nil && len(scope.Holds) == 0 {
		return nil, owner.ErrNone
	}
	return scope, scope.Owner.Check()
}
