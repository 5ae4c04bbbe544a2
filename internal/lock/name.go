package lock

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
	"github.com/holdfast-go/holdfast/watchdog"
)

// names are all names that one client holds or waits for.
type names struct {
	*core.Services
	number atomic.Uint64 // the last one given to an acquisition

	mu    sync.Mutex // locked before a name's
	byKey map[nameKey]*name

	warnings recent[string, time.Time]      // see warnItself
	endings  recent[endingKey, errs.Reason] // how the last holds of explicit owners ended
}

// isClosing reports whether Shutdown or Close has begun: nothing new is granted.
func (ns *names) isClosing() bool { return task.IsClosed(ns.Waits.Closed) }

type nameKey struct{ key, family string }

// namesOf are the names of a client.
func namesOf(s *core.Services) *names {
	return s.Registry("lock", func() core.Registry {
		return &names{Services: s, byKey: make(map[nameKey]*name)}
	}).(*names)
}

// name is one name as this client knows it: who is in, who waits, and what Redis knows.
// One command of a name is in flight at most; it says how the name is held now, and is
// sent again until Redis has confirmed that, or the lease is over.
type name struct {
	*names
	nameKey
	title string       // as the user wrote it
	users atomic.Int32 // calls in flight

	mu      sync.Mutex
	in      []*record // the holds that are alive, the latest last
	lapsed  []*record // expired holds within their safety margin: see margin.go
	line    []*waiter // callers that want to get in, in the order of their coming
	changes []*change // what Redis has yet to confirm; never changed in place
	alarm   *alarm    // nil unless it is set: see ringAt
	ends    []func()  // see unlock
	after   []func()  // likewise

	// What Redis has of this client.

	kind  *Kind  // by whose scripts it was taken
	field string // the holder there, by the latest take
	ours  bool   // Redis granted it, and no free has been sent since; until that is answered see mayStand
	// abandoned: holds were left to their lease, when the client was closed. Nothing is freed any more.
	abandoned bool
	// doubt: a command without an answer may have freed the name. That it is gone then
	// isn't a loss.
	doubt   bool
	running bool            // the conversation is going on
	told    counts          // the holds that Redis was told of
	kept    *watchdog.Lease // of the holds that are renewed
	// turnEnds is until when this client may hand the name on among its callers.
	turnEnds time.Time
	// longest is the longest lease asked for since the name was free.
	longest time.Duration
	// lasts is until when the key lasts, as far as answers tell.
	lasts time.Time
	// stays is until when the name stays taken for the sake of holds that are over: see record.
	stays int64
	// mayStand: until then something may stand in Redis that nobody here wants.
	mayStand time.Time
	passing  *passing      // a hold on its way to a handle
	astray   []script.Call // they free what handles may hold that nobody was given

	*conversation
}

// conversation is what a name's goroutine remembers between its commands. A name that is only held
// has none: there may be many thousands.
type conversation struct {
	kick       chan struct{} // one slot: tells the goroutine that something has changed
	sub        wait.Subscription
	listening  bool      // the subscription was confirmed
	askAt      time.Time // after a refusal: when to ask again
	yields     time.Time // until then the name is left to other clients
	behind     int       // how many other clients have their turn before this one has it again
	retryAt    time.Time // after a command without an answer: when to send the next
	checkedAt  time.Time // when checkClosed last ran
	pause      script.Backoff
	refusals   int
	besideJava time.Time     // when a client of Redisson was seen to have the name
	remaining  time.Duration // of the holder's lease, at the last refusal
	takenBy    string        // who that was
	failure    error         // why the last command had no answer; nil: it had
	failing    time.Time     // since when
	warned     bool
	departed   []*waiter // callers that are gone, and may have a place in a Queue
	late       []*waiter // callers of whom a request without an answer may come late: see leaveAgain
}

// needConversation sees to it that there is one. It needs mu.
func (n *name) needConversation() {
	if n.conversation == nil {
		n.conversation = &conversation{}
	}
}

// lock takes mu, and ends the holds whose time is over.
func (n *name) lock() {
	n.mu.Lock()
	n.expire(time.Now())
}

// unlock lets go of mu, and then does what must not be done under it. The contexts of holds that are
// over end first: a user's log, or observer, may take its time.
func (n *name) unlock() {
	ends, after := n.ends, n.after
	n.ends, n.after = nil, nil
	n.mu.Unlock()
	for _, f := range append(ends, after...) {
		f()
	}
}

// use returns the name that the lock is on, and keeps it until endUse.
func (l *Lock) use() *name {
	ns, k := l.names, nameKey{l.RedisKey(), l.kind.Layout}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n := ns.byKey[k]
	if n == nil {
		n = &name{names: ns, nameKey: k, title: l.Name()}
		ns.byKey[k] = n
		ns.BeginRequest()
	}
	n.users.Add(1)
	return n
}

// endUse ends a use. The name is forgotten when nobody holds, wants or uses it.
func (n *name) endUse() {
	ns := n.names
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.users.Add(-1) > 0 || n.running {
		return
	}
	if len(n.changes)+len(n.line) == 0 { // else the client was closed meanwhile
		n.conversation = nil
	}
	if !n.isHeld() && ns.byKey[n.nameKey] == n {
		n.stopAlarm()
		delete(ns.byKey, n.nameKey)
		ns.EndRequest()
	}
}

// arrive lets a caller in that comes from inside, or refuses it, or puts a copy of it in line, which it returns: one
// that never waits needs no memory. Then Redis is asked, unless somebody of this client keeps the caller out.
func (n *name) arrive(caller *waiter) (*waiter, error) {
	n.mu.Lock()
	n.expire(caller.began)
	outer, ok, err := n.mayEnter(&caller.place, caller.kind.Mode)
	if err == nil {
		err = n.refusal(caller, ok)
	}
	if err != nil || ok && outer != nil && n.enterAtOnce(caller, outer, caller.began) {
		n.unlock()
		return nil, err
	}
	n.needConversation()
	if len(n.line) == 0 && !n.listening {
		n.askAt = time.Time{} // what an earlier caller was told may be old
	}
	if n.failure == nil {
		n.retryAt = time.Time{} // a release was rejected: a new caller doesn't wait for its retry
	}
	w := new(*caller)
	w.done = make(chan struct{})
	if w.kind.Queue != nil && w.waits {
		w.queued = make(chan struct{})
	}
	n.line = append(n.line, w)
	if w.limit <= 0 || w.limit > deadlockWarnAfter { // after a shorter wait its error says it
		w.warnAt = w.began.Add(deadlockWarnAfter)
	}
	if len(n.in)+len(n.line) > 1 {
		n.ringAt(w.began.Add(min(deadlockWarnAfter, n.Waits.Poll)))
	}
	if ok || w.queued != nil {
		n.speak() // lets go of mu
	} else {
		n.unlock()
	}
	return w, nil
}

// leaveLine takes a waiter out of the line, and reports whether it stood there. It needs mu.
func (n *name) leaveLine(w *waiter) bool {
	i := slices.Index(n.line, w)
	if i >= 0 {
		n.line = slices.Delete(n.line, i, i+1)
	}
	return i >= 0
}

// refusal says why a caller that arrives may neither enter nor wait; nil if it may. It needs mu.
func (n *name) refusal(w *waiter, mayEnter bool) error {
	upgrades := func(w *waiter) bool { return w.kind.Mode == Write && n.innermost(&w.place).around()[Read] > 0 }
	switch {
	case w.nonReentrant && n.innermost(&w.place) != nil:
		return errs.ErrReentry
	case mayEnter:
	case w.once:
		return n.errInside(w)
	case upgrades(w) && slices.ContainsFunc(n.line, upgrades): // two siblings would wait for each other
		return errs.ErrUpgrade
	}
	return nil
}

// record is one hold, as this client knows it. The name's mutex guards what follows its
// empty line.
type record struct {
	name  *name
	kind  *Kind
	place owner.Scope // where the call that took it came from
	lease *watchdog.Lease
	since time.Time     // of the grant
	where hold.CallSite // the line that took it
	field string        // the holder in Redis

	// outer is the hold that let this one in: its owner has entered again.
	outer *record
	token int64
	over  error // why it is over; nil: alive
	end   context.CancelCauseFunc
	out   atomic.Bool // it is over, for those without the mutex; its context may not have ended yet
	// uncounted: it has entered again in memory, less than shortStay ago, and no command counts it. The
	// oldest hold of a name never is.
	uncounted bool
	// pending: it has entered again, and Redis hasn't confirmed that yet.
	pending bool
	leaving bool // a call is about to release it
	closing bool // Shutdown waits for its release: see Kind.ReleasesItself
	// stays is until when the name stays taken for its sake, by the server's clock in ms; 0: not
	// longer than it lasts. See rlock.AtLeast.
	stays int64
	story *core.Tracker // nil if nobody observes
	young *Hold         // what its caller got, until that is watched: see newHeld
	watch runtime.Cleanup
}

func (r *record) alive() bool { return r.over == nil }

// counts are numbers of holds, by Mode.
type counts [2]int

// unknown is what Redis was told, after a command without an answer.
var unknown = counts{-1, -1}

// around counts a hold, and those through which it has entered, as far as they are alive.
func (r *record) around() (holds counts) {
	for ; r != nil; r = r.outer {
		if r.alive() {
			holds[r.kind.Mode]++
		}
	}
	return holds
}

// mayEnter reports whether a call from p may enter in this mode beside those who are in:
// each of them that would keep it out has to be one that it comes from. outer is the
// innermost of these. The error is ErrUpgrade where a reader wants to write: it would
// wait for itself.
func (n *name) mayEnter(p *owner.Scope, mode Mode) (outer *record, ok bool, err error) {
	if !n.isHeld() {
		return nil, true, nil
	}
	var all counts
	for _, r := range n.lapsed {
		all[r.kind.Mode]++
	}
	for _, r := range n.in {
		all[r.kind.Mode]++
	}
	outer = n.innermost(p)
	switch own := outer.around(); {
	case mode == Read:
		return outer, own[Write] == all[Write], nil
	case own[Read] > 0 && own[Write] == 0:
		return outer, false, errs.ErrUpgrade
	default:
		return outer, own == all, nil
	}
}

// innermost is the hold of n, still alive, that a place is inside of: the latest that was
// taken directly as its explicit owner, or the nearest that its context comes from.
func (n *name) innermost(p *owner.Scope) *record {
	for _, r := range slices.Backward(n.in) {
		if p.Owner.Same(r.place.Owner) {
			return r
		}
	}
	r := n.nearest(p)
	for r != nil && !r.alive() {
		r = r.outer
	}
	return r
}

// nearest is the nearest hold of n that a context comes from, alive or not.
func (n *name) nearest(p *owner.Scope) *record {
	for _, h := range p.Holds {
		if r, ok := h.(*record); ok && r.name.names == n.names && r.name.nameKey == n.nameKey { // a name is forgotten, and made anew
			return r
		}
	}
	for _, h := range p.Holds { // only now further out: a quorum's context is inside several holds at once
		if r := n.nearest(h.Scope()); r != nil {
			return r
		}
	}
	return nil
}

// Scope implements owner.Hold.
func (r *record) Scope() *owner.Scope { return &r.place }
