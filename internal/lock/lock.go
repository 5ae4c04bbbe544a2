// Package lock is what all kinds of locks do alike. Memory decides who of this client is
// in and who is next; Redis decides which client has the name.
//
//	lock.go    Lock and TryLock: from the call to the hold
//	name.go    a name as this client knows it: who is in, and who may enter beside them
//	talk.go    the name's conversation with Redis: what to send next
//	hear.go    what the answers mean
//	turn.go    handing on within a client, and entering again, without a word of Redis
//	hold.go    what a holder does: Unlock, Extend, the hold's context
//	lost.go    holds that end without their holder
//	queue.go   the places in Redis of those who wait in a queue there
//	pass.go    Detach and Resume
//	force.go   what is done to others, and questions
//	keeper.go  the end of a client
//	report.go  errors and warnings
//	kind.go    what kinds of locks differ in
package lock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/event"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Lock is a lock of one kind on one name.
type Lock struct {
	*object.Object
	names        *names
	kind         *Kind
	nonReentrant bool
}

// New makes a lock. It sends nothing.
func New(s *hold.Services, kind *Kind, title string, nonReentrant bool) *Lock {
	return &Lock{object.New(s, title), namesOf(s), kind, nonReentrant}
}

// use returns the name that the lock is on, and keeps it until endUse.
func (l *Lock) use() *name { return l.names.use(l.RedisKey(), l.kind.Family, l.Name()) }

// Lock waits until it has the lock or ctx ends: see rlock.Locker.
func (l *Lock) Lock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.acquire(ctx, opts, true, hold.Handle{})
}

// TryLock asks once, or for as long as Wait says.
func (l *Lock) TryLock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.acquire(ctx, opts, false, hold.Handle{})
}

func (l *Lock) acquire(ctx context.Context, opts []hold.Option, forever bool, from hold.Handle) (h hold.Impl, err error) {
	if err := l.Valid(ctx, "lock"); err != nil {
		return nil, err
	}
	o, err := hold.Collect(opts)
	if err != nil {
		return nil, err
	}
	place := owner.At(ctx)
	if place.Owner != nil {
		if err := place.Owner.Check(); err != nil {
			return nil, err
		}
	}
	waits := from.Field == "" && (forever && !o.WaitSet || o.Wait > 0)
	w := &waiter{
		kind: l.kind, place: *place, lease: l.Lease, renewed: !o.LeaseSet, atLeast: o.AtLeast, later: o.Later, began: time.Now(), where: o.Caller(),
		nonReentrant: l.nonReentrant, waits: waits, once: !waits, limit: o.Wait, handle: from, done: make(chan struct{}),
	}
	if o.LeaseSet {
		w.lease = o.Lease
	}
	if l.kind.Queue != nil && w.waits {
		w.queued = make(chan struct{})
	}
	n := l.use()
	defer n.endUse()
	if l.Observe != nil {
		ended := l.Acquiring(event.Subject{Name: l.Name(), Kind: l.kind.ID, Permits: 1, Context: ctx})
		defer func() {
			if err != nil {
				ended(err)
			} else {
				ended(nil, w.record.story)
			}
		}()
	}
	if err := l.begin(ctx, n, w); err != nil {
		return nil, l.explain(ctx, err)
	}
	err = n.await(ctx, w)         // a caller that has sent the command itself is in already
	if errors.Is(err, errPanic) { // else w.panic may still be written
		panic(w.panic)
	}
	if err != nil {
		return nil, l.explain(ctx, err)
	}
	return newHold(ctx, w.record), nil
}

// begin puts a caller in line, unless it is clear already what it will be told.
func (l *Lock) begin(ctx context.Context, n *name, w *waiter) error {
	if err := n.ended(ctx, n.title); err != nil {
		return err
	}
	n.mu.Lock()
	ask, err := n.arrive(w)
	if ask {
		n.speak()
	} else {
		n.unlock()
	}
	return err
}

// arrive lets a caller in, or puts it in line, and reports whether Redis has to be asked. It needs mu.
func (n *name) arrive(w *waiter) (ask bool, err error) {
	n.expire(w.began)
	outer, ok, err := n.mayEnter(&w.place, w.kind.Mode)
	switch {
	case err != nil:
		return false, err
	case w.nonReentrant && n.innermost(&w.place) != nil:
		return false, errs.ErrReentry
	case ok && outer != nil && n.enterAtOnce(w, outer):
		return false, nil
	}
	n.needConversation()
	switch {
	case ok:
	case w.once:
		return false, n.errInside(w)
	case w.kind.Mode == Write && n.readsInside(&w.place):
		// A sibling that reads and waits to write would wait for this one, too.
		if slices.ContainsFunc(n.line, func(o *waiter) bool { return o.kind.Mode == Write && n.readsInside(&o.place) }) {
			return false, errs.ErrUpgrade
		}
	}
	if len(n.line) == 0 && !n.listening {
		n.askAt = time.Time{} // what an earlier caller was told may be old
	}
	n.line = append(n.line, w)
	return ok || w.queued != nil, nil
}

// waiter is a call of Lock or TryLock.
type waiter struct {
	kind    *Kind
	place   owner.Place
	lease   time.Duration
	renewed bool
	atLeast time.Duration // the name stays taken for so long, see rlock.AtLeast
	later   bool          // that counts from StayFor on
	waits   bool
	once    bool // the next answer decides: it doesn't wait, or no longer
	// nonReentrant: a caller that is in already is told ErrReentry.
	nonReentrant bool
	limit        time.Duration // how long it waits; 0: until its context ends
	handle       hold.Handle   // of a detached hold that it wants to take up
	first        uint64        // the number of the first try of that
	began        time.Time
	where        hold.Stack

	// Guarded by the name's mutex until done is closed.

	spot   string            // in a Queue: by what it stands there
	askAt  time.Time         // in a Queue: when to ask again
	woken  bool              // in a Queue: it was told something after Redis was last asked
	doubts bool              // in a Queue: it may have been granted the name, unheard or too late: see queue
	queued chan struct{}     // in a Queue: closed when sub is there
	sub    wait.Subscription // in a Queue: tells it that it is next
	asked  bool              // Redis was asked after it came
	heard  bool              // and has answered
	stale  int               // grants that came too late
	late   time.Time         // in a Queue: until then a request without an answer may still give it a place
	fail   error             // what it is told once its place in a Queue is given up
	record *record
	err    error
	panic  any // of the user's backoff
	done   chan struct{}
}

// life is how long the key has to last: if this process dies nobody frees it.
func (w *waiter) life() time.Duration { return max(w.lease, w.atLeast) }

func (w *waiter) finish(r *record, err error) {
	w.record, w.err = r, err
	close(w.done)
}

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
	over := time.Time{} // zero: only the context ends the wait
	switch {
	case w.once:
		over = w.began.Add(n.Patience)
	case w.limit > 0:
		over = w.began.Add(w.limit)
	}
	queued, ready, wake := w.queued, (<-chan struct{})(nil), (<-chan struct{})(nil)
	warned, last := false, false
	timer := time.NewTimer(itself)
	defer timer.Stop()
	for {
		next := time.Until(over)
		if !warned && (over.IsZero() || next > itself) {
			next = itself
		}
		if over.IsZero() && warned {
			timer.Stop()
		} else {
			timer.Reset(next)
		}
		select {
		case <-w.done:
			return w.err
		case <-queued:
			queued, ready, wake = nil, w.sub.Ready(), w.sub.Wake()
			continue
		case <-ready:
			ready = nil
			n.askNow(w)
			continue
		case <-wake:
			n.askNow(w)
			continue
		case <-ctx.Done():
			return n.giveUp(w, n.errLeft(ctx, w))
		case <-n.Loop.Closed:
			return n.giveUp(w, n.errLeft(ctx, w))
		case <-timer.C:
		}
		if now := time.Now(); over.IsZero() || now.Before(over) {
			if !warned {
				warned = true
				n.warnItself(w)
			}
			continue
		}
		if more := n.askOnceMore(w, &last); more > 0 {
			over = time.Now().Add(more)
			continue
		}
		return n.giveUp(w, func() error { return n.errOver(w) })
	}
}

// unsubscribe ends the subscription of one in a Queue that is in, or gone.
func (n *name) unsubscribe(w *waiter) {
	n.mu.Lock()
	sub := w.sub
	n.mu.Unlock()
	if sub != nil {
		sub.Close()
	}
}

// askNow has Redis asked for one in a Queue, who may be next.
func (n *name) askNow(w *waiter) {
	n.mu.Lock()
	defer n.unlock()
	w.askAt, w.woken = time.Time{}, true
	n.changed()
}

// askOnceMore returns how much longer a caller stays whose time is over: a release may have gone
// unseen, and a server that has fallen silent since its last answer isn't one that refuses.
func (n *name) askOnceMore(w *waiter, last *bool) time.Duration {
	n.mu.Lock()
	defer n.unlock()
	if *last {
		return 0
	}
	*last = true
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
	for i, o := range n.line {
		if o == w {
			n.line = append(n.line[:i:i], n.line[i+1:]...)
			break
		}
	}
	if matters {
		n.changed()
	}
	return why()
}

// Site returns where l is.
func (l *Lock) Site() hold.Site {
	return l.Services.Site(l.kind.ID, l.RedisKey(), l.Valid(context.Background(), "lock"))
}
