package sched

import "time"

// never is the end of a wait that has no limit.
var never = time.Unix(1<<40, 0)

// Ticket is what a client knows about its place in one queue. It subscribes to the channels that the place calls for,
// and says when the next attempt is due. Its owner's mutex guards it.
type Ticket struct {
	scheduler *Scheduler
	wake      func()

	place     Place
	repliedAt time.Time // of the last refusal

	// Of the callers since the last Close.
	usefulUntil time.Time // the latest time at which one could still finish its work
	waitsUntil  time.Time
	sentUntil   time.Time // usefulUntil as of the last attempt

	own, shared *listener // nil unless it listens, or is about to
}

// NewTicket returns the ticket of a client that isn't queued yet. wake must cause an attempt. It is called on
// another goroutine, possibly even after Close.
func (s *Scheduler) NewTicket(wake func()) Ticket { return Ticket{scheduler: s, wake: wake} }

// IsBehind reports whether other clients were ahead at the last reply.
func (t *Ticket) IsBehind() bool { return t.place > Front }

// IsQueued reports whether Redis had the ticket at the last reply.
func (t *Ticket) IsQueued() bool { return t.place >= Front }

// AddCaller records a caller that waits. need is how long it takes from its grant on, and waitEnd is zero if only
// the deadline limits its wait.
func (t *Ticket) AddCaller(deadline Deadline, need time.Duration, waitEnd time.Time) {
	if useful := firstOf(deadline.NearAt(need), waitEnd); useful.After(t.usefulUntil) {
		t.usefulUntil = useful
	}
	if end := firstOf(deadline.at, waitEnd); end.After(t.waitsUntil) {
		t.waitsUntil = end
	}
}

// firstOf returns the earlier of two limits. A zero one is never reached.
func firstOf(a, b time.Time) time.Time {
	first := never
	for _, limit := range [...]time.Time{a, b} {
		if !limit.IsZero() && limit.Before(first) {
			first = limit
		}
	}
	return first
}

// Attempt returns the arguments of an attempt that is sent now. demand is how many permits all callers want.
func (t *Ticket) Attempt(now time.Time, name Name, mode Mode, demand int64) Request {
	s := t.scheduler
	_, life := s.pace(name)
	r := s.Request(name, mode)
	r.demand = demand
	r.useful, r.expires = min(t.usefulUntil.Sub(now), life), min(t.waitsUntil.Sub(now), life)
	r.own = t.own.isConfirmed() && s.CountsSubscribers()
	t.sentUntil = t.usefulUntil
	return r
}

// pace returns the longest time between two attempts, and how long a ticket lasts without one. A ticket that can hold
// others back is refreshed sooner, so that one of a failed client is gone within the poll interval.
func (s *Scheduler) pace(name Name) (poll, life time.Duration) {
	const slack, longest = time.Second, 24 * time.Hour
	if name.Timed {
		poll = min(s.Poll-s.Poll/5, longest)
		return poll, poll + slack
	}
	return s.Poll, 3*min(s.Poll, longest) + slack
}

// Leave returns the arguments of a command that removes the ticket. It must be sent if the ticket is queued when
// its last caller has left, so that the next client becomes the front.
func (t *Ticket) Leave(name Name) Request {
	t.place = Unqueued
	return t.scheduler.Request(name, Leave)
}

// OnReply records the status of an attempt.
func (t *Ticket) OnReply(status Status) { t.place = status.Place }

// Await is called after OnReply if the attempt was refused and callers still wait. It subscribes, and returns how
// long to wait for a message before the next attempt. ttl is when the name becomes available without a release, or
// negative if that isn't known.
func (t *Ticket) Await(now time.Time, name Name, status Status, ttl time.Duration) time.Duration {
	s, previous := t.scheduler, t.repliedAt
	t.repliedAt = now
	if status.OfferEnds > 0 && (ttl < 0 || status.OfferEnds < ttl) {
		ttl = status.OfferEnds
	}
	t.subscribe(now, name, status, ttl)
	poll := s.Poll
	if t.IsQueued() {
		poll, _ = s.pace(name)
	}
	if status.DueIn > 0 { // an offer takes a round trip, and a limiter never makes up for the time that a permit is idle
		poll = min(poll, status.DueIn+rounding)
	}
	if ttl < 0 || ttl >= poll {
		return poll
	}
	wait := max(ttl, time.Millisecond) + rounding
	if !t.IsBehind() {
		return min(wait, poll)
	}
	// Behind the front, this attempt is only for the case that the clients ahead have failed, so it allows each of them
	// its round trips. It must be rare while they are served: then each but the first also gets a ttl, up to a grace.
	gap := Gap(s.RoundTrip())
	each := gap
	if now.Sub(previous) < s.Poll/2 || previous.IsZero() {
		each = min(gap+ttl, s.grace())
	}
	return min(wait+gap+min(time.Duration(t.place-Front-1), poll/each+1)*each, poll)
}

// subscribe listens on the shared channel if the client is the front or has no ticket. While the queue moves, the
// front delays that, because it would cost three commands for each grant. The client's own channel is for offers, and
// for moving up. The front of a limiter needs it for permits that are given back, unless its own are due soon.
func (t *Ticket) subscribe(now time.Time, name Name, status Status, ttl time.Duration) {
	s, startAt := t.scheduler, now.Add(status.ListenIn)
	isDelayed := t.shared != nil && t.shared.startAt.After(now)
	if t.place > Front || isDelayed {
		t.shared.stop()
		t.shared = nil
	}
	if t.shared == nil && t.place <= Front && !name.Timed && name.Channel != "" {
		t.shared = s.listen(name.Channel, startAt, t.wake, func() func() {
			s.countListener(name.Channel, 1)
			return func() { time.AfterFunc(Linger, func() { s.countListener(name.Channel, -1) }) }
		})
	}
	waitsLong := name.Timed && t.place == Front && ttl > minGrace
	if t.own == nil && (t.place > Front || waitsLong || t.shared != nil && t.shared.startAt.After(now)) {
		t.own = s.listen(name.Channel+":holdfast:{"+s.ClientID+name.Variant+"}", now, t.wake, nil)
	}
}

// RefreshAt returns when an attempt must tell Redis about callers that have arrived since the last one, before the
// ticket is passed over. It returns the zero time if there is no need.
func (t *Ticket) RefreshAt() time.Time {
	if !t.IsQueued() || !t.usefulUntil.After(t.sentUntil) {
		return time.Time{}
	}
	return t.sentUntil.Add(-Gap(t.scheduler.RoundTrip()))
}

// Close ends the subscriptions and forgets the callers, when the last of them has left. The ticket can be used again.
func (t *Ticket) Close() {
	t.own.stop()
	t.shared.stop()
	*t = Ticket{scheduler: t.scheduler, wake: t.wake, place: t.place}
}
