package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// HeldLock is a hold of this process, for lists.
type HeldLock struct {
	Name  string
	Kind  string
	Owner string    // the holder in Redis
	Since time.Time // of the grant
	Where string    // file and line of the call that took it
}

// holds lists all present holds, the oldest first.
func (ns *names) holds() []HeldLock {
	var all []HeldLock
	for _, n := range ns.all() {
		n.mu.Lock()
		for _, r := range n.in {
			if !r.pending {
				all = append(all, HeldLock{Name: n.title, Kind: r.kind.ID, Owner: r.field, Since: r.since, Where: r.where.String()})
			}
		}
		n.mu.Unlock()
	}
	sort.Slice(all, func(i, j int) bool { return all[i].Since.Before(all[j].Since) })
	return all
}

// Drain implements hold.Keeper: it releases all holds. Each name is a request in flight until Redis has
// confirmed that nothing of this client is left there.
func (ns *names) Drain(ctx context.Context) error {
	ns.draining.Store(true)
	all := ns.all()
	return errors.Join(task.Each(len(all), hold.DrainedAtOnce, func(i int) error { return all[i].drain(ctx) })...)
}

// drain releases the holds of one name, the latest first.
func (n *name) drain(ctx context.Context) (failed error) {
	n.wakeToClose()
	for r := n.latest(); r != nil; r = n.latest() {
		if ctx.Err() != nil {
			return errors.Join(failed, fmt.Errorf("%w: %s is left to its lease: %w", errs.ErrUncertain, errs.Quote(n.title), script.ContextError(ctx)))
		}
		if r.kind.ReleasesItself {
			n.askToRelease(r)
			break
		}
		if err := n.release(ctx, r); !errors.Is(err, errs.ErrNotHeld) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// askToRelease ends the context of a hold, which stays held.
func (n *name) askToRelease(r *record) {
	n.mu.Lock()
	defer n.unlock()
	r.closing = true
	n.endContext(r, errs.ErrClosed)
}

// wakeToClose has the name's goroutine see that the client is about to close: nothing is waited for.
func (n *name) wakeToClose() {
	n.mu.Lock()
	defer n.unlock()
	if n.running {
		n.changed()
	}
}

func (n *name) latest() *record {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.in) == 0 {
		return nil
	}
	return n.in[len(n.in)-1]
}

// lastPlaces is how long Abandon waits for those who leave a Queue.
const lastPlaces = time.Second

// Abandon implements hold.Keeper: it ends all holds here; in Redis they are left to expire.
func (ns *names) Abandon() {
	ns.draining.Store(true)
	places := false // those who wait are told; their places should go with them
	for _, n := range ns.all() {
		n.mu.Lock()
		places = places || n.conversation != nil && len(n.departed) > 0 || slices.ContainsFunc(n.line, func(w *waiter) bool { return w.spot != "" })
		if n.abandoned = len(n.in) > 0; n.abandoned {
			for _, w := range slices.Clone(n.changes) { // of holds beside these
				n.finishChange(w, errs.ErrClosed)
			}
		}
		for len(n.in) > 0 {
			n.lose(n.in[len(n.in)-1], errs.ErrClosed)
		}
		n.users++ // until endUse
		n.unlock()
		n.wakeToClose()
		n.endUse()
	}
	if places {
		ns.Settle(context.Background(), lastPlaces)
	}
}

// Holds are all present holds of a client, the oldest first.
func Holds(s *hold.Services) []HeldLock { return namesOf(s).holds() }

// IsOurs reports, without asking Redis, whether somebody of this client holds the name as this kind
// of lock, and wasn't asked to release it.
func (l *Lock) IsOurs() bool {
	n := l.use()
	defer n.endUse()
	n.mu.Lock()
	defer n.unlock()
	n.expire(time.Now())
	return slices.ContainsFunc(n.in, func(r *record) bool { return r.kind == l.kind && !r.closing })
}

// HolderID is the part behind the client's id of who holds the innermost lock that ctx comes
// from, and whether it comes from one.
func HolderID(ctx context.Context) (string, bool) {
	r, _ := owner.At(ctx).Inside.(*record)
	if r == nil {
		return "", false
	}
	_, id, _ := strings.Cut(r.field, ":")
	return id, true
}
