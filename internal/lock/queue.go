package lock

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

// maxLeft bounds the places that are given up later because Redis doesn't answer.
const maxLeft = 1000

// takeInTurn asks for the name on behalf of a waiter in a Queue, also while somebody of this
// client is in: it has a place like all others.
func (n *name) takeInTurn(w *waiter, now time.Time) *command {
	if w.spot == "" {
		w.spot = n.newField(w.place.Owner)
	}
	s := n.stateWith(w, now)
	s.HolderID, s.TicketID, s.TicketTimeout, s.HeartbeatTimeout = n.newField(w.place.Owner), w.spot, w.kind.Queue.TicketTimeout(w.limit), w.kind.Queue.HeartbeatTimeout
	w.asked, w.woken = true, false
	return &command{script: w.kind.Acquire, state: s, waiter: w, grants: true, onAnswer: (*name).heardTake}
}

// leavePlace has the place in a Queue given up of one that needs it no more.
func (n *name) leavePlace(w *waiter) {
	if w.spot != "" {
		n.departed = append(n.departed, w)
	}
}

// comesLate notes that a request of a waiter, which had no answer, may still give it a place.
func (n *name) comesLate(w *waiter, until time.Time) {
	w.late = until
	if !slices.Contains(n.late, w) && len(n.late) < maxLeft {
		n.late = append(n.late, w)
	}
}

// leaveAgain has places given up that a copy may have made anew which came after its waiter had
// left. None comes any more then. It returns when to look again.
func (n *name) leaveAgain(now time.Time) (next time.Time) {
	n.late = slices.DeleteFunc(n.late, func(w *waiter) bool {
		switch {
		case n.isClosing(): // nobody will be here then
			return true
		case now.Before(w.late):
			next = sooner(next, w.late)
			return false
		case !slices.Contains(n.line, w):
			n.departed = append(n.departed, w)
		}
		return true
	})
	return next
}

// giveUpPlace gives up the place in Redis of a waiter that is gone.
func (n *name) giveUpPlace() *command {
	w := n.departed[0]
	s := Args{Key: n.key, HolderID: n.newField(w.place.Owner), TicketID: w.spot, TicketTimeout: w.kind.Queue.TicketTimeout(w.limit), Channel: w.kind.Channel(n.key)}
	if n.ours {
		s.CurrentHolderID = n.field
	}
	return &command{script: w.kind.Queue.Dequeue, state: s, waiter: w, onAnswer: (*name).heardLeave}
}

// queue returns the waiter whose turn it is to show Redis that it waits, or when that is. Of those of whom one asks
// for all, another one does if its answer decides. A waiter that may have the name without knowing it asks before all others of
// this client: to the scripts their requests say that what was granted before is wanted by nobody.
func (n *name) queue(now time.Time) (first *waiter, next time.Time) {
	oneAsks := false
	for _, w := range n.line {
		if w.doubts {
			return w, time.Time{}
		}
		if w.queued == nil || w.kind.Queue.HeadOnly && oneAsks && !w.once {
			continue
		}
		oneAsks = oneAsks || w.kind.Queue.HeadOnly
		if first == nil || w.askAt.Before(first.askAt) {
			first = w
		}
	}
	if first == nil || !now.Before(first.askAt) {
		return first, time.Time{}
	}
	return nil, first.askAt
}

// waitInQueue: a waiter has its place in a Queue, and is told when it is next.
func (n *name) waitInQueue(w *waiter, left time.Duration) {
	if !slices.Contains(n.line, w) {
		return // it has left meanwhile: nobody would end its subscription
	}
	if !w.woken { // else the answer is older than the news
		w.askAt = askAgainAt(min(n.Waits.Poll, w.kind.Queue.HeartbeatTimeout/3), left)
	}
	if w.sub == nil {
		w.sub = n.Waits.Subscribe(w.kind.Queue.Channel(n.key, w.spot))
		close(w.queued)
	}
}

// heardLeave: a place that could not be given up ends by itself.
func (n *name) heardLeave(c *command, reply script.Reply, _ answer) {
	i := slices.Index(n.departed, c.waiter)
	if i < 0 || reply.ShouldRetry() && len(n.departed) < maxLeft {
		return // it needs its place after all; or again, after a pause
	}
	w := n.departed[i]
	n.departed = slices.Delete(n.departed, i, i+1)
	if w.fail != nil {
		w.finish(nil, w.fail)
		w.fail = nil
	}
	if reply.Err != nil && !errors.Is(reply.Err, errs.ErrClosed) && !script.IsWrongType(reply.Err) {
		n.after = append(n.after, func() {
			n.Log.Warn("holdfast: the place of a waiter that left could not be given up; it ends by itself", "name", n.title, "cause", reply.Err)
		})
	}
}

// unsubscribe ends the subscription of one in a Queue that is in, or gone.
func (n *name) unsubscribe(w *waiter) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if w.sub != nil {
		w.sub.Close()
	}
}

// askNow has Redis asked for one in a Queue, who may be next.
func (n *name) askNow(w *waiter) {
	n.mu.Lock()
	defer n.unlock()
	w.askAt, w.woken = time.Time{}, true
	n.changed()
}
