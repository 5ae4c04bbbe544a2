package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// compositeCall is one call of Lock or TryLock.
type compositeCall struct {
	opts          hold.Options
	ctx           context.Context
	memberOpts    []Option // passed to each member
	waits         bool
	deadline      time.Time     // when the wait ends; zero if only ctx limits it
	memberTimeout time.Duration // like composite.memberTimeout, but for the lease of this call
}

// maxExpiredRounds is how often the lease may expire during an acquisition before the call fails.
const maxExpiredRounds = 3

// call validates a call of Lock or TryLock, runs it with acquire, and reports it to the hooks as a call of the given
// kind. blocking is whether it waits without the option Wait.
func (l *composite) call(ctx context.Context, kind string, opts []Option, blocking bool, acquire func(compositeCall) (*Hold, error)) (h *Hold, err error) {
	o, err := hold.ParseOptions(opts)
	if err = cmp.Or(l.check(ctx, "lock"), err); err != nil {
		return nil, err
	}
	o.CallSite = cmp.Or(o.CallSite, hold.CallSiteAt(2)) // skip Lock
	o.FirstHoldID = cmp.Or(o.FirstHoldID, hold.NextID())
	waits := o.Waits(blocking)
	if o.CallEnd.IsZero() {
		now := time.Now()
		o.CallEnd = wait.WorkOf(ctx, now, o.Wait).Until
		if !waits {
			o.CallBegan = now
		}
	}
	// Only a small call that doesn't wait tries one lock at a time. A quorum gives its members too little time for that.
	o.KeepsBatches = o.KeepsBatches || waits || l.size > maxUnbatchedTry || o.Role == hold.QuorumMember
	c := compositeCall{opts: o, ctx: ctx, waits: waits}
	if o.Wait > 0 {
		c.deadline = time.Now().Add(o.Wait)
	}
	// One client reports the call, so that it counts once. If all members are custom Lockers, no client is known, and the
	// attempts stay unmarked so that they count in its place.
	clients := l.clients()
	if len(clients) > 0 && !o.Inner {
		clients[0].Setup.CheckOptions(&o)
	}
	if i := slices.IndexFunc(clients, (*core.Services).WatchesWaits); i >= 0 && !o.Inner {
		end := clients[i].BeginWait(hold.Subject{Name: l.name, Kind: kind, Permits: 1, Reentry: l.encloses(owner.ScopeOf(ctx)), Context: ctx})
		defer func() { end(errs.HolderIn(err), err) }()
	}
	o.Inner = o.Inner || len(clients) > 0
	c.memberOpts = o.ForMember()
	h, err = acquire(c)
	if errors.Is(err, errs.ErrReleased) && ctx.Err() == nil && slices.ContainsFunc(clients, isClosing) { // Shutdown has released a member
		err = fmt.Errorf("%w: lock %s", errs.ErrClosed, errs.Quote(l.name))
	}
	return h, c.opts.Explain(err)
}

func isClosing(client *core.Services) bool { return task.IsClosed(client.Drain.Closed) }

func (c *compositeCall) deadlinePassed() bool {
	return !c.deadline.IsZero() && !time.Now().Before(c.deadline)
}

// backOff sleeps for a random time of up to d. It returns early at the deadline, or when the context is done.
func (c *compositeCall) backOff(d time.Duration) {
	d = rand.N(d)
	if !c.deadline.IsZero() {
		d = min(d, time.Until(c.deadline))
	}
	task.Sleep(d, c.ctx.Done())
}

// acquireMember acquires m. It makes one attempt or, if wait is set, waits for as long as the call may.
func (c *compositeCall) acquireMember(ctx context.Context, m member, wait bool) (h *Hold, err error) {
	switch {
	case !wait:
		h, err = m.lock.TryLock(ctx, c.memberOpts...)
	case c.deadline.IsZero():
		h, err = m.lock.Lock(ctx, c.memberOpts...)
	default:
		h, err = m.lock.TryLock(ctx, append(c.memberOpts, Wait(time.Until(c.deadline)))...)
	}
	if err == nil && h == nil {
		err = errs.Invalid("lock %s returned neither a hold nor an error; its Lock and TryLock must return one of them",
			errs.Quote(m.lock.Name()))
	}
	return h, err
}

// memberWait is how tryMember treats a busy member. With the zero value it fails.
type memberWait struct {
	wait time.Duration // for the member
	// tryFirst makes one attempt before the wait. A waiter respects the member's queue, which an attempt doesn't.
	tryFirst bool
	useBy    time.Time // see hold.UseBy; may be zero
	// onBusy, unless it is nil, is called if the single or first attempt finds the member busy.
	onBusy func(*errs.NotAcquiredError)
}

// untilCanceled is a memberWait.wait without a limit.
const untilCanceled time.Duration = -1

// tryMember acquires m, and waits for it as p says, whether or not the call has time left.
func (c *compositeCall) tryMember(ctx context.Context, m member, p memberWait) (*Hold, error) {
	if p.wait == 0 || p.tryFirst {
		h, err := c.acquireMember(ctx, m, false)
		if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok && p.onBusy != nil && ctx.Err() == nil && !script.Temporary(err) {
			p.onBusy(busy)
		}
		if p.wait == 0 || !errors.Is(err, errs.ErrNotAcquired) {
			return h, err
		}
	}
	limited := c.usedBy(p.useBy)
	limited.deadline = time.Time{}
	if p.wait != untilCanceled {
		limited.deadline = time.Now().Add(p.wait)
	}
	return limited.acquireMember(ctx, m, true)
}

// usedBy returns a copy of the call that passes hold.UseBy to its members.
func (c *compositeCall) usedBy(t time.Time) *compositeCall {
	hurried := *c
	hurried.memberOpts = slices.Clip(append(c.memberOpts, hold.UseBy(t)))
	return &hurried
}

// undoGrace is how long a call whose context is done waits for its releases to be sent.
const undoGrace = 10 * time.Millisecond

// undo releases the members of a failed round. A release that times out continues in the background.
// undo returns only errors that a retry won't fix.
func (c *compositeCall) undo(holds ...*Hold) error {
	ctx, cancel := withMemberTimeout(c.ctx, c.memberTimeout)
	defer cancel()
	if ctx.Err() != nil {
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), undoGrace)
		defer cancel()
	}
	return joinExcept(releaseAll(ctx, holds), errs.ErrNotHeld, errs.ErrClosed, errs.ErrUncertain)
}
