package composite

import (
	"cmp"
	"context"
	"errors"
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

// Call is one call of Lock or TryLock.
type Call struct {
	Opts          hold.Options
	Ctx           context.Context
	MemberOpts    []hold.Option // passed to each member
	Waits         bool
	Deadline      time.Time     // when the wait ends; zero if only Ctx limits it
	MemberTimeout time.Duration // like Lock.MemberTimeout, but for the lease of this call
}

// MaxExpiredRounds is how often the lease may expire during an acquisition before the call fails.
const MaxExpiredRounds = 3

// maxUnbatchedTry is the most members, over all levels, that a call that doesn't wait tries one at a time. It then
// takes no member after a busy one, so that of two racing calls one succeeds, unless multi locks are nested. With more
// members, a short lease could expire during the call.
const maxUnbatchedTry = 16

// Call validates a call of Lock or TryLock, runs it with acquire, and reports it to the hooks as a call of the given
// kind. blocking is whether it waits without the option Wait.
func (l *Lock) Call(
	ctx context.Context, kind string, opts []hold.Option, blocking bool, acquire func(Call) (hold.Impl, error),
) (h hold.Impl, err error) {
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
	o.KeepsBatches = o.KeepsBatches || waits || l.Size > maxUnbatchedTry || o.Role == hold.QuorumMember
	c := Call{Opts: o, Ctx: ctx, Waits: waits}
	if o.Wait > 0 {
		c.Deadline = time.Now().Add(o.Wait)
	}
	// One client reports the call, so that it counts once. If all members are custom Lockers, no client is known, and the
	// attempts stay unmarked so that they count in its place.
	clients := l.Clients()
	if len(clients) > 0 && !o.Inner {
		clients[0].Notify.Setup.CheckOptions(&o)
	}
	if i := slices.IndexFunc(clients, func(c *core.Services) bool { return c.Notify.WatchesWaits() }); i >= 0 && !o.Inner {
		end := clients[i].Notify.BeginWait(hold.Subject{Name: l.Name, Kind: kind, Permits: 1, Reentry: l.encloses(owner.ScopeOf(ctx)), Context: ctx})
		defer func() { end(errs.HolderIn(err), err) }()
	}
	o.Inner = o.Inner || len(clients) > 0
	c.MemberOpts = o.ForMember()
	h, err = acquire(c)
	return h, c.Opts.Explain(err)
}

// DeadlinePassed reports whether the time of the option Wait has elapsed.
func (c *Call) DeadlinePassed() bool {
	return !c.Deadline.IsZero() && !time.Now().Before(c.Deadline)
}

// BackOff sleeps for a random time of up to d. It returns early at the deadline, or when the context is done.
func (c *Call) BackOff(d time.Duration) {
	d = rand.N(d)
	if !c.Deadline.IsZero() {
		d = min(d, time.Until(c.Deadline))
	}
	task.Sleep(d, c.Ctx.Done())
}

// AcquireMember acquires m. It makes one attempt or, if wait is set, waits for as long as the call may.
func (c *Call) AcquireMember(ctx context.Context, m Member, wait bool) (h hold.Impl, err error) {
	switch {
	case !wait:
		h, err = m.Acquire(ctx, m.Locker, false, c.MemberOpts)
	case c.Deadline.IsZero():
		h, err = m.Acquire(ctx, m.Locker, true, c.MemberOpts)
	default:
		h, err = m.Acquire(ctx, m.Locker, false, append(c.MemberOpts, hold.Wait(time.Until(c.Deadline))))
	}
	if err == nil && h == nil {
		err = errs.Invalid("lock %s returned neither a hold nor an error; its Lock and TryLock must return one of them",
			errs.Quote(m.Name()))
	}
	return h, err
}

// MemberWait is how TryMember treats a busy member. With the zero value it fails.
type MemberWait struct {
	Wait time.Duration // for the member
	// TryFirst makes one attempt before the wait. A waiter respects the member's queue, which an attempt doesn't.
	TryFirst bool
	UseBy    time.Time // see hold.UseBy; may be zero
	// OnBusy, unless it is nil, is called if the single or first attempt finds the member busy.
	OnBusy func(*errs.NotAcquiredError)
}

// UntilCanceled is a MemberWait.Wait without a limit.
const UntilCanceled time.Duration = -1

// TryMember acquires m, and waits for it as p says, whether or not the call has time left.
func (c *Call) TryMember(ctx context.Context, m Member, p MemberWait) (hold.Impl, error) {
	if p.Wait == 0 || p.TryFirst {
		h, err := c.AcquireMember(ctx, m, false)
		if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok && p.OnBusy != nil && ctx.Err() == nil && !script.Temporary(err) {
			p.OnBusy(busy)
		}
		if p.Wait == 0 || !errors.Is(err, errs.ErrNotAcquired) {
			return h, err
		}
	}
	limited := c.UsedBy(p.UseBy)
	limited.Deadline = time.Time{}
	if p.Wait != UntilCanceled {
		limited.Deadline = time.Now().Add(p.Wait)
	}
	return limited.AcquireMember(ctx, m, true)
}

// UsedBy returns a copy of the call that passes hold.UseBy to its members.
func (c *Call) UsedBy(t time.Time) *Call {
	hurried := *c
	hurried.MemberOpts = slices.Clip(append(c.MemberOpts, hold.UseBy(t)))
	return &hurried
}

// UndoGrace is how long a call whose context is done waits for its releases to be sent.
const UndoGrace = 10 * time.Millisecond

// Undo releases the members of a failed round. A release that times out continues in the background.
// Undo returns only errors that a retry won't fix.
func (c *Call) Undo(holds ...hold.Impl) error {
	ctx, cancel := withMemberTimeout(c.Ctx, c.MemberTimeout)
	defer cancel()
	if ctx.Err() != nil {
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), UndoGrace)
		defer cancel()
	}
	return JoinExcept(ReleaseAll(ctx, holds), errs.ErrNotHeld, errs.ErrClosed, errs.ErrUncertain)
}
