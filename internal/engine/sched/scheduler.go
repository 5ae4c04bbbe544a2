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
	// Rounding is added to a time from Redis, which counts in whole milliseconds.
	Rounding = time.Millisecond
)

// Name identifies what clients wait for.
type Name struct {
	Key string
	// Channel is the shared channel. Those of the clients begin with it.
	Channel string
	// Timed means that permits return with time, as a limiter's do. Nothing is published on Channel itself, and a ticket
	// that doesn't fit holds back those behind it.
	Timed bool
	// Variant is appended to the ticket ID. It is for a client that needs a second ticket for one key.
	Variant string
	// Limit, if not 0, is the number of permits as the callers see it, or stands for the limits of a quota.
	// Callers that disagree on it disagree on what is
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

// Scheduler is what the contenders of one client share. It is safe for concurrent use.
type Scheduler struct {
	ClientID string
	Cluster  bool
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
	// OnPublishDenied is called for each status that reports a refused PUBLISH. It must not block.
	OnPublishDenied func(key string)

	denied   sync.Once
	refusals refusals
	budget   budget

	mu         sync.RWMutex
	followUps  map[Queue]followUp
	unfinished int            // follow-ups that are pending or running
	finished   chan struct{}  // closed when that reaches 0
	listening  map[string]int // by shared channel, the subscriptions that the server counts
}

// Request returns the arguments of a command that makes no attempt. mode is Offer or Leave.
func (s *Scheduler) Request(name Name, mode Mode) Request {
	roundTrip := s.RoundTrip()
	r := Request{Mode: mode, Pause: Slice(roundTrip), name: name, clientID: s.ClientID, clustered: s.Cluster, grace: s.grace()}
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

// countListener adds n to the subscriptions to a shared channel.
func (s *Scheduler) countListener(channel string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listening == nil {
		s.listening = make(map[string]int)
	}
	s.listening[channel] += n
	if s.listening[channel] == 0 {
		delete(s.listening, channel)
	}
}
