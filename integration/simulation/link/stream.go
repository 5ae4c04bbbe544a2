package link

import (
	"math/rand/v2"
	"os"
	"sync"
	"syscall"
	"time"
)

// packet is what one Write put on its way, or the end of a stream.
type packet struct {
	at   time.Time // when it arrives
	data []byte
	end  error
	fate Fate
}

// stream carries the bytes of a connection one way.
type stream struct {
	// arrived, if not nil, is told the fate of each packet as it arrives.
	arrived   func(Fate)
	roundTrip time.Duration // see Link.RoundTrip

	mu       sync.Mutex
	rand     *rand.Rand
	flight   []packet
	held     bool          // nothing arrives
	gated    bool          // nothing new sets out
	slower   time.Duration // for the next packet
	inbox    []byte        // arrived, and not read yet
	end      error         // what read returns once the inbox is empty
	deadline time.Time
	ready    chan struct{} // holds a token when something has changed for read
}

func (s *stream) init(r *rand.Rand, roundTrip time.Duration, held bool) {
	s.rand, s.roundTrip, s.held, s.ready = r, roundTrip, held, make(chan struct{}, 1)
}

func (s *stream) setRoundTrip(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roundTrip = d
}

// send puts a packet on its way, behind those before it.
func (s *stream) send(p packet, late time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end != nil {
		return // nobody reads it
	}
	now := time.Now()
	p.at = now.Add(delay(s.rand, s.roundTrip) + late + s.slower)
	s.slower = 0
	if n := len(s.flight); n > 0 && p.at.Before(s.flight[n-1].at) {
		p.at = s.flight[n-1].at
	}
	if s.gated {
		p.at = now.Add(never)
	}
	s.flight = append(s.flight, p)
	if !s.held && !s.gated {
		time.AfterFunc(p.at.Sub(now), s.arrive)
	}
}

// never is longer than anything lasts.
const never = 1000 * time.Hour

// arrive hands what has arrived to the reader.
func (s *stream) arrive() {
	var fates []Fate
	s.mu.Lock()
	now := time.Now()
	for !s.held && len(s.flight) > 0 && !s.flight[0].at.After(now) {
		p := s.flight[0]
		s.flight = s.flight[1:]
		if s.end == nil {
			fates = append(fates, p.fate)
			s.inbox, s.end = append(s.inbox, p.data...), p.end
		}
	}
	if s.arrived != nil {
		for _, f := range fates { // before the reader sees the bytes
			s.arrived(f)
		}
	}
	s.mu.Unlock()
	s.wake()
}

// slow makes the next packet arrive later, or not at all: it is an answer.
func (s *stream) slow(f Fate) {
	if f.Cut == After {
		s.fail(syscall.ECONNRESET)
		return
	}
	if f.AnswerLate > 0 {
		s.mu.Lock()
		s.slower = f.AnswerLate
		s.mu.Unlock()
	}
}

// hold stops the stream: with what is on its way, or only what is sent from now on.
func (s *stream) hold(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if all {
		s.held = true
	} else {
		s.gated = true
	}
}

// release has everything that was held arrive after a while.
func (s *stream) release(after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held, s.gated = false, false
	at := time.Now().Add(after)
	for i := range s.flight {
		if p := &s.flight[i]; p.at.Before(at) || p.at.Sub(at) > never/2 {
			p.at = at
		}
		time.AfterFunc(time.Until(s.flight[i].at), s.arrive)
	}
}

// drop loses what is on its way.
func (s *stream) drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flight = nil
}

// fail ends the stream for its reader, at once.
func (s *stream) fail(err error) {
	s.mu.Lock()
	if s.end == nil || len(s.inbox) > 0 {
		s.end, s.inbox = err, nil
	}
	s.mu.Unlock()
	s.wake()
}

// broken returns why nothing can be read any more.
func (s *stream) broken() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.end
}

func (s *stream) until(t time.Time) error {
	s.mu.Lock()
	s.deadline = t
	s.mu.Unlock()
	s.wake()
	return nil
}

func (s *stream) wake() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

func (s *stream) read(p []byte) (int, error) {
	for {
		s.mu.Lock()
		n, end, deadline := copy(p, s.inbox), s.end, s.deadline
		if s.inbox = s.inbox[n:]; len(s.inbox) == 0 {
			s.inbox = nil
		}
		s.mu.Unlock()
		switch {
		case n > 0:
			return n, nil
		case end != nil:
			return 0, end
		case deadline.IsZero():
			<-s.ready
			continue
		}
		left := time.Until(deadline)
		if left <= 0 {
			return 0, os.ErrDeadlineExceeded
		}
		timer := time.NewTimer(left)
		select {
		case <-s.ready:
		case <-timer.C:
		}
		timer.Stop()
	}
}
