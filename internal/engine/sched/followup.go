package sched

import "time"

// followUp is a pending check on the offers of one queue.
type followUp struct {
	timer *time.Timer
	at    time.Time
}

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
	if status.IsUnpublished {
		s.OnPublishDenied(queue.key)
	}
	if status.HasSilentRival {
		s.recordSilentRival(queue.key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at := time.Now().Add(status.CheckIn + Rounding)
	if earlier, ok := s.followUps[queue]; ok {
		if status.OfferEnds > 0 && (status.CheckIn == 0 || earlier.at.After(at)) {
			return // the existing timer also covers this command's offers
		}
		earlier.timer.Stop()
		delete(s.followUps, queue)
		defer s.finishLocked() // after its successor is counted
	}
	if status.CheckIn == 0 {
		return
	}
	if s.followUps == nil {
		s.followUps = make(map[Queue]followUp)
	}
	s.unfinished++
	if s.unfinished == 1 {
		s.finished = make(chan struct{})
	}
	var timer *time.Timer
	timer = time.AfterFunc(status.CheckIn+Rounding, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.followUps[queue].timer != timer {
			return
		}
		delete(s.followUps, queue)
		started := s.Go(func() {
			offer()
			s.mu.Lock()
			defer s.mu.Unlock()
			s.finishLocked()
		})
		if !started {
			s.finishLocked()
		}
	})
	s.followUps[queue] = followUp{timer, at}
}

func (s *Scheduler) finishLocked() {
	s.unfinished--
	if s.unfinished == 0 {
		close(s.finished)
		s.finished = nil
	}
}

// FollowingUp returns a channel that is closed once no follow-up is pending or running, or nil if none is.
func (s *Scheduler) FollowingUp() <-chan struct{} {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.finished
}
