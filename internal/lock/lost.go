package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/watchdog"
)

// lost ends all holds: Redis says that the name isn't this client's.
func (n *name) lost(why error) {
	n.ours, n.kept = false, nil
	n.lapsed = nil // other clients can acquire already
	if n.passing != nil {
		n.endPass(n.errNotHeld(errs.Lost))
	}
	n.loseAll(why)
	n.stays = 0
	n.finishAll(n.changes, n.errNotHeld(errs.Lost))
}

// loseAll ends all holds, the latest first.
func (n *name) loseAll(why error) {
	for len(n.in) > 0 {
		n.lose(n.in[len(n.in)-1], why)
	}
}

// isRanOut reports whether a hold ended because its time was over.
func isRanOut(why error) bool { return errors.As(why, new(*watchdog.RanOutError)) }

// LeaseEnded implements watchdog.Holder.
func (n *name) LeaseEnded(l *watchdog.Lease, why error) {
	n.mu.Lock()
	defer n.unlock()
	switch {
	case !slices.ContainsFunc(n.in, func(r *record) bool { return r.lease == l }): // news of an earlier hold
		return
	case isRanOut(why):
		n.ranOut(l, why)
	case n.passing != nil: // it may be with its new holder already: the answer to that tells
		n.passing.gone = why
		time.AfterFunc(time.Until(l.Deadline()), func() { // it ends then at the latest
			n.lock()
			n.unlock()
		})
	default:
		n.lost(why)
	}
	n.changed()
}

// expire ends the holds whose time is over. Others may get in then: nobody else tells them,
// since the watchdog finds a lease that is closed.
func (n *name) expire(now time.Time) {
	n.endMargins(now)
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

// ranOut ends the holds on a lease whose time is over.
func (n *name) ranOut(l *watchdog.Lease, why error) {
	for _, r := range slices.Clone(n.in) {
		if r.lease == l {
			n.lose(r, why)
			n.lapsed = append(n.lapsed, r)
		}
	}
	n.endMargins(time.Now())
}

// lose ends a hold that its holder didn't release.
func (n *name) lose(r *record, why error) {
	if !n.drop(r, why) {
		return
	}
	n.stopUnused(r.lease)
	n.finishChangesOf(r)
	if r.pending {
		return // nobody has it yet
	}
	n.remember(r, errs.Lost)
	n.endContext(r, why)
	n.after = append(n.after, func() {
		if !errors.Is(why, errs.ErrClosed) {
			n.Log.Error("holdfast: hold lost", "name", n.title, "owner", r.field, "why", why)
		}
		r.story.Lost(why)
	})
}

// finishChangesOf tells those who wanted to change a hold that it is over.
func (n *name) finishChangesOf(r *record) {
	for _, w := range n.changes {
		if w.record != r {
			continue
		}
		if w.waiter != nil && w.fail == nil { // it wanted to enter again; now it is one like all others
			n.line = slices.Insert(n.line, 0, w.waiter)
			n.departed = slices.DeleteFunc(n.departed, func(o *waiter) bool { return o == w.waiter })
		}
		n.finishChange(w, r.notHeld())
	}
}

// remember notes how the hold of an explicit owner ended, so that an Unlock without a hold can say which kind
// of 'not held' it is.
func (n *name) remember(r *record, reason errs.Reason) {
	if o := r.place.Owner; o != nil {
		n.endings.set(endingKey{n.nameKey, o.ID()}, reason)
	}
}

type endingKey struct {
	nameKey
	owner string
}

// recent is a map that forgets everything when it has some thousand entries.
type recent[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]V
}

func (r *recent[K, V]) get(key K) V {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.entries[key]
}

func (r *recent[K, V]) set(key K, value V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.entries == nil || len(r.entries) >= 4096 {
		r.entries = make(map[K]V)
	}
	r.entries[key] = value
}

// keyIsGone: Redis says that this client doesn't have the name. If its lease has run out by now,
// that is no loss for a caller that had left before: see settle.
func (n *name) keyIsGone() {
	n.expire(time.Now())
	if n.ours {
		n.lost(n.errGone())
	}
}

// Drain implements hold.Keeper: it releases all holds. Each name is a request in flight until Redis has
// confirmed that nothing of this client is left there.
func (ns *names) Drain(ctx context.Context) error {
	all := ns.all()
	return errors.Join(task.Each(len(all), core.DrainConcurrency, func(i int) error { return all[i].drain(ctx) })...)
}

// drain releases the holds of one name concurrently.
func (n *name) drain(ctx context.Context) (failed error) {
	for holds := n.toDrain(); len(holds) > 0; holds = n.toDrain() {
		if ctx.Err() != nil {
			return errors.Join(failed, fmt.Errorf("%w: %s is left to its lease: %w", errs.ErrUncertain, errs.Quote(n.title), script.ContextError(ctx)))
		}
		each := task.Each(len(holds), len(holds), func(i int) error { return n.release(ctx, holds[i]) })
		each = slices.DeleteFunc(each, func(err error) bool { return errors.Is(err, errs.ErrNotHeld) })
		failed = cmp.Or(failed, cmp.Or(each...)) // they share their commands, and so their errors
	}
	return failed
}

// toDrain returns the holds to release now: those acquired after the latest one that releases itself. If
// there are none, the context of that one ends.
func (n *name) toDrain() (holds []*record) {
	n.mu.Lock()
	defer n.unlock()
	if n.running || len(n.lapsed) > 0 { // its goroutine waits for nothing any more
		n.lapsed = nil // live holds get no margin from Shutdown either
		n.changed()
	}
	for _, r := range slices.Backward(n.in) {
		if !r.kind.HolderReleases {
			holds = append(holds, r)
			continue
		}
		if len(holds) == 0 {
			r.closing = true
			n.endContext(r, errs.ErrClosed)
		}
		break
	}
	return holds
}

// lastPlaces is how long Abandon waits for those who leave a Queue.
const lastPlaces = time.Second

// Abandon implements hold.Keeper: it ends all holds here; in Redis they are left to expire.
func (ns *names) Abandon() {
	places := false // those who wait are told; their places should go with them
	for _, n := range ns.all() {
		n.mu.Lock()
		places = places || n.conversation != nil && len(n.departed) > 0 || slices.ContainsFunc(n.line, func(w *waiter) bool { return w.spot != "" })
		if n.abandoned = n.isHeld(); n.abandoned {
			n.lapsed = nil
			n.finishAll(n.changes, errs.ErrClosed) // of holds beside these
			n.loseAll(errs.ErrClosed)
		}
		if n.running {
			n.changed()
		}
		n.users.Add(1) // until endUse
		n.unlock()
		n.endUse()
	}
	if places {
		ns.WaitIdle(context.Background(), lastPlaces)
	}
}

// all are the present names.
func (ns *names) all() []*name {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return slices.Collect(maps.Values(ns.byKey))
}
