package relection

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/rlock"
)

//go:embed *.lua
var lua embed.FS

var (
	proclaimScript = script.Load(lua, "proclaim.lua")
	leaderScript   = script.Load(lua, "leader.lua")
)

// Election is a leader election. It has no state of its own, so all Elections with the same name are equivalent.
// It is safe for concurrent use.
type Election struct {
	lock *lock.Lock
	svc  *core.Services
}

// New creates an Election.
//
// Deprecated: For this module only. Use holdfast.Client.Election.
func New(s *core.Services, name string) *Election {
	return &Election{lock: lock.New(s, rlock.Factory{Services: s}.FencedKind(changesLabel), name, true), svc: s}
}

// Name returns the name of the election.
func (e *Election) Name() string { return e.lock.Name() }

// yieldTime is how long a leader that has stepped down lets others go first.
const yieldTime = 250 * time.Millisecond

// deniedBackoff is the delay before a campaign that Redis rejected is retried.
const deniedBackoff = 500 * time.Millisecond

// deniedLogInterval is how often a lasting rejection is logged.
const deniedLogInterval = 30 * time.Second

// proclaimGrace limits how long stepping down waits for the announcement of the term's start.
const proclaimGrace = 500 * time.Millisecond

// Run calls lead whenever this client is elected, and lead must block while it leads. The client steps down when lead
// returns. Run blocks, and campaigns until ctx is canceled. The context of lead is canceled with ctx or, if the term is
// lost, before anyone else can lead.
//
//   - If lead returns nil, Run lets other candidates go first and then campaigns again.
//   - If lead returns an error, Run returns that error.
//   - If the term was lost, Run logs that and campaigns again, whatever lead returned.
//
// Run always waits for lead to return, and retries while Redis is unavailable. Client.Shutdown cancels lead, and
// waits for it.
//
// Errors:
//
//   - The error of lead.
//   - ErrInvalid if the name is invalid or its key holds other data.
//   - ErrReentry if ctx derives from a term of this election.
//   - ErrDenied if Redis rejects the campaign from the start. A later rejection is logged and retried.
//   - ErrClosed, or the context's error.
func (e *Election) Run(ctx context.Context, lead func(ctx context.Context, t Term) error) error {
	if lead == nil {
		return errs.Invalid("run for %s: the function is nil", errs.Quote(e.Name()))
	}
	if err := e.lock.Object().ValidateOpen(ctx, "run for"); err != nil {
		return err
	}
	hasWorked := false     // once Redis has accepted a command, a later denial is treated as temporary
	var loggedAt time.Time // when a rejection was last logged; zero after a term
	for {
		delay := yieldTime
		// A new owner makes each Run a separate candidate.
		h, err := e.lock.Lock(owner.WithInner(ctx, owner.NewInternal()), hold.CallSiteAt(1), hold.As(hold.Standing))
		hasWorked = hasWorked || err == nil || lock.IsNewDenial(err)
		switch {
		case ctx.Err() == nil && errors.Is(err, errs.ErrNotReplicated): // temporary
			e.svc.Notify.Log.Warn("holdfast: a term could not begin, campaigning again", "name", e.Name(), "cause", err)
		case ctx.Err() == nil && !errors.Is(err, errs.ErrClosed) && script.MayPass(err, hasWorked):
			delay = deniedBackoff
			if time.Since(loggedAt) >= deniedLogInterval {
				loggedAt = time.Now()
				e.svc.Notify.Log.Warn("holdfast: a term could not begin, campaigning again", "name", e.Name(), "cause", err)
			}
		case err != nil:
			return err
		default:
			loggedAt = time.Time{}
			ended, err := e.term(ctx, h, lead)
			if errors.Is(ended, errs.ErrClosed) {
				return errors.Join(fmt.Errorf("%w: running for %s", errs.ErrClosed, errs.Quote(e.Name())), err)
			}
			if ended != nil {
				e.svc.Notify.Log.Warn("holdfast: a term ended early, campaigning again", "name", e.Name(), "cause", ended, "returned", err)
			} else if err != nil && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
				return err
			}
		}
		if !task.Sleep(delay, ctx.Done()) {
			return fmt.Errorf("holdfast: running for %s: %w", errs.Quote(e.Name()), script.ContextError(ctx))
		}
	}
}

// term runs one term, and returns the error of lead as err. ended is the cause if the term was lost or the client
// was closed before it stepped down.
func (e *Election) term(ctx context.Context, h hold.Impl, lead func(context.Context, Term) error) (ended, err error) {
	f, err := e.svc.Drain.Protect(ctx, h, lease.NoGrace)
	defer e.svc.Drain.EndFunction(f)
	if err != nil {
		e.svc.ReleaseOrLog(ctx, h)
		return err, nil
	}
	t := &term{election: e, hold: h}
	announceCtx, cancelAnnounce := context.WithCancel(context.WithoutCancel(h.Context()))
	defer cancelAnnounce()
	defer func() {
		// A cause that comes from ctx is about another lock.
		if cause := context.Cause(h.Context()); !errors.Is(cause, context.Cause(ctx)) && (errors.Is(cause, errs.ErrLost) || errors.Is(cause, errs.ErrClosed)) {
			ended = cause
		}
		timer := time.AfterFunc(proclaimGrace, cancelAnnounce)
		waitCtx, stop := e.svc.Runner.WithGrace(ctx)
		defer stop()
		defer context.AfterFunc(waitCtx, cancelAnnounce)()
		t.announcing.Wait()
		timer.Stop()
		if uerr := h.Unlock(ctx); errors.Is(uerr, errs.ErrLost) {
			ended = cmp.Or(ended, uerr)
		} else if uerr != nil && !errors.Is(uerr, errs.ErrNotHeld) {
			e.svc.Drain.NoteFunctionRelease(uerr)
			e.svc.Notify.Log.WarnContext(repeat.Usually(), "holdfast: stepping down is unconfirmed; the next leader may have to wait until the lease expires", "name", e.Name(), "cause", uerr)
		}
	}()
	t.announcing.Go(func() { // notifies watchers; if it fails, they find out at their next poll
		if err := t.proclaim(announceCtx, 1, ""); err != nil {
			e.svc.Notify.Log.Debug("holdfast: a new term could not be proclaimed", "name", e.Name(), "cause", err)
		}
	})
	return nil, lead(h.Context(), Term{t})
}

// IsLeader returns nil if this client is currently the leader, and ErrNotLeader otherwise. It doesn't contact Redis.
func (e *Election) IsLeader(context.Context) error {
	if !e.lock.HeldLocally(hold.Standing) {
		return fmt.Errorf("%w: %s; a client leads only while the function of Run is running", errs.ErrNotLeader, errs.Quote(e.Name()))
	}
	return nil
}
