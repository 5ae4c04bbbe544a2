package lock

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Answers of a lock's scripts: {code, server's time, …}, with 0 in the place of a time that nobody asked for. See also
// command.read.
const (
	codeNotHeld = 0 // this client doesn't hold it; nothing was written
	codeOK      = 1 // take, keep, pass: {…, time left, token}; free, force: {…, listeners}
	codeBusy    = 2 // somebody else has it: {…, time left, who}, negative without expiry
	late        = 3 // the request came after its end, or didn't know the time
	old         = 4 // a later request of this client was there before
	foreign     = 5 // the key is a hash, but none of this kind of lock
	badToken    = 6 // the token's key holds none that could still grow
)

// answer is what a script returned.
type answer struct {
	code int64
	now  int64
	left int64 // ms, or listeners
	more int64 // token
	who  string
}

// remaining is the time left; -1 without an expiry.
func (a answer) remaining() time.Duration { return max(time.Duration(a.left)*time.Millisecond, -1) }

func parse(r script.Reply) answer {
	var a answer
	list, _ := r.Val.([]any)
	for i, to := range []*int64{&a.code, &a.now, &a.left, &a.more} {
		if i < len(list) {
			*to, _ = list[i].(int64)
		}
	}
	if len(list) > 3 {
		a.who, _ = list[3].(string)
	}
	if a.who != "" && !isHolder(a.who) {
		a.code = foreign
	}
	return a
}

// read reads the answer to a command. Where one number says it all, a script that is done returns only
// that: a take the server's time, a free how many listen. A list costs Redis a tenth more.
func (c *command) read(r script.Reply) answer {
	switch number, isNumber := r.Val.(int64); {
	case !isNumber:
		return parse(r)
	case c.grants:
		return answer{code: codeOK, now: number, left: min(c.state.Deadline-number, c.state.Lease.Milliseconds())}
	default:
		return answer{code: codeOK, left: number}
	}
}

// isHolder reports whether a lock may have written a field: all holders have a client and an owner.
func isHolder(field string) bool { return strings.Contains(field, ":") }

// isDone reports whether a script did what it was asked for.
func isDone(val any) bool { return (&command{}).read(script.Reply{Val: val}).code == codeOK }

// hear takes in what became of a command: first what holds for all, then, under mu, by the command's own function.
func (n *name) hear(c *command, reply script.Reply) {
	a := c.read(reply)
	if a.now > 0 {
		n.Runner.Clocks.Observe(n.key, a.now, reply.SentAt, time.Now())
	}
	if c.waiter != nil && a.code == codeBusy && c.waiter.kind.Backoff != nil {
		c.askDelay(n.refusals + 1) // a user's function: not under mu
	}
	n.mu.Lock()
	defer n.unlock()
	switch {
	case reply.Err == nil:
		n.failure, n.failing, n.warned, n.pause, n.retryAt = nil, time.Time{}, false, 0, time.Time{}
		if a.code == late || a.code == old { // the time is known now, the next number is larger
			n.askAgainForAll()
			return
		}
	case reply.ShouldRetry():
		n.failure = reply.Err
		n.logFailure(reply.Err)
		n.retryAt = time.Now().Add(n.pause.Next(reply.SentAt, reply.Err))
	}
	c.onAnswer(n, c, reply, a)
}

// askDelay asks how long a waiter sleeps. A panic is the caller's, who is told.
func (c *command) askDelay(refusals int) {
	defer func() { c.panic = recover() }()
	c.delay = c.waiter.kind.Backoff(refusals)
}

// askAgainForAll has everybody asked for again: a command had no answer.
func (n *name) askAgainForAll() {
	for _, w := range n.line {
		w.asked = false
	}
}

// heardTake takes in the answer to a take. It needs mu, as all these do.
func (n *name) heardTake(c *command, reply script.Reply, a answer) {
	w := c.waiter
	w.doubts = w.doubts && reply.Err != nil // only an answer ends the doubt
	for _, o := range n.line {
		o.heard = o.heard || o.asked && reply.Err == nil
	}
	switch {
	case reply.Err != nil:
		n.takeFailed(c, reply)
	case a.code == codeOK:
		n.granted(c, reply.SentAt, a)
	case a.code == codeBusy:
		n.refused(c, a.remaining(), a.who)
	case a.code == codeNotHeld && w.handle != "": // it is taken up already, or has run out
		n.refuse(w, n.errNotHeld(errs.Lost))
	case a.code == codeNotHeld: // what this client has beside
		n.keyIsGone()
	case a.code == foreign:
		n.refuse(w, errForeign)
	case a.code == badToken:
		n.refuse(w, errToken)
	}
}

// takeFailed: a take had no answer, or an error for one.
func (n *name) takeFailed(c *command, reply script.Reply) {
	w := c.waiter
	n.askAgainForAll()
	ran := reply.MaybeRan || reply.PartiallyRan
	if ran && w.queued != nil {
		w.doubts = true
		n.comesLate(w, reply.SentAt.Add(max(c.state.Lease, shortest)+deadlineSlack))
	}
	switch {
	case ran && n.ours:
		n.told = unknown
	case ran && w.queued == nil: // else its place, or what it got, goes when it leaves
		n.mayStand = later(n.mayStand, reply.SentAt.Add(c.state.Lease))
		n.doubt = true        // it may have ended what this client had before
		n.askAt = time.Time{} // a caller that waits gets what it may have taken
	}
	err := n.explainAnswer("lock", reply.Err)
	unconfirmed := errors.Is(err, errs.ErrNotReplicated)
	switch {
	case !unconfirmed && !reply.PartiallyRan:
		if !reply.ShouldRetry() || errors.Is(err, errs.ErrDenied) && time.Since(n.failing) > n.CommandTimeout { // an error that nobody knows stays
			n.refuse(w, err)
		}
	// What was written is undone first: nothing is left when the caller learns of it.
	case !n.leaveLine(w):
	case unconfirmed && w.handle != "": // the handle stays good
		n.putBack(w, err)
	case w.queued != nil:
		w.fail = err
		n.departed = append(n.departed, w)
	default:
		n.addChange(&change{waiter: w, fail: err})
	}
}

// granted: Redis says that the name is this client's. It becomes ours, the caller enters, its hold is given
// its lease, and it is told. The early returns are for grants that nobody can use.
func (n *name) granted(c *command, asked time.Time, a answer) {
	w, left := c.waiter, a.remaining()
	shared := w.kind.Queue != nil && w.kind.Queue.SharedHolderID && w.handle == ""
	if n.ours && !shared && c.state.HolderID != n.field { // else Redis would have refused it
		n.keyIsGone()
	}
	waits, stale := slices.Contains(n.line, w), w.isStale(asked, left)
	if stale && waits && w.queued != nil && !shared { // it keeps its turn, and asks again
		w.stale++
		w.doubts = true
		return
	}
	if !n.ours {
		n.becomeOurs(c, asked, left)
		if shared && c.state.CurrentHolderID != "" {
			n.field = c.state.CurrentHolderID
		}
	}
	n.told = c.state.counts()
	n.refusals, n.askAt = 0, time.Time{}
	if !waits || stale || n.isClosing() { // it has left, or the grant came too late to be trusted: see next
		w.stale++
		if w.handle != "" { // the handle stays good
			n.putBack(w, nil)
		}
		return
	}
	outer, ok, _ := n.mayEnter(&w.place, w.kind.Mode)
	if !ok && w.handle == "" { // a sibling has entered in memory meanwhile
		w.asked = false
		return
	}
	n.leaveLine(w)
	if n.passing != nil && n.passing.change != nil && len(n.in) > 0 { // both have one holder in Redis
		n.endPass(n.errInsideDetached(len(n.in) + 1))
	}
	r := n.enter(w, outer, max(a.more, w.token), time.Now())
	n.giveLease(r, w, asked, a)
	w.finish(r, nil)
	for _, o := range slices.Clone(n.line) {
		if o.once && o.asked {
			if _, ok, _ := n.mayEnter(&o.place, o.kind.Mode); !ok {
				n.refuse(o, n.errRefused(o, left, n.field))
			}
		}
	}
}

// becomeOurs notes that this client has the name from now on, and forgets how it had it before.
func (n *name) becomeOurs(c *command, asked time.Time, left time.Duration) {
	n.ours, n.doubt, n.mayStand = true, false, time.Time{}
	n.longest, n.stays = max(c.state.Lease, left), 0
	if n.turnEnds = asked.Add(handoffSlice); asked.Sub(n.besideJava) < time.Second {
		n.turnEnds = asked.Add(shortTurn)
	}
	n.kind, n.field, n.kept, n.lasts = c.waiter.kind, c.state.HolderID, nil, time.Time{}
}

// staleTries is how often a grant that came too late is asked for again.
const staleTries = 3

// isStale reports whether a grant is to be asked for again: little of its lease is left, because
// the answer came late, or because the server's clock had jumped ahead of what this client knew.
func (w *waiter) isStale(asked time.Time, left time.Duration) bool {
	left = w.usable(left)
	short := left < w.lease/4 || time.Since(asked) >= left-lease.Margin(left)
	return short && w.lease >= 10*lease.Margin(w.lease) && w.stale < staleTries
}

// usable is how much of the time that a key has left is for w: a fixed lease ends when it should.
func (w *waiter) usable(left time.Duration) time.Duration {
	if w.renewed {
		return left
	}
	return min(left, w.lease)
}

// refused: somebody else has the name.
func (n *name) refused(c *command, left time.Duration, who string) {
	w := c.waiter
	n.refusals++
	n.remaining, n.takenBy = left, who
	if who != "" && !strings.Contains(who, "/") && !strings.Contains(who, ":detached:") { // ids of our clients have a label
		n.besideJava = time.Now()
	}
	switch {
	case w.queued == nil:
	case w.once:
		n.refuse(w, n.errRefused(w, left, who))
		return
	default:
		n.waitInQueue(w, left)
		return
	}
	if !n.ours {
		n.mayStand, n.doubt = time.Time{}, false
	}
	longest := n.Waits.Poll
	if w.kind.Backoff != nil {
		longest = c.delay
		if c.panic != nil {
			n.refuse(w, panicked{c.panic})
		}
	} else if n.sub == nil && slices.ContainsFunc(n.line, func(o *waiter) bool { return o.waits && o.queued == nil }) {
		// Not only for the one that asked: it may go now, while others wait.
		n.sub = n.Waits.Subscribe(w.kind.Channel(n.key))
	}
	n.askAt = askAgainAt(longest, left)
	for _, o := range slices.Clone(n.line) {
		if o.once && o.asked && o.queued == nil { // in a Queue its own answer counts
			n.refuse(o, n.errRefused(o, left, who))
		}
	}
}

// askAgainAt is when to ask again after a refusal: after longest, or when the time is over that the holder has left.
func askAgainAt(longest, left time.Duration) time.Time {
	if left >= 0 {
		longest = min(longest, left+time.Millisecond)
	}
	return time.Now().Add(max(longest, time.Millisecond))
}

// refuse ends the wait of one in line.
func (n *name) refuse(w *waiter, err error) {
	if n.leaveLine(w) {
		n.leavePlace(w)
		w.finish(nil, err)
	}
}

// refuseAll ends the wait of all in line.
func (n *name) refuseAll(err error) {
	for _, w := range slices.Clone(n.line) {
		n.refuse(w, n.explainAnswer("lock", err))
	}
}

// enter makes a hold.
func (n *name) enter(w *waiter, outer *record, token int64, now time.Time) *record {
	r := &record{name: n, kind: w.kind, place: w.place, since: now, where: w.where, field: n.field, outer: outer, token: token}
	r.story = n.NewTracker(hold.Subject{Name: n.title, Kind: w.kind.ID, Owner: n.field, Permits: 1}, now)
	n.in = append(n.in, r)
	return r
}

// giveLease gives a hold its lease: the time left that an answer tells, from asked.
func (n *name) giveLease(r *record, w *waiter, asked time.Time, a answer) {
	left := a.remaining()
	before := r.lease // of the hold that let it in
	r.stays, r.pending = w.stays, false
	if w.atLeast > 0 && !w.later {
		r.stays = max(r.stays, a.now+w.atLeast.Milliseconds())
	}
	if r.lease = n.kept; !w.renewed || n.kept == nil || !n.kept.Extend(asked, left) {
		r.lease = &watchdog.Lease{Name: n.title, Key: n.key, Kind: w.kind.ID, Field: n.field, Holder: n}
		if w.renewed {
			r.lease.Renew, n.kept = w.kind.Renewal, r.lease
		}
		r.lease.Extend(asked, w.usable(left))
	}
	if w.life()-left > deadlineSlack/2 { // the server's clock was ahead, or the request took long: the time is known now
		n.addChange(&change{record: r, lease: w.lease})
	}
	n.Watchdog.Keep(r.lease)
	n.stopUnused(before)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
