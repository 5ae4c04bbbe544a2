package lock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/script"
)

// passing is a hold on its way to a holder in Redis that only a handle names.
type passing struct {
	to     string
	change *change // who waits for it; nil: a handle is put back that nobody has taken up
	// refused is who tried to take it up, and is told once it is back why not, unless that is nil.
	refused *waiter
	why     error
	first   uint64    // the number of the first try to take it up
	until   time.Time // when nothing of it can stand in Redis any more
	// gone is what a renewal says that found another holder already: the answer to the pass
	// decides whether it is a loss.
	gone error
}

// Detach implements hold.Impl. The client part of the holder that it passes the lock to is
// nobody's, so that no command of this client's touches it.
func (h *Hold) Detach() (handle string, err error) {
	to := uuid.NewString() + ":detached:0"
	stays, err := h.detach(to)
	if err != nil {
		return "", err
	}
	return hold.Handle{Kind: h.kind.ID, Name: []byte(h.name.title), HolderID: to, Token: h.token, ReservedUntil: stays}.String(), nil
}

// RestoreHandle implements hold.Impl.
func (h *Hold) RestoreHandle(handle string) error {
	to, err := hold.ParseHandle(handle)
	if err != nil {
		return err
	}
	_, err = h.detach(to.HolderID)
	return err
}

// CheckDetach implements hold.Impl.
func (h *Hold) CheckDetach() error {
	h.name.lock()
	defer h.name.unlock()
	return h.detachable()
}

// detachable says why a hold can't be detached. It needs mu.
func (h *Hold) detachable() error {
	switch n := h.name; {
	case !h.alive():
		return h.notHeld()
	case len(n.in)+len(n.lapsed) > 1:
		return n.errInsideDetached(len(n.in) + len(n.lapsed))
	case n.passing != nil:
		return fmt.Errorf("%w: detach %s: an earlier call has no answer yet", errs.ErrUnavailable, errs.Quote(n.title))
	}
	return nil
}

func (n *name) errInsideDetached(holds int) error {
	return errs.Invalid("hold of %s can't be detached: there are %d holds inside; release the others first", errs.Quote(n.title), holds)
}

// detach passes the hold to another holder in Redis, and returns until when the name stays taken.
func (h *Hold) detach(to string) (stays int64, err error) {
	const what = "detach"
	n := h.name
	n.lock()
	if err := h.detachable(); err != nil {
		n.unlock()
		return 0, err
	}
	stays = n.staysUntil()
	w := &change{record: h.record, ends: h.lease.Deadline(), done: make(chan error, 1)}
	p := &passing{to: to, change: w}
	n.passing = p
	n.changed()
	n.unlock()
	select {
	case err = <-w.done:
		err = n.explainAnswer(what, err)
	case <-time.After(n.CommandTimeout):
		err = n.errUnconfirmed(what, nil)
	case <-n.Tasks.Done():
		err = n.CanceledError(context.Background(), what, n.title, nil)
	}
	if errors.Is(err, errs.ErrUncertain) {
		n.mu.Lock()
		if len(w.done) > 0 { // it was answered at the last moment
			err = n.explainAnswer(what, <-w.done)
		} else if n.passing == p { // it is over, whatever becomes of it
			n.abandonPass()
		}
		n.unlock()
	}
	if err == nil || errors.Is(err, errs.ErrUncertain) {
		h.story.Released(context.Background(), err)
	}
	return stays, err
}

// pass sends a hold on its way. It needs mu, as all these do.
func (n *name) pass(now time.Time) *command {
	s := n.state(n.kind, now)
	s.CurrentHolderID, s.FirstSeq, s.Lease = n.passing.to, n.passing.first, max(n.Lease, s.Lease)
	// A hold that goes back to its handle isn't in; one that is in may be of another mode than
	// the one by which this client came in.
	if s.Reads == 1 || s.Writes == 0 && n.kind.Mode == Read {
		s.Reads, s.ReadLease = 1, s.Lease
	} else {
		s.Writes, s.WriteLease = 1, s.Lease
	}
	n.longest = max(n.longest, s.Lease)
	return &command{script: n.kind.Transfer, state: s, onAnswer: (*name).heardPass}
}

func (n *name) heardPass(_ *command, reply script.Reply, a answer) {
	p := n.passing
	if p == nil { // nobody waited any longer
		return
	}
	switch {
	case reply.Err == nil && (a.code == codeOK || p.change == nil):
		n.ours, n.mayStand = false, time.Time{}
		if p.change != nil {
			n.takeOut(p.change.record)
			n.stays = 0 // the handle has it now
			n.finishChangesOf(p.change.record)
		}
		n.settle(n.changes, a.code == codeOK) // of holds before it, which were handed on
		n.endPass(nil)
	case reply.Err == nil:
		n.lost(n.errGone())
	case reply.ShouldRetry(): // once more, until nobody waits any longer
		if p.change == nil && !time.Now().Before(p.until) {
			n.ours = false
			n.endPass(nil)
		}
	case p.gone != nil:
		n.lost(p.gone)
	default: // it is held as before
		n.endPass(reply.Err)
	}
}

// endPass tells those who wait for a hold on its way what became of it.
func (n *name) endPass(err error) {
	p := n.passing
	n.passing = nil
	if p.change != nil {
		p.change.done <- err
	}
	if p.why != nil {
		p.refused.finish(nil, p.why)
	}
}

// putBack gives a hold back to its handle, which stays good. Beside other readers of this client
// it can't be told apart any more, and ends.
func (n *name) putBack(w *waiter, why error) {
	if n.isHeld() {
		n.told = unknown
		n.stays = max(n.stays, w.stays)
		if why != nil {
			w.finish(nil, why)
		}
		return
	}
	n.passing = &passing{to: w.handle, refused: w, why: why, first: w.first, until: time.Now().Add(max(n.longest, n.Lease))}
}

// abandonPass ends a hold that may be on its way: it is released under both holders, the
// old one first, after which no late copy can pass it on.
func (n *name) abandonPass() {
	p := n.passing
	lost := n.state(n.kind, time.Now())
	lost.HolderID, lost.ReservedUntil = p.to, n.staysUntil()
	n.astray = append(n.astray, n.kind.Release(lost))
	if p.change != nil {
		n.takeOut(p.change.record)
	}
	n.passing = nil // not before: the name may be another's, and isn't handed on
	n.changed()
}

// freeAstray releases what handles hold that nobody was given.
func (n *name) freeAstray() {
	for _, free := range n.astray {
		n.Tasks.Go(func() {
			if reply := n.Send(n.Tasks.Context(), free); reply.Err != nil {
				n.Log.Warn("holdfast: a detach without an answer could not be undone; the lease ends the hold", "name", n.title, "cause", reply.Err)
			}
		})
	}
	n.astray = nil
}
