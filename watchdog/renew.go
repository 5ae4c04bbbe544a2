package watchdog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

const (
	// maxInFlight bounds the batches to a server that are in flight. One that gets no
	// answer in time gives up its place, and goes on beside, so that others don't wait
	// for a dead connection: at most maxStuck of them.
	maxInFlight = 8
	maxStuck    = 8
	// maxUnanswered renewals of one lease are sent beside each other: more would
	// take the places, and the connections, of all others.
	maxUnanswered = 6
)

// id names a server, and a way of renewing.
type id struct {
	renewal any
	server  any // nil if there is one, and where it isn't known yet
}

// server has what is to be renewed on one server in one way.
type server struct {
	waiting []*batch
	// flying are the batches that wait for an answer, and stuck is how many of them have
	// waited for too long.
	flying []*batch
	stuck  int
}

// batch is one call of Renew.
type batch struct {
	server *server
	leases []*Lease
	sent   time.Time
	until  time.Time // an answer should have come by then
	stuck  bool      // none did
}

func (w *Watchdog) idOf(l *Lease) id {
	name := id{renewal: l.Renew}
	if w.cfg.Server != nil {
		name.server = w.cfg.Server(l.Key)
	}
	return name
}

func (w *Watchdog) serverOf(l *Lease) *server {
	name := w.idOf(l)
	s := w.servers[name]
	if s == nil {
		s = &server{}
		w.servers[name] = s
	}
	return s
}

// room is how many leases the last batch of a server can still take.
func (w *Watchdog) room(s *server) int {
	if len(s.waiting) == 0 {
		return 0
	}
	return w.cfg.Batch - len(s.waiting[len(s.waiting)-1].leases)
}

// enqueue has a lease renewed as soon as there is a place in flight.
func (w *Watchdog) enqueue(s *server, l *Lease) {
	if w.room(s) == 0 {
		s.waiting = append(s.waiting, &batch{server: s})
	}
	last := s.waiting[len(s.waiting)-1]
	last.leases = append(last.leases, l)
	w.kept[l.place-1].due = never
}

// start returns the next batch that is to be sent; nil if there is none, or no place in flight.
func (w *Watchdog) start(s *server, now time.Time) *batch {
	for len(s.waiting) > 0 && len(s.flying)-s.stuck < maxInFlight {
		b := s.waiting[0]
		s.waiting = s.waiting[1:]
		b.leases = slices.DeleteFunc(b.leases, func(l *Lease) bool { return l.place == 0 }) // stopped since
		if len(b.leases) == 0 {
			continue
		}
		left := w.period // of the shortest lease, a quarter of which it is given
		for _, l := range b.leases {
			left = min(left, l.Left(now))
		}
		b.sent, b.until = now, now.Add(max(left/4, w.tick))
		for _, l := range b.leases {
			l.sent++
			w.plan(l, b.until) // another try if this one isn't answered by then
		}
		s.flying = append(s.flying, b)
		return b
	}
	return nil
}

// giveUpPlaces lets others go before the batches that got no answer.
func (s *server) giveUpPlaces(now time.Time) {
	for _, b := range s.flying {
		if !b.stuck && !now.Before(b.until) && s.stuck < maxStuck {
			b.stuck = true
			s.stuck++
		}
	}
}

// renew sends a batch, and then others to the same server for as long as some wait.
func (w *Watchdog) renew(b *batch) {
	for b != nil {
		b = w.land(b, w.cfg.Renew(w.cfg.Tasks.Context(), b.leases))
	}
}

// land takes in the results of a batch, and returns the next one.
func (w *Watchdog) land(b *batch, results []Result) *batch {
	var lost []*Lease
	var failed error
	var told []int // of those that are still watched
	w.mu.Lock()
	now := time.Now()
	for i, l := range b.leases {
		l.sent--
		if l.place == 0 {
			continue // stopped or over since
		}
		if w.cfg.Observe != nil {
			told = append(told, i)
		}
		switch r := results[i]; r.Verdict {
		case Renewed:
			l.lastErr, r.Asked = nil, cmp.Or(r.Asked, b.sent)
			l.Extend(r.Asked, w.cfg.Lease)
			at := w.nextRenewal(l)
			if next := r.Asked.Add(w.period); next.After(at) { // it has a longer lease than it was given now
				at = next
			}
			w.plan(l, at)
		case Gone:
			w.dropLocked(l)
			lost = append(lost, l)
		default:
			l.lastErr, failed = r.Err, r.Err
			if l.sent == 0 {
				w.plan(l, now.Add(w.tick))
			}
		}
	}
	s := b.server
	i := slices.Index(s.flying, b)
	s.flying = slices.Delete(s.flying, i, i+1)
	var next *batch
	if b.stuck {
		s.stuck--
	} else {
		next = w.start(s, now)
	}
	w.mu.Unlock()

	if failed != nil && !errors.Is(failed, errs.ErrClosed) {
		w.cfg.Log.Warn("holdfast: renewal failed, trying again", "names", len(b.leases), "cause", failed)
	}
	for _, i := range told {
		w.cfg.Observe(b.leases[i], results[i])
	}
	for _, l := range lost {
		const why = "the key is gone or belongs to another owner"
		l.Lose(fmt.Errorf("%w: %s: %s", errs.ErrLost, errs.Quote(l.Name), why))
	}
	return next
}

// whyEnded is what the holder of a lease is told that ran out.
func whyEnded(l *Lease) error {
	why := l.RanOut()
	if l.lastErr != nil {
		why = fmt.Errorf("%w; the last renewal failed: %w", why, l.lastErr)
	}
	return why
}
