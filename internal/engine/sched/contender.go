package sched

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// never is the end of a wait that has no limit.
var never = time.Unix(1<<40, 0)

// Contender is a client that waits for one name. It subscribes to the channels that the place of its ticket calls for,
// and says when the next attempt is due. Its owner's mutex guards it.
type Contender struct {
	scheduler *Scheduler

	name      Name // as of the last attempt
	place     Place
	recovery  recovery
	repliedAt time.Time // of the last refusal

	// Of the callers since the last Close.
	usefulUntil time.Time // the latest time at which one could still finish its work
	waitsUntil  time.Time
	sentUntil   time.Time // usefulUntil as of the last attempt

	poller      *Poller   // nil until it waits
	own, shared *Listener // nil unless it listens, or is about to
}

// NewContender returns a contender without a ticket.
func (s *Scheduler) NewContender() Contender { return Contender{scheduler: s} }

// Name returns what the last attempt was for.
func (c *Contender) Name() Name { return c.name }

// IsBehind reports whether other clients were ahead at the last reply.
func (c *Contender) IsBehind() bool { return c.place > Front }

// IsQueued reports whether Redis had the ticket at the last reply.
func (c *Contender) IsQueued() bool { return c.place >= Front }

// AddCaller records a caller that waits. need is how long it takes from its grant on, and waitEnd is zero if only
// the deadline limits its wait.
func (c *Contender) AddCaller(deadline Deadline, need time.Duration, waitEnd time.Time) {
	c.usefulUntil = task.Later(c.usefulUntil, firstOf(deadline.NearAt(need), waitEnd))
	c.waitsUntil = task.Later(c.waitsUntil, firstOf(deadline.at, waitEnd))
}

// firstOf returns the earlier of two limits. A zero one is never reached.
func firstOf(a, b time.Time) time.Time {
	return task.Sooner(task.Sooner(a, b), never)
}

// Attempt returns the arguments of an attempt that is sent now. demand is how many permits all callers want.
func (c *Contender) Attempt(now time.Time, name Name, mode Mode, demand int64) Request {
	s := c.scheduler
	_, life := s.pace(name)
	r := s.Request(name, mode)
	r.demand = demand
	r.useful = min(c.usefulUntil.Sub(now), life)
	r.expires = min(c.waitsUntil.Sub(now), life)
	r.own = c.own.IsConfirmed() && s.CountsSubscribers()
	if c.sentUntil.After(now) { // else the ticket may have been passed over, or have expired
		r.arrival = c.recovery.arrival
	}
	if c.recovery.restores.count > 0 { // see refresh in queue.lua
		r.own, r.shared = false, false
	}
	c.poller.Disarm()
	c.name = name
	c.sentUntil = c.usefulUntil
	return r
}

// pace returns the longest time between two attempts, and how long a ticket lasts without one. A ticket that can hold
// others back is refreshed sooner, so that one of a failed client is gone within the poll interval.
func (s *Scheduler) pace(name Name) (poll, life time.Duration) {
	const (
		polls   = 3              // that a ticket outlasts, so that a lost attempt or a pause doesn't cost its place
		slack   = time.Second    // for the refreshing attempt to arrive
		longest = 24 * time.Hour // keeps the times within max_life of store.lua
	)
	if name.Timed {
		poll = min(s.Poll-s.Poll/5, longest) // by default that leaves the slack within the poll interval
		return poll, poll + slack
	}
	return s.Poll, polls*min(s.Poll, longest) + slack
}

// Leave returns the arguments of a command that removes the ticket. It must be sent if the ticket is queued when
// its last caller has left, so that the next client becomes the front.
func (c *Contender) Leave(name Name) Request {
	c.place = Unqueued
	c.recovery = recovery{}
	return c.scheduler.Request(name, Leave)
}

// OnReply records the status of an attempt.
func (c *Contender) OnReply(status Status) {
	if status.Place != c.place || status.Arrival != 0 {
		c.poller.Restart()
	}
	c.place = status.Place
	c.recovery.record(status)
}

// Await is called after OnReply if the attempt was refused and callers still wait. It subscribes, and returns how
// long to wait for a call of wake before the next attempt. ttl is when the name becomes available without a release, or
// negative if that isn't known. wake must cause an attempt, and must do the same in every call; see NewPoller.
func (c *Contender) Await(now time.Time, name Name, status Status, ttl time.Duration, wake func()) time.Duration {
	s := c.scheduler
	previous := c.repliedAt
	c.repliedAt = now
	if status.OfferEnds > 0 && (ttl < 0 || status.OfferEnds < ttl) {
		ttl = status.OfferEnds
	}
	if c.poller == nil {
		c.poller = s.NewPollerOn(name.Key, wake)
	}
	c.subscribe(now, name, status, ttl)
	poll := s.Poll
	if c.IsQueued() {
		poll, _ = s.pace(name)
	}
	c.poller.Arm(now, c.place, c.recovery.restores.Poll(now, poll, shortestPoll(c.place)))
	if status.DueIn > 0 { // an offer takes a round trip, and a limiter never makes up for the time that a permit is idle
		poll = min(poll, status.DueIn+Rounding)
	}
	if ttl < 0 || ttl >= poll {
		return poll
	}
	wait := max(ttl, time.Millisecond) + Rounding
	if !c.IsBehind() {
		return min(wait, poll)
	}
	// A client behind the front makes this attempt only in case the clients ahead have failed, so it allows each of them
	// time for its round trips. While those clients are being served, it also allows each but the first one more ttl, up
	// to a grace, so that this fallback rarely fires.
	gap := Gap(s.RoundTrip())
	each := gap
	if wasPoll := now.Sub(previous) >= s.Poll/2; !wasPoll || previous.IsZero() {
		each = min(gap+ttl, s.grace())
	}
	return min(wait+gap+min(time.Duration(c.place-Front-1), poll/each+1)*each, poll)
}

// subscribe listens on the shared channel if the client is the front or has no ticket. While the queue moves, the
// front delays that, because it would cost three commands for each grant. The client's own channel is for offers, and
// for moving up. The front of a limiter needs it for permits that are given back, unless its own are due soon.
func (c *Contender) subscribe(now time.Time, name Name, status Status, ttl time.Duration) {
	s := c.scheduler
	startAt := now.Add(status.ListenIn)
	isDelayed := c.shared != nil && c.shared.startAt.After(now)
	if c.place > Front || isDelayed {
		c.shared.Stop()
		c.shared = nil
	}
	if c.shared == nil && c.place <= Front && !name.Timed && name.Channel != "" {
		c.shared = c.poller.listenAt(name.Channel, startAt, func() func() {
			s.countListener(name.Channel, 1)
			return func() { time.AfterFunc(Linger, func() { s.countListener(name.Channel, -1) }) }
		})
	}
	waitsLong := name.Timed && c.place == Front && ttl > minGrace
	listensLater := c.shared != nil && c.shared.startAt.After(now)
	if c.own == nil && (c.place > Front || waitsLong || listensLater) {
		c.own = c.poller.Listen(name.Channel + ":holdfast:{" + s.ClientID + name.Variant + "}")
	}
}

// RefreshAt returns when an attempt must tell Redis about callers that have arrived since the last one, before the
// ticket is passed over. It returns the zero time if there is no need.
func (c *Contender) RefreshAt() time.Time {
	if !c.IsQueued() || !c.usefulUntil.After(c.sentUntil) {
		return time.Time{}
	}
	return c.sentUntil.Add(-Gap(c.scheduler.RoundTrip()))
}

// Disarm cancels the extra poll of the last Await.
func (c *Contender) Disarm() { c.poller.Disarm() }

// SetPaused is Poller.SetPaused.
func (c *Contender) SetPaused(isPaused bool) { c.poller.SetPaused(isPaused) }

// Close ends the subscriptions and forgets the callers, when the last of them has left. c can be used again.
func (c *Contender) Close() {
	c.poller.Disarm()
	c.own.Stop()
	c.shared.Stop()
	*c = Contender{scheduler: c.scheduler, name: c.name, place: c.place}
}
