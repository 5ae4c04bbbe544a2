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

// listener is a goroutine that subscribes to a channel at some time, and then wakes the owner of a ticket.
type listener struct {
	startAt   time.Time
	stopped   chan struct{}
	confirmed atomic.Bool
}

// listen starts a listener. onConfirmed, if not nil, is called at the confirmation, and its result at the end.
func (s *Scheduler) listen(channel string, startAt time.Time, wake func(), onConfirmed func() (onClosed func())) *listener {
	l := &listener{startAt: startAt, stopped: make(chan struct{})}
	s.Go(func() {
		if !l.awaitStart(s.Done) {
			return
		}
		sub := s.Subscribe(channel)
		defer sub.Close()
		for ready := sub.Ready(); ; wake() {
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
func (l *listener) awaitStart(done <-chan struct{}) bool {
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

// isConfirmed reports whether Redis has confirmed the subscription. l may be nil.
func (l *listener) isConfirmed() bool { return l != nil && l.confirmed.Load() }

// stop ends the subscription without waiting for that. l may be nil.
func (l *listener) stop() {
	if l != nil {
		close(l.stopped)
	}
}
