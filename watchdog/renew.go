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

// queueKey names a server, and a way of renewing.
type queueKey struct {
	renewal any
	server  any // nil if there is one, and where it isn't known yet
}

// renewQueue has what is to be renewed on one server in one way.
type renewQueue struct {
	waiting  []*Lease // for a place in flight
	inFlight map[*batch]bool
}

// batch is one call of Renew.
type batch struct {
	server *renewQueue
	leases []*Lease
	sent   time.Time
	until  time.Time // an answer should have come by then
}

func (w *Watchdog) idOf(l *Lease) queueKey {
	name := queueKey{renewal: l.Renew}
	if w.cfg.Server != nil {
		name.server = w.cfg.Server(l.Key)
	}
	return name
}

// spareCapacity is how many more leases it takes to fill the last batch of those that wait.
func (w *Watchdog) spareCapacity(s *renewQueue) int {
	return (w.cfg.Batch - len(s.waiting)%w.cfg.Batch) % w.cfg.Batch
}

// hasSlot reports whether another batch may be sent.
func (s *renewQueue) hasSlot(now time.Time) bool {
	stuck := 0
	for b := range s.inFlight {
		if !now.Before(b.until) {
			stuck++
		}
	}
	return len(s.inFlight)-min(stuck, maxStuck) < maxInFlight
}

// start returns the next batch that is to be sent; nil if there is none, or no place in flight.
func (w *Watchdog) start(s *renewQueue, now time.Time) *batch {
	for len(s.waiting) > 0 && s.hasSlot(now) {
		n := min(len(s.waiting), w.cfg.Batch)
		leases := slices.DeleteFunc(s.waiting[:n:n], func(l *Lease) bool { return l.index == 0 }) // stopped since
		s.waiting = s.waiting[n:]
		if len(leases) == 0 {
			continue
		}
		left := w.period // of the shortest lease, a quarter of which it is given
		for _, l := range leases {
			left = min(left, l.Left(now))
		}
		b := &batch{server: s, leases: leases, sent: now, until: now.Add(max(left/4, w.tick))}
		for _, l := range leases {
			l.inFlight++
			w.schedule(l, b.until) // another try if this one isn't answered by then
		}
		s.inFlight[b] = true
		return b
	}
	return nil
}

// renew sends a batch.
func (w *Watchdog) renew(b *batch) { w.applyResults(b, w.cfg.Renew(w.cfg.Tasks.Context(), b.leases)) }

// applyResults takes in the results of a batch. The logger and the observer may block, so they come last: after
// the next batch is on its way, and the leases that are gone have ended.
func (w *Watchdog) applyResults(b *batch, results []Result) {
	var failed error
	watched := make([]int, 0, len(b.leases)) // indexes of the leases that still are
	w.mu.Lock()
	now := time.Now()
	for i, l := range b.leases {
		l.inFlight--
		if l.index == 0 {
			continue // stopped or over since
		}
		watched = append(watched, i)
		switch r := results[i]; r.Verdict {
		case Renewed:
			l.lastErr, r.Asked = nil, cmp.Or(r.Asked, b.sent)
			l.Extend(r.Asked, w.cfg.Lease)
			at := w.nextRenewal(l)
			if next := r.Asked.Add(w.period); next.After(at) { // it has a longer lease than it was given now
				at = next
			}
			w.schedule(l, at)
		case Gone:
			w.dropLocked(l)
		default:
			l.lastErr, failed = r.Err, r.Err
			if l.inFlight == 0 {
				w.schedule(l, now.Add(w.tick))
			}
		}
	}
	delete(b.server.inFlight, b)
	next := w.start(b.server, now)
	w.mu.Unlock()

	if next != nil {
		w.cfg.Tasks.Go(func() { w.renew(next) })
	}
	for _, i := range watched {
		if l := b.leases[i]; results[i].Verdict == Gone {
			l.Lose(fmt.Errorf("%w: %s: the key is gone or belongs to another owner", errs.ErrLost, errs.Quote(l.Name)))
		}
	}
	if failed != nil && !errors.Is(failed, errs.ErrClosed) {
		w.cfg.Log.Warn("holdfast: renewal failed, retrying", "names", len(b.leases), "first", b.leases[0].Name, "cause", failed)
	}
	if w.cfg.Observe != nil {
		for _, i := range watched {
			w.cfg.Observe(b.leases[i], results[i])
		}
	}
}
