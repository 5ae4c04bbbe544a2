package sched

import (
	"sync/atomic"
	"time"
)

// Linger is how long a channel stays subscribed after its last subscription is closed.
const Linger = 100 * time.Millisecond

// Subscription is a subscription to one channel.
type Subscription interface {
	// Ready is closed once the subscription is confirmed. Messages published after that are delivered.
	Ready() <-chan struct{}
	// Wake receives one value per burst of messages.
	Wake() <-chan struct{}
	Close()
}

// Listener is a goroutine that subscribes to a channel, and wakes the waiter of its poller.
type Listener struct {
	channel   string
	startAt   time.Time
	stopped   chan struct{}
	confirmed atomic.Bool
}

// Listen subscribes to a channel until Stop is called or the client is closed. It wakes the waiter when the subscription is
// confirmed, and after messages.
func (p *Poller) Listen(channel string) *Listener { return p.listenAt(channel, time.Time{}, nil) }

// listenAt is Listen from some time on. onConfirmed, if not nil, is called at the confirmation, and its result at the end.
func (p *Poller) listenAt(channel string, startAt time.Time, onConfirmed func() (onClosed func())) *Listener {
	s := p.scheduler
	l := &Listener{channel: channel, startAt: startAt, stopped: make(chan struct{})}
	s.Go(func() {
		if !l.awaitStart(s.Done) {
			return
		}
		unfollow := p.Follow(channel)
		defer unfollow()
		sub := s.Subscribe(channel)
		defer sub.Close()
		for ready := sub.Ready(); ; p.wake() {
			select {
			case <-ready: // an attempt that precedes the confirmation can miss a message, so it is repeated
				ready = nil
				l.confirmed.Store(true)
				if onConfirmed != nil {
					defer onConfirmed()()
				}
			case <-sub.Wake():
			case <-l.stopped:
				return
			case <-s.Done:
				return
			}
		}
	})
	return l
}

// awaitStart blocks until it is time to subscribe. It returns false if the listener is stopped first.
func (l *Listener) awaitStart(done <-chan struct{}) bool {
	delay := time.Until(l.startAt)
	if delay <= 0 {
		return true
	}
	select {
	case <-time.After(delay):
		return true
	case <-l.stopped:
	case <-done:
	}
	return false
}

// IsConfirmed reports whether Redis has confirmed the subscription. l may be nil.
func (l *Listener) IsConfirmed() bool { return l != nil && l.confirmed.Load() }

// ListensTo reports whether l is for a channel. l may be nil.
func (l *Listener) ListensTo(channel string) bool { return l != nil && l.channel == channel }

// Stop ends the subscription without waiting for that. l may be nil.
func (l *Listener) Stop() {
	if l != nil {
		close(l.stopped)
	}
}
