// Package lock is what all kinds of locks do alike. Memory decides who of this client is
// in and who is next; Redis decides which client has the name.
//
//	kind.go    what kinds of locks differ in
//	lock.go    Lock and TryLock: from the call, over the wait, to the hold
//	name.go    a name as this client knows it: who is in, and who may enter beside them
//	talk.go    the name's conversation with Redis: what to send next
//	hear.go    what the answer to a take means
//	hold.go    what a holder does: Unlock, Extend, the hold's context
//	change.go  it waits until Redis has confirmed that: the answers to keep and free
//	turn.go    handing on within a client, and entering again
//	alarm.go   what lasts too long
//	margin.go  expired holds, until their safety margin has passed
//	lost.go    holds that end without their holder, and the end of a client
//	queue.go   the places in Redis of those who wait in a queue there
//	pass.go    Detach and Resume
//	force.go   what is done to others, and questions
//	report.go  errors and warnings
package lock

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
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
func New(s *core.Services, kind *Kind, title string, nonReentrant bool) *Lock {
	return &Lock{object.New(s, title), namesOf(s), kind, nonReentrant}
}

// Acquire has all the steps of a Lock call, in their order: see rlock.Locker. forever: it waits unless opts say
// otherwise. from is a detached hold that it takes up, or zero. where is the user's line, unless opts name one.
func (l *Lock) Acquire(ctx context.Context, opts []hold.Option, forever bool, from hold.Handle, where hold.CallSite) (h hold.Impl, err error) {
	if err := l.Validate(ctx, "lock"); err != nil {
		return nil, err
	}
	o, err := hold.ParseOptions(opts)
	place := owner.ScopeOf(ctx)
	if err := cmp.Or(err, place.Owner.Check()); err != nil {
		return nil, err
	}
	waits := from.HolderID == "" && (forever && !o.WaitSet || o.Wait > 0)
	w := waiter{
		kind: l.kind, place: *place, lease: cmp.Or(o.Lease, l.Svc.Lease), renewed: !o.LeaseSet, atLeast: o.MinHold, later: o.MinHoldDeferred, began: time.Now(), where: cmp.Or(o.CallSite, where),
		nonReentrant: l.nonReentrant, waits: waits, once: !waits, limit: o.Wait, handle: from.HolderID, token: from.Token, stays: from.ReservedUntil,
	}
	n := l.use()
	defer n.endUse()
	if l.Svc.Observe != nil {
		ended := l.Svc.BeginAcquire(hold.Subject{Name: l.Name(), Kind: l.kind.ID, Permits: 1, Context: ctx})
		defer func() { ended(err, cmp.Or(w.record, &record{}).story) }()
	}
	if err := n.Waits.CheckCanceled(ctx, n.title); err != nil {
		return nil, err
	}
	inLine, err := n.arrive(&w)
	if inLine != nil {
		if err = n.await(ctx, inLine); err == nil { // returns at once if arrive has had Redis' answer already
			w.record = inLine.record
		}
	}
	if p, ok := errors.AsType[panicked](err); ok {
		panic(p.value)
	}
	if err != nil {
		return nil, l.explain(ctx, err)
	}
	return n.newHeld(ctx, &w), nil
}

// waiter is a call of Lock or TryLock.
type waiter struct {
	kind    *Kind
	place   owner.Scope
	lease   time.Duration
	renewed bool
	atLeast time.Duration // the name stays taken for so long, see rlock.AtLeast
	later   bool          // that counts from StayFor on
	waits   bool
	once    bool // the next answer decides: it doesn't wait, or no longer
	// nonReentrant: a caller that is in already is told ErrReentry.
	nonReentrant bool
	limit        time.Duration // how long it waits; 0: until its context ends
	began        time.Time
	where        hold.CallSite

	// Of a detached hold that it wants to take up: see hold.Handle.

	handle       string // its holder in Redis
	token, stays int64
	first        uint64 // the number of the first try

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
	warnAt time.Time         // when it is logged that it may wait for itself; zero: it isn't
	record *record
	err    error
	done   chan struct{} // nil until it stands in line
}

// life is how long the key has to last: if this process dies nobody frees it.
func (w *waiter) life() time.Duration { return max(w.lease, w.atLeast) }

func (w *waiter) finish(r *record, err error) {
	w.record, w.err = r, err
	close(w.done)
}

// await waits until a caller is in, or may not wait any longer.
func (n *name) await(ctx context.Context, w *waiter) error {
	if w.queued != nil {
		defer n.unsubscribe(w)
	}
	if task.IsClosed(w.done) {
		if ctx.Err() != nil { // meanwhile
			return n.giveUp(w, n.Waits.CheckCanceled(ctx, n.title))
		}
		return w.err
	}
	var over <-chan time.Time // nil: only the context ends the wait
	switch {
	case w.once:
		over = time.After(n.CommandTimeout - time.Since(w.began))
	case w.limit > 0:
		over = time.After(w.limit - time.Since(w.began))
	}
	var ready, wake <-chan struct{} // in a Queue
	queued := w.queued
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
			return n.giveUp(w, n.Waits.CheckCanceled(ctx, n.title))
		case <-n.Waits.Closed:
			return n.giveUp(w, n.Waits.CheckCanceled(ctx, n.title))
		case <-over:
			more, err := n.timeOut(w)
			if more == 0 {
				return err
			}
			over = time.After(more)
		}
	}
}

// timeOut returns how much longer a caller stays whose time is over, or else the result of its call. Both
// are decided under one hold of the mutex: a local holder that leaves in between would leave no reason to give.
func (n *name) timeOut(w *waiter) (more time.Duration, err error) {
	n.mu.Lock()
	defer n.unlock()
	if task.IsClosed(w.done) {
		return 0, w.err
	}
	if more := n.askOnceMore(w); more > 0 {
		return more, nil
	}
	return 0, n.giveUpLocked(w, nil)
}

// askOnceMore returns how much longer a caller stays whose time is over: a release may have gone
// unseen, and a server that has fallen silent since its last answer isn't one that refuses. It needs mu.
func (n *name) askOnceMore(w *waiter) time.Duration {
	if w.once || n.keptOut(w) {
		return 0
	}
	w.once = true
	defer n.changed()
	if !w.heard && time.Since(w.began) < wait.MinFirstAttempt {
		return max(time.Until(w.began.Add(wait.MinFirstAttempt)), wait.MinLaterAttempt)
	}
	if n.failure != nil {
		return 0
	}
	w.asked, w.heard, w.askAt = false, false, time.Time{}
	return wait.MinLaterAttempt
}

// giveUp takes a caller out of the line. If it got in meanwhile, and nobody told it, its
// hold is released behind it. left is why it leaves; nil: its time is over.
func (n *name) giveUp(w *waiter, left error) error {
	n.mu.Lock()
	defer n.unlock()
	return n.giveUpLocked(w, left)
}

func (n *name) giveUpLocked(w *waiter, left error) error {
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
		return n.errGaveUp(w, left)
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
	n.leaveLine(w)
	n.leavePlace(w)
	if w.first > 0 { // likewise
		n.putBack(w, nil)
	}
	if matters {
		n.changed()
	}
	return n.errGaveUp(w, left)
}
