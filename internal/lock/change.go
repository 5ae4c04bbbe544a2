package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
)

// change is a release, an extension or a re-entry whose caller waits until Redis has confirmed it.
type change struct {
	record  *record
	waiter  *waiter       // it has entered again
	lease   time.Duration // it wants a longer lease
	ends    time.Time     // the lease that it had: after that the key may be gone by itself
	fail    error         // what the waiter is told once Redis has forgotten its grant
	overdue time.Time     // when its caller waits no longer; zero: not set yet, or told
	done    chan error    // two slots: for errOverdue, and for the answer
}

// errOverdue tells the caller of a change that it has waited long enough. The change stays.
var errOverdue = errors.New("no answer in time")

// addChange notes a change for the next command. It needs mu.
func (n *name) addChange(w *change) *change {
	w.done = make(chan error, 2)
	n.changes = append(n.changes, w)
	return w
}

// confirm waits for Redis' answer to a change, for the command timeout at most. over: the caller's context had ended before,
// which doesn't keep it from releasing; it waits for script.Runner.Grace. The end of a hold that the context comes
// from doesn't end the wait.
func (n *name) confirm(ctx context.Context, w *change, what string, over bool) error {
	if len(w.done) > 0 { // the caller has sent the command itself
		return n.explainAnswer(what, <-w.done)
	}
	n.mu.Lock()
	if w.overdue = time.Now().Add(n.CommandTimeout); len(w.done) == 0 {
		n.ringAt(w.overdue)
	}
	n.mu.Unlock()
	var timeout <-chan time.Time
	var graceOver <-chan struct{}
	leave := ctx.Done()
	if over {
		grace, stop := n.Runner.Grace()
		defer stop()
		leave, graceOver = nil, grace.Done()
	}
	for {
		select {
		case err := <-w.done:
			if !errors.Is(err, errOverdue) {
				return n.explainAnswer(what, err)
			}
		case <-timeout:
		case <-graceOver:
			return n.errUnconfirmed(what, script.ContextError(ctx))
		case <-leave:
			if cause := context.Cause(ctx); errors.Is(cause, errs.ErrReleased) || errors.Is(cause, errs.ErrLost) {
				if deadline, ok := ctx.Deadline(); ok && timeout == nil { // of its caller's
					timeout = time.After(time.Until(deadline))
				}
				ctx = lease.Outside(ctx)
				leave = ctx.Done()
				continue
			}
			return n.errUnconfirmed(what, script.ContextError(ctx))
		case <-n.Tasks.Done():
			return fmt.Errorf("%w: %s %s", errs.ErrClosed, what, errs.Quote(n.title))
		}
		return n.errUnconfirmed(what, nil)
	}
}

// errUnconfirmed is the error of a caller that waits no longer, with why Redis hasn't answered. left is why it
// has left; nil: its time is over.
func (n *name) errUnconfirmed(what string, left error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	why := fmt.Errorf("%w within %v", errs.ErrUnavailable, n.CommandTimeout)
	if n.conversation != nil && n.failure != nil { // else it was answered just now
		why = n.failure
	}
	return fmt.Errorf("%w: %s %s: %w", errs.ErrUncertain, what, errs.Quote(n.title), cmp.Or(errs.WithLastError(left, why), why))
}

// explainAnswer is what became of a command, for the caller.
func (n *name) explainAnswer(what string, err error) error {
	if err == nil || errors.Is(err, errs.ErrNotHeld) {
		return err
	}
	return fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(n.title), err)
}

// heardKeep takes in what Redis says to the present state.
func (n *name) heardKeep(c *command, reply script.Reply, a answer) {
	left := a.remaining()
	switch {
	case script.IsWrongType(reply.Err):
		n.lost(fmt.Errorf("%w: %s: the key holds something else", errs.ErrLost, errs.Quote(n.title)))
	case reply.ShouldRetry() && !errors.Is(reply.Err, errs.ErrNotReplicated):
		n.askAgainForAll()
		n.mayStand = later(n.mayStand, reply.SentAt.Add(c.state.Lease)) // it may last longer there than here
		n.told = unknown
	case reply.Err != nil:
		n.told = c.state.counts()
		unconfirmed := errors.Is(reply.Err, errs.ErrNotReplicated)
		for _, w := range c.changes {
			switch {
			case w.waiter != nil && w.fail == nil:
				n.drop(w.record, reply.Err)
				n.stopUnused(w.record.lease)
				w.fail = n.explainAnswer("lock", reply.Err)
				if !unconfirmed {
					n.finishChange(w, nil)
				}
			case unconfirmed && w.lease > 0:
				n.finishChange(w, fmt.Errorf("%w: %w", errs.ErrUncertain, reply.Err))
			case !unconfirmed:
				n.finishChange(w, reply.Err)
			}
		}
		if unconfirmed {
			n.told = unknown
		}
	case a.code == codeOK:
		n.told = c.state.counts()
		n.lasts = later(n.lasts, time.Now().Add(left))
		if n.kept != nil {
			n.kept.Extend(reply.SentAt, left)
		}
		for _, w := range c.changes {
			switch {
			case w.fail != nil:
			case w.waiter != nil && w.record.alive() && w.waiter.isStale(reply.SentAt, left):
				w.waiter.stale++
				continue // Redis is asked once more
			case w.waiter != nil && w.record.alive():
				n.giveLease(w.record, w.waiter, reply.SentAt, a)
				w.waiter.finish(w.record, nil)
			case w.lease > 0 && w.record.alive():
				w.record.lease.Extend(reply.SentAt, min(left, w.lease))
				n.Watchdog.Reschedule(w.record.lease)
			}
			n.finishChange(w, nil)
		}
	default:
		n.keyIsGone()
	}
}

// heardFree takes in what became of a release.
func (n *name) heardFree(c *command, reply script.Reply, a answer) {
	if script.IsWrongType(reply.Err) { // nothing of this client's stands there
		reply.Err, a = nil, answer{code: codeNotHeld}
	}
	if reply.Err != nil {
		n.doubt = n.doubt || reply.MaybeRan
		n.askAgainForAll()
		if !reply.ShouldRetry() { // refused, and it may be so for a while
			n.pause = script.Backoff(script.MaxBackoff)
			n.retryAt = time.Now().Add(script.MaxBackoff)
			n.finishAll(c.changes, reply.Err)
			n.refuseAll(reply.Err) // their attempts would wait for this release
		}
		return
	}
	n.mayStand, n.stays = time.Time{}, 0
	n.freeAstray()
	n.settle(c.changes, a.code == codeOK)
	n.askAt, n.behind = time.Time{}, 0
	switch {
	case a.left < 0:
		n.after = append(n.after, func() { n.WarnPublishDenied(n.key) })
	case a.left != 1 && n.sub != nil && n.listening, a.left > 0 && n.sub == nil: // others wait, too
		n.yields = time.Now().Add(yieldTime)
		n.askAt, n.behind = n.yields, int(a.left)-1
		if n.sub != nil { // this client counts, too
			n.behind--
		}
	}
}

// settle tells callers what became of their releases: ours says that the name was this
// client's until then.
func (n *name) settle(changes []*change, ours bool) {
	now := time.Now()
	for _, w := range changes {
		if ours || n.doubt || now.After(w.ends) {
			n.finishChange(w, nil)
		} else {
			n.finishChange(w, n.errNotHeld(errs.Lost))
		}
	}
}

// finishAll tells the callers of changes the same.
func (n *name) finishAll(changes []*change, err error) {
	for _, w := range changes {
		n.finishChange(w, err)
	}
}

// finishChange ends a caller's wait for Redis' answer, unless that is over.
func (n *name) finishChange(w *change, err error) {
	switch i := slices.Index(n.changes, w); i {
	case -1:
		return
	case 0: // as nearly always
		n.changes = n.changes[1:]
	default:
		n.changes = slices.Concat(n.changes[:i], n.changes[i+1:])
	}
	if errors.Is(err, errs.ErrLost) && w.record != nil && errors.Is(w.record.over, errs.ErrReleased) { // it was lost before
		w.record.over = errs.ErrLost
		n.remember(w.record, errs.Lost)
	}
	if w.fail != nil && w.waiter != nil {
		w.waiter.finish(nil, w.fail)
	}
	w.done <- err
}
