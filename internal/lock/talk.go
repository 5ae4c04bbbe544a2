package lock

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// shortest is how long a request is good at least: one for a lease of a millisecond
	// would nearly always come late.
	shortest = time.Second
	// deadlineSlack is how much longer a request is good than its lease, so that a slow link, or a
	// clock that isn't known exactly, doesn't cost the lease anything.
	deadlineSlack = 250 * time.Millisecond
)

// command is one that is in flight.
type command struct {
	script   func(Args) script.Call
	state    Args
	waiter   *waiter   // take, pass: who gets in
	changes  []*change // those that the answer confirms
	onAnswer func(*name, *command, script.Reply, answer)
	grants   bool          // it asks for the name, or a lease: that counts only if enough replicas have it
	delay    time.Duration // after a refusal, by Kind.Delay
	panic    any           // of that
}

// changed lets the name's goroutine look again, and starts it if there is none. It needs
// mu. A client that is closed starts nothing: its callers are told.
func (n *name) changed() {
	if n.running {
		task.Wake(n.kick)
	} else {
		n.startTalking(nil)
	}
}

// startTalking starts the name's goroutine, unless the client is closed. It needs mu.
func (n *name) startTalking(first *command) {
	n.needConversation()
	n.kick = make(chan struct{}, 1)
	n.running = n.Tasks.Go(func() { n.talk(first) })
}

// speak does what changed does, for a caller that will wait for the answer. If that comes at once, most likely, the
// caller sends the command itself: to hand it to another goroutine, and the answer back, takes as long
// as Redis does. It needs mu, and lets go of it.
func (n *name) speak() {
	if n.running || n.isClosing() || !n.Runner.CanSendInline() || !n.Tasks.Do(n.speakBriefly) {
		n.changed()
		n.unlock()
	}
}

// speakBriefly sends one command on the caller's goroutine. It needs mu, and lets go of it.
func (n *name) speakBriefly() {
	n.needConversation()
	n.running = true
	c, _ := n.next(time.Now())
	defer n.stopSpeaking() // also after a panic in the user's log, who may recover from it
	n.unlock()
	if c != nil {
		n.send(c, true)
	}
}

// stopSpeaking ends the caller's part of the conversation. If there is more to say, or to wait for, a goroutine
// does that. When the client is closed there is none: then the caller releases what there is, and asks for
// nothing more.
func (n *name) stopSpeaking() {
	for {
		n.mu.Lock()
		c, until := n.next(time.Now())
		if c == nil && until.IsZero() {
			n.endConversation()
			return
		}
		if n.startTalking(c); n.running || c == nil || c.grants && c.waiter != nil {
			n.unlock()
			return
		}
		n.running = true
		n.unlock()
		n.send(c, true)
	}
}

// talk sends commands until Redis knows how the name is held, and everybody who wants it
// is in or waits for somebody of this client. c is the first; nil: talk finds it.
func (n *name) talk(c *command) {
	for {
		if c != nil {
			n.send(c, false)
		}
		n.mu.Lock()
		var until time.Time
		if c, until = n.next(time.Now()); c == nil && until.IsZero() {
			break
		}
		n.unlock()
		if c == nil && !n.sleep(until) { // the client is closed
			n.mu.Lock()
			n.running = false
			n.mu.Unlock()
			return
		}
	}
	n.endConversation()
}

// endConversation ends the conversation: there is nothing more to say. It needs mu, and lets go of it.
func (n *name) endConversation() {
	n.running = false
	if sub := n.sub; sub != nil && len(n.line) == 0 { // nobody needs it
		n.sub, n.listening = nil, false
		n.after = append(n.after, sub.Close)
	}
	n.users.Add(1) // until endUse
	n.unlock()
	n.endUse()
}

// send sends a command once and takes in the answer. brief: a caller sends it itself.
func (n *name) send(c *command, brief bool) {
	asked := time.Now()
	if c.state.Lease > 0 {
		c.state.Deadline = n.serverTime(asked.Add(max(c.state.Lease, shortest) + deadlineSlack))
	}
	call := c.script(c.state)
	if c.grants {
		call = call.Replicated(isDone)
	}
	call.Inline = brief
	if w := c.waiter; !brief && w != nil && !w.waits && w.atLeast > 0 && w.atLeast < n.CommandTimeout {
		// A try that is repeated after the minimum time of another process would run the job again.
		call = n.Runner.WithShortTimeout(call, asked.Sub(w.began))
	}
	n.hear(c, n.Runner.Once(context.Background(), call))
}

// serverTime is what the server's clock will say at a moment. Until it has answered for the first
// time it is taken to agree with ours: if it is ahead, it says so, and the request is sent again.
func (n *name) serverTime(at time.Time) int64 {
	ms, _ := n.Runner.Clocks.At(n.key, at)
	return ms
}

// sleep waits until something happens, and returns false when the client is closed.
func (n *name) sleep(until time.Time) bool {
	n.mu.Lock()
	sub, listening := n.sub, n.listening
	n.mu.Unlock()
	var ready, wake <-chan struct{}
	if sub != nil {
		wake = sub.Wake()
		if !listening {
			ready = sub.Ready()
		}
	}
	select {
	case <-n.kick:
		return true
	case <-time.After(time.Until(until)):
		return true
	case <-n.Tasks.Done():
		return false
	case <-ready:
	case <-wake:
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listening = n.listening || ready != nil && task.IsClosed(ready)
	n.askAt = n.yields // the news of its own release isn't for this client
	// Others have their turn first: Redis tells all who wait in the same order, so the first would get in again.
	if now := time.Now(); n.behind > 0 && !now.Before(n.yields) {
		n.behind--
		n.askAt = now.Add(handoffSlice + yieldTime)
	}
	return true
}

// next decides what to do: send a command, sleep until a moment, or, where both results
// are zero, nothing. It needs mu.
func (n *name) next(now time.Time) (*command, time.Time) {
	n.expire(now)
	if n.abandoned {
		n.ours, n.mayStand = false, time.Time{}
	}
	newcomer, eager := n.admit()
	queuing, wakeAt := n.queue(now) // this and the next: only where waiters stand in a Queue
	wakeAt = sooner(wakeAt, n.leaveAgain(now))
	if now.Before(n.retryAt) {
		return nil, n.retryAt
	}
	switch {
	case n.passing != nil:
		return n.pass(now), time.Time{}
	// The name is ours, as far as Redis was told.
	case n.ours && !n.isHeld():
		return n.free(now), time.Time{}
	case n.ours && (len(n.changes) > 0 || n.counted() != n.told):
		return n.keep(now), time.Time{}
	// It isn't, but something of ours may stand there.
	case !n.ours && now.Before(n.mayStand) && (len(n.changes) > 0 || n.staysUntil() > 0 || newcomer == nil || newcomer.kind.Queue != nil && newcomer.handle == ""):
		return n.free(now), time.Time{}
	case !n.ours && len(n.changes) > 0: // nothing can stand there any more
		n.settle(n.changes, false)
		return n.next(now)
	// Somebody wants it.
	case queuing != nil && queuing.doubts:
		return n.take(queuing, now), time.Time{}
	case len(n.departed) > 0: // first: those who wait ask again and again
		return n.giveUpPlace(), time.Time{}
	case newcomer != nil && eager: // a single try doesn't wait for askAt
		return n.take(newcomer, now), time.Time{}
	case queuing != nil:
		return n.take(queuing, now), time.Time{}
	case newcomer == nil:
		return nil, wakeAt
	case !now.Before(n.askAt): // a first try ends here: askAt is zero until it is refused
		return n.take(newcomer, now), time.Time{}
	}
	return nil, sooner(wakeAt, n.askAt)
}

// sooner returns the earlier of two moments; zero is none.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// counted are the holds that Redis is to know of.
func (n *name) counted() (holds counts) {
	for _, r := range n.in {
		if !r.uncounted {
			holds[r.kind.Mode]++
		}
	}
	for _, r := range n.lapsed {
		holds[r.kind.Mode]++
	}
	return holds
}

// admit lets those enter again who come from inside, and returns the first of the others
// who may enter, as far as this client can tell. eager: one of them wants an answer that
// is newer than the last one.
func (n *name) admit() (newcomer *waiter, eager bool) {
	for i := 0; i < len(n.line); i++ {
		w := n.line[i]
		outer, ok, err := n.mayEnter(&w.place, w.kind.Mode)
		if outer != nil && w.nonReentrant {
			err = errs.ErrReentry
		}
		inVain := ok && outer != nil && w.handle != "" && w.kind.Mode == Write // a good handle would keep outer out
		if err == nil && (!ok && w.once || inVain) {
			err = n.errInside(w)
		}
		switch token, hasToken := n.tokenFor(w); {
		case err != nil:
			n.refuse(w, err)
			i--
		case ok && outer != nil && n.ours && n.passing == nil && w.handle == "" && hasToken:
			n.leaveLine(w)
			i--
			n.leavePlace(w)
			if n.enterAtOnce(w, outer, time.Now()) {
				close(w.done)
			} else {
				n.enterAgain(w, outer, token)
			}
		case ok && w.queued == nil:
			// A caller that has the handle of a detached hold goes first: nobody else gets in before.
			if newcomer == nil || newcomer.handle == "" && w.handle != "" {
				newcomer = w
			}
			if w.once && !w.asked && !eager {
				eager = true
				if newcomer.asked && !newcomer.asksFor(w) { // another answer to the first in line is none to w
					newcomer = w
				}
			}
		}
	}
	return newcomer, eager
}

// state is how the name is held now, as scripts are told it.
func (n *name) state(kind *Kind, now time.Time) Args {
	holds := n.counted()
	s := Args{Key: n.key, HolderID: n.field, Channel: kind.Channel(n.key), Reads: holds[Read], Writes: holds[Write]}
	for _, r := range n.in {
		s.add(r.kind.Mode, 0, r.remaining(now, n.Lease))
	}
	for _, r := range n.lapsed {
		s.add(r.kind.Mode, 0, lease.Round(max(r.untilLeaseEnd(now), time.Millisecond)))
	}
	s.lasts(n.timeTo(n.staysUntil(), now))
	return s
}

// remaining is how long a hold lasts unless something happens: one that is renewed for a
// whole lease of the client at least.
func (r *record) remaining(now time.Time, whole time.Duration) time.Duration {
	asked, d := r.lease.Present()
	left := lease.Round(max(d-now.Sub(asked), time.Millisecond))
	if r.lease.Renew != nil {
		left = max(left, whole)
	}
	return left
}

// stateWith is how the name is held if w gets in.
func (n *name) stateWith(w *waiter, now time.Time) Args {
	s := n.state(w.kind, now)
	s.add(w.kind.Mode, 1, w.life())
	s.lasts(n.timeTo(w.stays, now))
	if n.ours {
		s.CurrentHolderID = n.field
	}
	return s
}

// staysUntil is until when the name stays taken, whoever has it, by the server's clock in ms; 0: it
// doesn't.
func (n *name) staysUntil() int64 {
	until := n.stays
	for _, r := range n.in {
		until = max(until, r.stays)
	}
	if until > 0 && until > n.serverTime(time.Now()) {
		return until
	}
	return 0
}

// timeTo is how long it is until a moment of the server's clock.
func (n *name) timeTo(until int64, now time.Time) time.Duration {
	if until == 0 {
		return 0
	}
	return time.Duration(until-n.serverTime(now)) * time.Millisecond
}

// newField makes the holder that the next take writes. The number never comes back,
// also for an owner whose id was chosen, and after a try without an answer.
func (ns *names) newField(o *owner.Owner) string {
	id := "go"
	if o != nil {
		id = o.ID()
	}
	return ns.ClientID + ":" + id + ":" + strconv.FormatUint(ns.number.Add(1), 10)
}

// take asks for the name on behalf of w.
func (n *name) take(w *waiter, now time.Time) *command {
	if w.queued != nil {
		return n.takeInTurn(w, now)
	}
	if w.handle != "" && w.first == 0 {
		w.first = n.number.Load() + 1
	}
	if !n.ours {
		n.kind, n.field = w.kind, n.newField(w.place.Owner)
	}
	s := n.stateWith(w, now)
	n.longest = max(n.longest, s.Lease)
	for _, o := range n.line {
		o.asked = o.asked || w.asksFor(o)
	}
	if w.handle != "" {
		takeUp := func(s Args) script.Call {
			s.HolderID, s.CurrentHolderID, s.FirstSeq = w.handle, s.HolderID, w.first
			return w.kind.Transfer(s)
		}
		return &command{script: takeUp, state: s, waiter: w, grants: true, onAnswer: (*name).heardTake}
	}
	if n.ours && w.kind.Queue != nil {
		s.HolderID = n.newField(w.place.Owner)
	}
	return &command{script: w.kind.Acquire, state: s, waiter: w, grants: true, onAnswer: (*name).heardTake}
}

// asksFor reports whether the answer to w is one to o, too. What becomes of a handle concerns
// nobody else, and a caller that wants the name in another way may be told otherwise.
func (w *waiter) asksFor(o *waiter) bool {
	return o == w || w.handle == "" && o.handle == "" && w.kind.ID == o.kind.ID
}

// keep tells Redis how the name is held now.
func (n *name) keep(now time.Time) *command {
	s, grants := n.state(n.kind, now), false
	s.Seq = n.number.Add(1)
	for _, w := range n.changes {
		grants = grants || w.lease > 0
		if w.record != nil {
			s.add(w.record.kind.Mode, 0, w.lease)
		}
	}
	n.longest = max(n.longest, s.Lease)
	return &command{script: n.kind.Update, state: s, changes: n.changes, grants: grants, onAnswer: (*name).heardKeep}
}

// free gives the name back. Until a take is answered nobody is let in.
func (n *name) free(now time.Time) *command {
	if n.ours {
		n.ours = false
		n.mayStand = now.Add(n.longest)
	}
	s := n.state(n.kind, now)
	s.ReservedUntil = n.stays
	return &command{script: n.kind.Release, state: s, changes: n.changes, onAnswer: (*name).heardFree}
}
