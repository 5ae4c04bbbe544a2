package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/watchdog"
)

// lost ends all holds: Redis says that the name isn't this client's.
func (n *name) lost(why error) {
	n.ours, n.kept = false, nil
	if n.passing != nil {
		n.endPass(&errs.NotHeldError{Name: n.title, Reason: errs.Lost})
	}
	for len(n.in) > 0 {
		n.lose(n.in[len(n.in)-1], why)
	}
	n.stays = 0
	for _, w := range slices.Clone(n.changes) {
		n.finishChange(w, &errs.NotHeldError{Name: n.title, Reason: errs.Lost})
	}
}

// LeaseEnded implements watchdog.Holder.
func (n *name) LeaseEnded(l *watchdog.Lease, why error) {
	n.mu.Lock()
	defer n.unlock()
	var ranOut *watchdog.RanOutError
	switch {
	case !slices.ContainsFunc(n.in, func(r *record) bool { return r.lease == l }): // news of an earlier hold
		return
	case errors.As(why, &ranOut):
		n.ranOut(l, why)
	case n.passing != nil: // it may be with its new holder already: the answer to that tells
		n.passing.gone = why
		time.AfterFunc(time.Until(l.Deadline()), n.expireNow)
	default:
		n.lost(why)
	}
	n.changed()
}

// expire ends the holds whose time is over. Others may get in then: nobody else tells them,
// since the watchdog finds a lease that is closed.
func (n *name) expire(now time.Time) {
	for {
		i := slices.IndexFunc(n.in, func(r *record) bool { return r.lease.Passed(now) })
		if i < 0 {
			return
		}
		l := n.in[i].lease
		l.Close()
		n.ranOut(l, l.RanOut())
		n.changed()
	}
}

func (n *name) expireNow() {
	n.mu.Lock()
	defer n.unlock()
	n.expire(time.Now())
}

// ranOut ends the holds on a lease whose time is over.
func (n *name) ranOut(l *watchdog.Lease, why error) {
	for _, r := range slices.Clone(n.in) {
		if r.lease == l {
			n.lose(r, why)
		}
	}
	if len(n.in) == 0 && n.ours {
		n.ours = false
		outlasts := n.lasts.After(l.Deadline().Add(lease.Margin(l.Duration()) + spare))
		if l.Renew != nil || n.longest > l.Duration() || outlasts { // else the key ends by itself now
			n.mayStand = time.Now().Add(max(n.longest, n.Lease))
		}
	}
}

// lose ends a hold that its holder didn't release.
func (n *name) lose(r *record, why error) {
	if !n.drop(r, why) {
		return
	}
	n.stopUnused(r.lease)
	for _, w := range slices.Clone(n.changes) {
		if w.record != r {
			continue
		}
		if w.waiter != nil && w.fail == nil { // it wanted to enter again; now it is one like all others
			n.line = append([]*waiter{w.waiter}, n.line...)
			n.departed = slices.DeleteFunc(n.departed, func(o *waiter) bool { return o == w.waiter })
		}
		n.finishChange(w, r.notHeld())
	}
	if r.pending {
		return // nobody has it yet
	}
	n.remember(r, errs.Lost)
	n.endContext(r, why)
	n.after = append(n.after, func() {
		if !errors.Is(why, errs.ErrClosed) {
			n.Log.Error("holdfast: hold lost", "name", n.title, "owner", r.field, "why", why)
		}
		r.story.Lost(context.Background(), why)
	})
}

// endings remember how the last holds of explicit owners ended, so that an Unlock
// without a hold can say which kind of 'not held' it is.
type endings struct {
	mu      sync.Mutex
	reasons map[endingKey]errs.Reason
}

type endingKey struct {
	nameKey
	owner string
}

// maxEndings is how many there are before all are forgotten.
const maxEndings = 4096

func (ns *names) remember(r *record, reason errs.Reason) {
	if r.place.Owner == nil {
		return
	}
	e := &ns.endings
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.reasons == nil || len(e.reasons) >= maxEndings {
		e.reasons = make(map[endingKey]errs.Reason)
	}
	e.reasons[endingKey{r.name.nameKey, r.place.Owner.ID()}] = reason
}

func (ns *names) ending(n *name, o *owner.Token) errs.Reason {
	ns.endings.mu.Lock()
	defer ns.endings.mu.Unlock()
	return ns.endings.reasons[endingKey{n.nameKey, o.ID()}]
}

// keyIsGone: Redis says that this client doesn't have the name. If its lease has run out by now,
// that is no loss for a caller that had left before: see settle.
func (n *name) keyIsGone() {
	n.expire(time.Now())
	if n.ours {
		n.lost(fmt.Errorf("%w: %s: the key is gone, or somebody else's", errs.ErrLost, errs.Quote(n.title)))
	}
}
