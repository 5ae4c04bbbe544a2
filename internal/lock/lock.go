// Package lock is what all kinds of locks do alike. Memory decides who of this client is
// in and who is next; Redis decides which client has the name.
//
//	lock.go    Lock and TryLock: from the call to the hold
//	name.go    a name as this client knows it: who is in, and who may enter beside them
//	talk.go    the name's conversation with Redis: what to send next
//	hear.go    what the answer to a take means
//	wait.go    the caller waits for that, or leaves
//	hold.go    what a holder does: Unlock, Extend, the hold's context
//	change.go  it waits until Redis has confirmed that: the answers to keep and free
//	turn.go    handing on within a client, and entering again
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
	"time"

	"github.com/holdfast-go/holdfast/internal/event"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/owner"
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

// Lock waits until it has the lock or ctx ends: see rlock.Locker.
func (l *Lock) Lock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.acquire(ctx, opts, true, hold.Handle{})
}

// TryLock asks once, or for as long as Wait says.
func (l *Lock) TryLock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.acquire(ctx, opts, false, hold.Handle{})
}

// acquire has all the steps of a Lock call, in their order.
func (l *Lock) acquire(ctx context.Context, opts []hold.Option, forever bool, from hold.Handle) (h hold.Impl, err error) {
	if err := l.Valid(ctx, "lock"); err != nil {
		return nil, err
	}
	o, err := hold.Collect(opts)
	if err != nil {
		return nil, err
	}
	if o.Caller == 0 {
		o.Caller = hold.CallerAt(3) // behind Lock, and the method of rlock or relection
	}
	place := owner.At(ctx)
	if err := place.Owner.Check(); err != nil {
		return nil, err
	}
	waits := from.Field == "" && (forever && !o.WaitSet || o.Wait > 0)
	w := &waiter{
		kind: l.kind, place: *place, lease: l.Lease, renewed: !o.LeaseSet, atLeast: o.AtLeast, later: o.Later, began: time.Now(), where: o.Caller,
		nonReentrant: l.nonReentrant, waits: waits, once: !waits, limit: o.Wait, handle: from,
	}
	if o.LeaseSet {
		w.lease = o.Lease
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
	if err := n.ended(ctx, n.title); err != nil {
		return nil, err
	}
	inLine, err := n.arrive(w)
	if inLine {
		err = n.await(ctx, w) // returns at once if arrive has had Redis' answer already
	}
	if errors.Is(err, errPanic) { // else w.panic may still be written
		panic(w.panic)
	}
	if err != nil {
		return nil, l.explain(ctx, err)
	}
	return newHold(ctx, w.record), nil
}

// newHold makes what the caller gets.
func newHold(ctx context.Context, r *record) hold.Impl {
	h := &held{record: r, parent: ctx}
	watchForgotten(h)
	return h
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
	where        hold.Caller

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
	panic  any           // of the user's backoff
	done   chan struct{} // nil until it stands in line
}

// life is how long the key has to last: if this process dies nobody frees it.
func (w *waiter) life() time.Duration { return max(w.lease, w.atLeast) }

func (w *waiter) finish(r *record, err error) {
	w.record, w.err = r, err
	close(w.done)
}

// Site returns where l is.
func (l *Lock) Site() hold.Site {
	return l.Services.Site(l.kind.ID, l.RedisKey(), l.Valid(context.Background(), "lock"))
}
