package sched

import (
	"sync"
	"time"
)

// publishMemory is how long a refused PUBLISH makes all waiters of a client poll. Its rivals probably have the same user, and
// no reply says that a mended ACL allows every channel.
const publishMemory = time.Minute

// A RefusalSink learns which channels Redis refuses. A hub of package pubsub reports that to its Tasks if they implement this
// interface, which keeps it out of the public API.
type RefusalSink interface {
	// SetRefused is called when that changes. It must not block.
	SetRefused(channel string, isRefused bool)
}

// refusals is what Redis has refused a client, and whom that concerns.
type refusals struct {
	// mu also guards the budget and all pollers of the scheduler. No other mutex of this module is taken under it, except that
	// of Scheduler.Go.
	mu           sync.Mutex
	channels     map[string]bool // those whose SUBSCRIBE was refused, until the hub confirms or drops them
	publishUntil time.Time
	followers    map[string]map[*follower]bool // by channel
	rivals       silentRivals
}

func (r *refusals) affectsAllLocked(now time.Time) bool { return now.Before(r.publishUntil) }

// SetRefused implements RefusalSink.
func (s *Scheduler) SetRefused(channel string, isRefused bool) {
	r := &s.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.channels[channel] == isRefused {
		return
	}
	change := 1
	if isRefused {
		if r.channels == nil {
			r.channels = make(map[string]bool)
		}
		r.channels[channel] = true
	} else {
		change = -1
		delete(r.channels, channel)
	}
	now := time.Now()
	for f := range r.followers[channel] {
		f.poller.refused += change
		f.poller.scheduleLocked(now)
	}
}

// PublishRefused records that Redis has refused this client a PUBLISH.
func (s *Scheduler) PublishRefused() {
	r := &s.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	isKnown := r.affectsAllLocked(now)
	r.publishUntil = now.Add(publishMemory)
	if isKnown {
		return
	}
	for _, followers := range r.followers {
		for f := range followers {
			f.poller.scheduleLocked(now)
		}
	}
}

// A follower is one call of Follow.
type follower struct {
	poller  *Poller
	channel string
}

// Follow makes a refusal of a channel, or of any PUBLISH, cause extra polls until unfollow is called. It doesn't subscribe.
func (p *Poller) Follow(channel string) (unfollow func()) {
	f := &follower{poller: p, channel: channel}
	p.scheduler.refusals.add(f)
	return func() { p.scheduler.refusals.remove(f) }
}

func (r *refusals) add(f *follower) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.followers == nil {
		r.followers = make(map[string]map[*follower]bool)
	}
	if r.followers[f.channel] == nil {
		r.followers[f.channel] = make(map[*follower]bool)
	}
	r.followers[f.channel][f] = true
	if r.channels[f.channel] {
		f.poller.refused++
	}
	f.poller.scheduleLocked(time.Now())
}

// remove undoes add, and keeps a poll that is scheduled.
func (r *refusals) remove(f *follower) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.followers[f.channel], f)
	if len(r.followers[f.channel]) == 0 {
		delete(r.followers, f.channel)
	}
	if r.channels[f.channel] {
		f.poller.refused--
	}
}
