package lock

import "time"

const (
	// handoffSlice is how long a client hands a name on among its own callers before it frees it in
	// Redis, so that other clients get their share.
	handoffSlice = 10 * time.Millisecond
	// shortTurn is the same beside Redisson, which hands nothing on: each of its callers frees the
	// name for all.
	shortTurn = time.Millisecond
	// yieldTime is how long it then leaves the name to them.
	yieldTime = 2 * time.Millisecond
	// reentrySyncDelay is how long a caller that has entered again is inside before Redis is told.
	reentrySyncDelay = 10 * time.Millisecond
)

// handOn lets the next in line in, in memory, when the last hold is released: Redis knows
// the name as this client's, and the next command confirms that it was so all the time. It
// returns false where Redis has to be asked: the turn is over, the lease isn't renewed or has
// little left, or one of the two needs a holder or a fencing token of its own.
func (n *name) handOn(r *record) bool {
	if !n.ours || n.isHeld() || len(n.line) == 0 || n.passing != nil || r.lease != n.kept || n.kept == nil {
		return false
	}
	now, w := time.Now(), n.line[0]
	switch {
	case !r.kind.handsOn() || !w.kind.handsOn() || !w.renewed || w.handle != "",
		r.place.Owner != nil || w.place.Owner != nil,
		w.atLeast > 0 || n.staysUntil() > 0,
		now.After(n.turnEnds) || !n.trusted(now),
		n.isClosing():
		return false
	}
	n.line = n.line[1:]
	n.kind = w.kind
	next := n.enter(w, nil, 0, now)
	next.lease = n.kept
	w.finish(next, nil)
	return true
}

// handsOn reports whether a hold of this kind is nothing but the name: no place in a Queue, no
// fencing token.
func (k *Kind) handsOn() bool { return k.Queue == nil && k.TokenKey == nil }

// trusted reports whether another hold may stand on the lease that is renewed: enough of it is
// left, and no replica has to confirm each hold.
func (n *name) trusted(now time.Time) bool {
	return n.ours && n.Runner.Replicas.N == 0 && n.kept != nil && n.kept.Left(now) >= n.Lease/2
}

// enterAtOnce lets a caller in that comes from inside outer, without a word of Redis. Redis is
// told a moment later how many holds there are, and not at all if this one is over by then.
func (n *name) enterAtOnce(w *waiter, outer *record, now time.Time) bool {
	shared := w.kind.Queue != nil && w.kind.Queue.SharedHolderID // Redis knows its readers from its writers
	if outer.pending || outer.lease != n.kept || shared || !w.renewed || w.atLeast > 0 || w.handle != "" || n.passing != nil || !n.trusted(now) {
		return false
	}
	token, ok := n.tokenFor(w)
	if !ok {
		return false
	}
	r := n.enter(w, outer, token, now)
	r.lease, r.uncounted = n.kept, true
	w.record = r
	n.ringAt(now.Add(reentrySyncDelay))
	return true
}

// enterAgain lets a caller in that comes from inside. Redis has to confirm it.
func (n *name) enterAgain(w *waiter, outer *record, token int64) {
	r := n.enter(w, outer, token, time.Now())
	r.lease, r.pending = outer.lease, true // until Redis has answered
	n.addChange(&change{record: r, waiter: w, lease: w.life()})
}

// tokenFor returns the token of a caller that enters again: that of the holds that are in, if it wants one. ok is
// false if none of them is fenced: then it has to ask Redis.
func (n *name) tokenFor(w *waiter) (token int64, ok bool) {
	if w.kind.TokenKey == nil {
		return 0, true
	}
	for _, r := range n.in {
		token = max(token, r.token)
	}
	return token, token > 0
}
