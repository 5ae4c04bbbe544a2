package sched

import (
	"sync"
	"time"
)

const (
	// minGrace is how long an offer lasts, in addition to two round trips of the client that gets it.
	minGrace = 50 * time.Millisecond
	// minGap is the same for the outsiders. It is short, because a subscriber may want nothing.
	minGap = 3 * time.Millisecond
	// rounding is added to a time from Redis, which counts in whole milliseconds.
	rounding = time.Millisecond
)

// Name identifies what clients wait for.
type Name struct {
	Key string
	// Channel is the shared channel. Those of the clients begin with it.
	Channel string
	// Silent means that nothing is published on Channel itself.
	Silent bool
	// Variant is appended to the ticket ID. It is for a client that needs a second ticket for one key.
	Variant string
	// Limit, if not 0, is the number of permits as the callers see it. Callers that disagree on it disagree on what is
	// free, so each limit has a queue of its own, and the clients in the others are its outsiders.
	Limit int64
}

// Queue identifies a queue of clients.
type Queue struct {
	key   string
	limit int64
}

// Queue returns the queue that the tickets of n are in.
func (n Name) Queue() Queue { return Queue{n.Key, n.Limit} }

// Scheduler is what the tickets of one client share. It is safe for concurrent use.
type Scheduler struct {
	ClientID string
	// Poll is the longest time between two attempts.
	Poll      time.Duration
	Subscribe func(channel string) Subscription
	// RoundTrip returns how long recent commands took.
	RoundTrip func() time.Duration
	// CountsSubscribers reports whether the reply to PUBLISH counts all subscribers.
	CountsSubscribers func() bool
	// Go starts a goroutine that the client waits for, unless the client is closed. Done is closed then.
	Go   func(func()) bool
	Done <-chan struct{}
	// OnDenied is called once, for the first key whose queue is denied. It must not block.
	OnDenied func(key string)

	denied sync.Once

	mu        sync.RWMutex
	followUps map[Queue]followUp
	listening map[string]int // by shared channel, the subscriptions that the server counts
}

// followUp is a pending check on the offers of one queue.
type followUp struct {
	timer *time.Timer
	at    time.Time
}

// Request returns the arguments of a command that makes no attempt. mode is Offer or Leave.
func (s *Scheduler) Request(name Name, mode Mode) Request {
	roundTrip := s.RoundTrip()
	r := Request{Mode: mode, Pause: Slice(roundTrip), name: name, clientID: s.ClientID, grace: s.grace()}
	if s.CountsSubscribers() {
		r.gap = Gap(roundTrip)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	r.shared = s.listening[name.Channel] > 0
	return r
}

// Gap returns how long a client needs to react to a message. Free permits are left to the outsiders for that long.
func Gap(roundTrip time.Duration) time.Duration { return minGap + 2*roundTrip }

func (s *Scheduler) grace() time.Duration { return minGrace + 2*s.RoundTrip() }

// FollowUp must be called with every status. If its command made offers, it calls offer on a new goroutine when they
// have lapsed, unless a later status shows that they are gone. offer must send a command in mode Offer. Otherwise a
// frozen client would stall the queue until the next poll.
func (s *Scheduler) FollowUp(queue Queue, status Status, offer func()) {
	if status == (Status{}) {
		return
	}
	if status.Place == Denied {
		s.denied.Do(func() { s.OnDenied(queue.key) })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at := time.Now().Add(status.CheckIn + rounding)
	if earlier, ok := s.followUps[queue]; ok {
		if status.OfferEnds > 0 && (status.CheckIn == 0 || earlier.at.After(at)) {
			return // it covers this command's offers too
		}
		earlier.timer.Stop()
		delete(s.followUps, queue)
	}
	if status.CheckIn == 0 {
		return
	}
	if s.followUps == nil {
		s.followUps = make(map[Queue]followUp)
	}
	var timer *time.Timer
	timer = time.AfterFunc(status.CheckIn+rounding, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.followUps[queue].timer == timer {
			delete(s.followUps, queue)
			s.Go(offer)
		}
	})
	s.followUps[queue] = followUp{timer, at}
}

// countListener adds n to the subscriptions to a shared channel.
func (s *Scheduler) countListener(channel string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listening == nil {
		s.listening = make(map[string]int)
	}
	if s.listening[channel] += n; s.listening[channel] == 0 {
		delete(s.listening, channel)
	}
}
