package lock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// firstAnswer is how long a short wait lasts at least where Redis hasn't answered yet:
	// a caller that waits for a millisecond wants to know whether the name is taken. lastAnswer is
	// the same for the last question at the end of a wait.
	firstAnswer = 500 * time.Millisecond
	lastAnswer  = 250 * time.Millisecond
	// itself is after how long a caller is told that it may wait for itself.
	itself = time.Second
)

// await waits until a caller is in, or may not wait any longer.
func (n *name) await(ctx context.Context, w *waiter) error {
	if w.queued != nil {
		defer n.unsubscribe(w)
	}
	if task.IsClosed(w.done) {
		if ctx.Err() != nil { // meanwhile
			return n.giveUp(w, n.errLeft(ctx, w))
		}
		return w.err
	}
	var over <-chan time.Time // nil: only the context ends the wait
	switch {
	case w.once:
		over = time.After(n.Patience - time.Since(w.began))
	case w.limit > 0:
		over = time.After(w.limit - time.Since(w.began))
	}
	var ready, wake <-chan struct{} // in a Queue
	queued, long, last := w.queued, time.After(itself), false
	if w.limit > 0 && w.limit <= itself {
		long = nil // its error says it
	}
	for {
		select {
		case <-w.done:
			return w.err
		case <-queued:
			queued, ready, wake = nil, w.sub.Ready(), w.sub.Wake()
		case <-ready:
			ready = nil
			n.askNow(w)
		case <-wake:
			n.askNow(w)
		case <-ctx.Done():
			return n.giveUp(w, n.errLeft(ctx, w))
		case <-n.Loop.Closed:
			return n.giveUp(w, n.errLeft(ctx, w))
		case <-long:
			n.warnItself(w)
		case <-over:
			if !last {
				if more := n.askOnceMore(w); more > 0 {
					over, last = time.After(more), true
					continue
				}
			}
			return n.giveUp(w, func() error { return n.errOver(w) })
		}
	}
}

// askOnceMore returns how much longer a caller stays whose time is over: a release may have gone
// unseen, and a server that has fallen silent since its last answer isn't one that refuses.
func (n *name) askOnceMore(w *waiter) time.Duration {
	n.mu.Lock()
	defer n.unlock()
	if w.once || n.keptOut(w) {
		return 0
	}
	w.once = true
	defer n.changed()
	if !w.heard && time.Since(w.began) < firstAnswer {
		return max(time.Until(w.began.Add(firstAnswer)), lastAnswer)
	}
	if n.failure != nil {
		return 0
	}
	w.asked, w.heard, w.askAt = false, false, time.Time{}
	return lastAnswer
}

// giveUp takes a caller out of the line. If it got in meanwhile, and nobody told it, its
// hold is released behind it.
func (n *name) giveUp(w *waiter, why func() error) error {
	n.mu.Lock()
	defer n.unlock()
	n.needConversation()
	if task.IsClosed(w.done) {
		if r := w.record; r != nil && r.alive() {
			r.stays = 0      // nothing was done under it
			if w.first > 0 { // the handle that it asked for stays good
				n.drop(r, errs.ErrReleased)
				n.putBack(w, nil)
			}
			n.takeOut(r)
			n.changed()
		}
		if w.err != nil && !errors.Is(w.err, errs.ErrNotAcquired) {
			return w.err
		}
		return why()
	}
	matters := w.spot != "" || w.first > 0 || len(n.line) <= 1 // to Redis, or to the name's goroutine; else a crowd that leaves takes long
	for _, change := range n.changes {
		if change.waiter == w { // it was entering again
			matters = true
			if change.record != nil {
				n.takeOut(change.record)
			}
			change.waiter = nil
		}
	}
	n.leavePlace(w)
	if w.first > 0 { // likewise
		n.putBack(w, nil)
	}
	n.line = slices.DeleteFunc(n.line, func(o *waiter) bool { return o == w })
	if matters {
		n.changed()
	}
	return why()
}
