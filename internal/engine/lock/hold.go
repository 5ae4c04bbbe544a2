package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Hold is the caller's reference to a grant. It is a separate object so that the garbage collector can detect when
// the caller has leaked it: once its leakCheck has started, the entry leads neither to it nor to its context.
type Hold struct {
	grant  *grant
	parent context.Context // the hold's context derives from it
	once   sync.Once       // creates ctx, which many holds never need
	ctx    *lease.Context

	isWatched atomic.Bool // it has a fixed lease, and its context was requested
}

var _ hold.Impl = (*Hold)(nil)

// newHold returns the Hold of a new grant.
func (e *entry) newHold(ctx context.Context, g *grant, req *request) *Hold {
	h := &Hold{grant: g, parent: ctx}
	// A fixed lease ends by itself, and an explicit owner can unlock with its context.
	o := req.scope.Owner
	canLeak := req.autoRenew && (o == nil || o.IsInternal())
	e.lock()
	defer e.unlock()
	if canLeak && g.isLive() {
		g.leak.unwatched = h
		e.unwatched++
	}
	return h
}

// Name implements hold.Impl.
func (h *Hold) Name() string { return h.grant.entry.name }

// Services returns the services of the hold's client.
func (h *Hold) Services() *core.Services { return h.grant.entry.svc }

// Owner implements hold.Impl.
func (h *Hold) Owner() string { return h.grant.holderID }

// Token implements hold.Impl.
func (h *Hold) Token() int64 { return h.grant.token }

// ExpiresAt implements hold.Impl.
func (h *Hold) ExpiresAt() time.Time {
	g := h.grant
	e := g.entry
	e.lock()
	defer e.unlock()
	if !g.isLive() {
		return time.Time{}
	}
	return g.maxHold().Cap(g.lease.Deadline())
}

// HoldIDs implements hold.Impl.
func (h *Hold) HoldIDs() []uint64 { return []uint64{h.grant.seq} }

// EndedError implements hold.Impl.
func (h *Hold) EndedError() error {
	g := h.grant
	e := g.entry
	e.lock()
	defer e.unlock()
	now := time.Now()
	e.expireLocked(now)
	if g.isLive() {
		return nil
	}
	return g.endedError(now)
}

// Context implements hold.Impl.
func (h *Hold) Context() context.Context {
	if g := h.grant; !g.lease.isRenewed() && !h.isWatched.Swap(true) {
		e := g.entry
		e.lock()
		if g.isLive() {
			e.watchLocked(time.Now(), g.lease)
		}
		e.unlock()
	}
	return h.InnerContext()
}

// InnerContext implements hold.Impl.
func (h *Hold) InnerContext() context.Context {
	h.once.Do(func() {
		g := h.grant
		e := g.entry
		h.ctx = lease.NewContext(h.parent, "Hold", e.name, owner.NewScope(g), h, h.checkEnded)
		h.ctx.Hooked = len(e.svc.Notify.Instruments) > 0
		e.lock()
		defer e.unlock()
		g.cancel = h.ctx.End
		if g.isInterrupted {
			e.cancelContextLocked(g, errs.ErrClosed)
		} else if !g.isLive() {
			e.cancelContextLocked(g, g.cause)
		}
	})
	return h.ctx
}

// checkEnded returns why the hold has ended, or nil. The hold's context calls it from Err: a timer may be late,
// or another goroutine may have ended the grant without having canceled the context yet.
func (h *Hold) checkEnded() error {
	g := h.grant
	e := g.entry
	if now := time.Now(); !g.maxHold().Passed(now) && !g.ended.Load() && !g.lease.Ended(now) {
		return nil
	}
	e.lock()
	defer e.unlock()
	now := time.Now()
	if g.isLive() && g.lease.Passed(now) {
		e.expireLeaseLocked(now, g.lease)
	}
	e.endOverdueLocked(now)
	return g.cause
}

// Extend implements hold.Impl.
func (h *Hold) Extend(ctx context.Context, d time.Duration) error {
	g := h.grant
	e := g.entry
	canceled := isCanceled(ctx)
	e.lock()
	e.armLeakChecksLocked() // a hold that is extended often is never renewed
	now := time.Now()
	e.expireLocked(now)
	if !g.isLive() {
		defer e.unlock()
		return g.endedError(now)
	}
	if canceled {
		e.unlock()
		return e.wrapError("extend", script.ReleaseContextError(ctx))
	}
	op := e.addOpLocked(&pendingOp{kind: opExtend, grant: g, lease: lease.Round(d), leaseDeadline: g.lease.Deadline()})
	e.sendAndUnlock()
	return e.waitForOp(ctx, op, "extend", false)
}

// ReserveFor implements hold.Impl.
func (h *Hold) ReserveFor(d time.Duration) error {
	g := h.grant
	e := g.entry
	e.lock()
	defer e.unlock()
	now := time.Now()
	e.expireLocked(now)
	if !g.isLive() {
		return g.endedError(now)
	}
	e.reserveLocked(now, g, d)
	return nil
}

// Unlock implements hold.Impl.
func (h *Hold) Unlock(ctx context.Context) error {
	defer runtime.KeepAlive(h) // this call may have the last reference
	return h.grant.entry.release(cmp.Or(ctx, context.Background()), h.grant)
}

// IsUnlockedLoss reports whether the hold was lost, and its caller has unlocked it since.
func (h *Hold) IsUnlockedLoss() bool {
	g, e := h.grant, h.grant.entry
	e.lock()
	defer e.unlock()
	return g.isUnlockedLoss || e.table.losses.isUnlocked(g.loss)
}

// isCanceled reports whether ctx has ended. Never call it under the mutex: Err of a hold's context takes it.
func isCanceled(ctx context.Context) bool { return ctx.Err() != nil }

// release ends a grant, and blocks until Redis confirms that this client held the lock until then.
func (e *entry) release(ctx context.Context, g *grant) error {
	canceled := isCanceled(ctx) && !lease.IsInterrupted(ctx)
	e.lock()
	now := time.Now()
	e.expireLocked(now)
	return e.releaseAndUnlock(ctx, now, g, canceled)
}

// releaseAndUnlock is release for a caller that chose g under the mutex, so that two calls can't choose the
// same grant. canceled is whether ctx had ended before the call.
func (e *entry) releaseAndUnlock(ctx context.Context, now time.Time, g *grant, canceled bool) error {
	if g.releasing {
		defer e.unlock()
		return e.errNotHeld(errs.GivenBack)
	}
	if g.isLive() && g.cancel != nil && e.waiterCountLocked() > 0 {
		// Cancel the context first: a handoff wakes the next holder before the mutex is released.
		g.releasing = true
		e.cancelContextLocked(g, errs.ErrReleased)
		e.unlock()
		e.lock()
		now = time.Now()
	}
	if !g.isLive() {
		e.unlockEndedLocked(g)
	}
	if g.isOverdue() {
		return e.releaseOverdueAndUnlock(ctx, now, g, canceled)
	}
	if !g.isLive() {
		defer e.unlock()
		e.endMarginLocked(now, g) // its holder has stopped
		return g.endedError(now)
	}
	inMemory := e.endsInMemoryLocked(g)
	e.releaseGrantLocked(now, g)
	if inMemory {
		e.deferCountsLocked(now)
		if e.waiterCountLocked() > 0 { // a sibling may re-enter now, even if the sender waits for a reply
			e.admitLocked(now)
			e.wakeSenderLocked()
		}
		e.unlock()
		g.tracker.Released(ctx, nil)
		return nil
	}
	op := e.addOpLocked(newReleaseOp(g))
	if canceled { // an inline send would add its timeout to the grace period
		e.wakeSenderAndUnlock()
	} else {
		e.sendAndUnlock()
	}

	err := e.waitForOp(ctx, op, "unlock", canceled)
	if errors.Is(err, errs.ErrLost) {
		g.tracker.LostAtRelease(ctx, errs.ErrLost)
	} else {
		g.tracker.Released(ctx, err)
	}
	return err
}

// releaseOverdueAndUnlock ends the safety margin of an overdue grant, whose holder has stopped. It waits for the
// release, because the process may exit next and the key has most of its lease left.
func (e *entry) releaseOverdueAndUnlock(ctx context.Context, now time.Time, g *grant, canceled bool) error {
	ended := g.endedError(now)
	op := e.addOpLocked(newReleaseOp(g))
	e.endMarginLocked(now, g)
	e.unlock()
	if err := e.waitForOp(ctx, op, "unlock", canceled); err != nil {
		return errors.Join(ended, err)
	}
	return ended
}

// waitForOp blocks until Redis confirms op, for at most the command timeout. If the caller returns earlier, the
// operation continues in the background.
//
// If ctx had ended before the call (canceled), it waits for a grace period of a few round trips. If ctx ends
// because a hold does, as in Unlock(hold.Context()), the context outside that hold takes its place.
func (e *entry) waitForOp(ctx context.Context, op *pendingOp, opName string, canceled bool) error {
	if task.IsClosed(op.done) { // the caller sent the command inline
		return e.wrapError(opName, op.err)
	}
	e.startOpTimeout(op)
	var deadline <-chan time.Time
	var graceOver <-chan struct{}
	ctxDone := ctx.Done()
	if canceled {
		grace, stop := e.svc.Runner.Grace()
		defer stop()
		ctxDone = nil
		graceOver = grace.Done()
	}
	for {
		select {
		case <-op.done:
			if errors.Is(op.err, errOpTimeout) {
				return e.errUnconfirmed(opName, nil)
			}
			return e.wrapError(opName, op.err)
		case <-deadline:
			return e.errUnconfirmed(opName, nil)
		case <-graceOver:
			return e.errUnconfirmed(opName, script.ReleaseContextError(ctx))
		case <-ctxDone:
			if !lease.EndedByHold(ctx) {
				return e.errUnconfirmed(opName, script.ReleaseContextError(ctx))
			}
			if at, ok := ctx.Deadline(); ok && deadline == nil {
				deadline = time.After(time.Until(at))
			}
			ctx = lease.Outside(ctx)
			ctxDone = ctx.Done()
		case <-e.svc.Tasks.Done():
			if task.IsClosed(op.done) { // Shutdown closes the client as soon as Redis has confirmed the last release
				continue
			}
			return fmt.Errorf("%w: %s %s", errs.ErrClosed, opName, errs.Quote(e.name))
		}
	}
}

// startOpTimeout makes the entry's timer report errOpTimeout for op after the command timeout.
func (e *entry) startOpTimeout(op *pendingOp) {
	e.lock()
	defer e.unlock()
	if !task.IsClosed(op.done) {
		now := time.Now()
		op.timeoutAt = now.Add(e.svc.CommandTimeout)
		e.setTimerLocked(now, op.timeoutAt)
	}
}

func (e *entry) errUnconfirmed(opName string, cancelErr error) error {
	e.lock()
	defer e.unlock()
	return e.errUnconfirmedLocked(opName, cancelErr)
}
