package lock

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Call is one acquisition in its caller's goroutine. A multi lock begins several before it finishes the first, so that
// they share a round trip. Hooks run, and a Backoff panics, in that goroutine as for any other call.
type Call struct {
	lock  *Lock
	req   request
	entry *entry
	// isBatched reports that BeginTry has begun it, so that it may finish with another context.
	isBatched bool

	grant   *grant  // granted, but no caller has its hold yet
	waiter  *waiter // nil unless the call has yet to wait for it
	err     error
	blocker string
	// endAcquire reports the result. It is nil if there is no observer, and after its call.
	endAcquire func(blocker string, err error, trackers ...*notify.Tracker)
}

// BeginTry begins what TryLock does without the option Wait, and doesn't block. It returns false if the call has failed
// already. The caller must call Close in either case.
func (c *Call) BeginTry(ctx context.Context, l *Lock, opts ...hold.Option) bool {
	*c = Call{entry: l.ref(), isBatched: true}
	if c.err = c.prepare(ctx, l, 0, opts, false); c.err == nil {
		c.begin(ctx, (*entry).wakeSenderAndUnlock)
	}
	return c.err == nil
}

// prepare validates the call, and sets its request. blocking is whether it waits if opts don't say.
func (c *Call) prepare(ctx context.Context, l *Lock, site hold.CallSite, opts []hold.Option, blocking bool) error {
	c.lock = l
	if err := cmp.Or(l.obj.Validate(ctx, "lock"), l.svc.Runner.ChangedKey()); err != nil {
		return err
	}
	o, err := hold.ParseOptions(opts)
	if err != nil {
		return err
	}
	if !o.Inner { // otherwise the call around it has checked them
		l.svc.Notify.Setup.CheckOptions(&o)
	}
	scope := owner.ScopeOf(ctx)
	now := time.Now()
	work := wait.WorkOf(ctx, now, o.Wait)
	work.Until = task.Sooner(work.Until, o.CallEnd)
	work.Continues = o.Continues
	var waitEnd time.Time
	if o.CallBegan.IsZero() {
		waitEnd = o.CallEnd
	}
	c.req = request{
		kind:            l.kind,
		scope:           *scope,
		origin:          lease.OriginOf(ctx),
		call:            drain.Call{FirstHoldID: cmp.Or(o.FirstHoldID, hold.NextID()), NeedsGrace: o.NeedsGrace},
		lease:           cmp.Or(o.Lease, l.svc.Lease),
		minHold:         o.MinHold,
		maxHold:         o.MaxHold,
		maxWait:         o.Wait,
		autoRenew:       !o.LeaseSet,
		minHoldDeferred: o.MinHoldDeferred,
		nonReentrant:    l.nonReentrant,
		blocks:          o.Waits(blocking),
		start:           now,
		callBegan:       cmp.Or(o.CallBegan, now),
		callWaitEnd:     waitEnd,
		deadline:        sched.DeadlineOf(ctx, now, o.UseBy),
		work:            work,
		role:            o.Role,
		majority:        o.Majority,
		unreported:      o.Unreported,
		inner:           o.Inner,
		reenters:        l.svc.Notify.Observe != nil && l.Encloses(scope),
		callSite:        cmp.Or(o.CallSite, site),
		callerDone:      ctx.Done(),
	}
	return scope.Owner.Check()
}

// run makes the whole call, after prepare.
func (c *Call) run(ctx context.Context) (hold.Impl, error) {
	c.entry = c.lock.ref()
	defer c.Close(ctx)
	c.begin(ctx, (*entry).sendAndUnlock)
	return c.Finish(ctx)
}

func (c *Call) begin(ctx context.Context, sendAndUnlock func(*entry)) {
	svc := c.lock.svc
	if svc.Notify.Observe != nil {
		about := c.req.subject(c.lock.Name())
		about.Context = ctx
		c.endAcquire = svc.Notify.BeginAcquire(about)
	}
	if c.err = svc.Waits.CheckCall(ctx, c.entry.name, c.req.call); c.err == nil {
		c.grant, c.waiter, c.err = c.entry.submit(&c.req, sendAndUnlock)
	}
}

// Finish waits for the result. The hold is nested in ctx, which is the context that the call began with, or that of a hold
// of another lock that was acquired with it since.
func (c *Call) Finish(ctx context.Context) (hold.Impl, error) {
	if w := c.waiter; w != nil {
		c.waiter = nil
		c.grant, c.err = c.entry.waitForGrant(ctx, w)
		c.blocker = w.blocker
	}
	if p, ok := errors.AsType[backoffPanic](c.err); ok {
		panic(p.value)
	}
	if c.err != nil {
		if c.req.blocks {
			c.err = c.lock.obj.ExplainBusy("lock", c.err, c.entry.isHeld)
		}
		options := hold.Options{Wait: c.req.maxWait, Inner: c.req.inner}
		c.err = options.Explain(c.lock.explain(ctx, c.err))
		c.report(nil)
		return nil, c.err
	}
	g := c.grant
	if c.isBatched {
		c.entry.nest(g, owner.ScopeOf(ctx))
	}
	h := c.entry.newHold(g.tracker.Enter(ctx), g, &c.req)
	h.SetLimit(hold.NewLimit(c.req.maxHold))
	c.entry.svc.Drain.InterruptIfLate(ctx, g)
	c.report(g.tracker)
	c.grant = nil
	return h, nil
}

func (c *Call) report(tracker *notify.Tracker) {
	if end := c.endAcquire; end != nil {
		c.endAcquire = nil
		end(cmp.Or(c.blocker, errs.HolderIn(c.err)), c.err, tracker)
	}
}

// Close ends the call. It has work to do only if a Backoff has panicked or a hook has called runtime.Goexit, so that nobody
// gets the hold. The zero Call can be closed.
func (c *Call) Close(ctx context.Context) {
	e := c.entry
	if e == nil {
		return
	}
	defer e.unref()
	if c.waiter != nil {
		e.lock()
		c.err = e.cancelWaiterLocked(time.Now(), c.waiter, context.Canceled)
		e.unlock()
	}
	if g := c.grant; g != nil {
		defer func() { c.lock.svc.Notify.WarnUnreleased(c.lock.Name(), e.release(context.WithoutCancel(ctx), g)) }()
		c.report(g.tracker)
	}
	c.report(nil)
}

// nest makes a grant count as acquired in scope, now. Only a grant's context lets other goroutines read it without the mutex,
// and it has none yet.
func (e *entry) nest(g *grant, scope *owner.Scope) {
	e.lock()
	defer e.unlock()
	formerID := g.seq
	g.scope = *scope
	g.seq = hold.NewID()
	if g.isLive() {
		e.grants.ensureIndex().enclosed.moveToEnd(g)
		e.svc.Drain.HoldBegan(g.forDrain())
		e.svc.Drain.HoldEnded(formerID)
	}
}

// PausePatience keeps the multi locks of this client from waiting for l while they hold other members, for d.
func (l *Lock) PausePatience(d time.Duration) { l.table.impatient.set(l.entryKey(), time.Now().Add(d)) }

// IsPatiencePaused reports whether a pause of PausePatience lasts.
func (l *Lock) IsPatiencePaused() bool { return time.Now().Before(l.table.impatient.get(l.entryKey())) }
