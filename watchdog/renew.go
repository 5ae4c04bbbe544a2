package watchdog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	// maxInFlight is the number of slots for batches in flight to one server. A batch that gets no reply in time
	// keeps running but gives up its slot, so that others don't wait for a dead connection. At most maxStuck
	// batches do so.
	maxInFlight = 8
	maxStuck    = 8
	// maxInFlightPerLease limits the concurrent renewals of one lease. More would use up the slots and connections that
	// other leases need.
	maxInFlightPerLease = 6
)

// queueKey identifies a server and a renewal method (Lease.Renew).
type queueKey struct {
	renewal any
	server  any // nil if there is only one server, or if it is unknown
}

// renewQueue holds the renewals of one queueKey.
type renewQueue struct {
	waiting  []*Lease // for a free slot
	inFlight map[*batch]bool
}

// batch is one call of Renew.
type batch struct {
	queue   *renewQueue
	leases  []*Lease
	sentAt  time.Time
	stuckAt time.Time // without a reply by then, the batch counts as stuck
}

func (w *Watchdog) queueKeyOf(l *Lease) queueKey {
	key := queueKey{renewal: l.Renew}
	if w.cfg.Server != nil {
		key.server = w.cfg.Server(l.Key)
	}
	return key
}

// spareCapacity returns how many more leases fit into the last batch of waiting leases.
func (w *Watchdog) spareCapacity(s *renewQueue) int {
	return (w.cfg.Batch - len(s.waiting)%w.cfg.Batch) % w.cfg.Batch
}

// hasSlot reports whether another batch may be sent.
func (s *renewQueue) hasSlot(now time.Time) bool {
	stuck := 0
	for b := range s.inFlight {
		if !now.Before(b.stuckAt) {
			stuck++
		}
	}
	return len(s.inFlight)-min(stuck, maxStuck) < maxInFlight
}

// nextBatchLocked returns the next batch to send, or nil if no lease is waiting or no slot is free.
func (w *Watchdog) nextBatchLocked(s *renewQueue, now time.Time) *batch {
	for len(s.waiting) > 0 && s.hasSlot(now) {
		n := min(len(s.waiting), w.cfg.Batch)
		leases := slices.DeleteFunc(s.waiting[:n:n], func(l *Lease) bool { return l.index == 0 }) // stopped in the meantime
		s.waiting = s.waiting[n:]
		if len(leases) == 0 {
			continue
		}
		ttl := w.period // the batch gets a quarter of the shortest remaining lease
		for _, l := range leases {
			ttl = min(ttl, l.Left(now))
		}
		b := &batch{queue: s, leases: leases, sentAt: now, stuckAt: now.Add(max(ttl/4, w.tick))}
		for _, l := range leases {
			l.inFlight++
			w.scheduleLocked(l, b.stuckAt) // retry if there is no reply by then
		}
		s.inFlight[b] = true
		return b
	}
	return nil
}

// renew sends a batch.
func (w *Watchdog) renew(b *batch) { w.applyResults(b, w.cfg.Renew(w.cfg.Tasks.Context(), b.leases)) }

// applyResults applies the results of a batch. The logger and the observer may block, so they run last, after the
// next batch has started and the lost leases have ended.
func (w *Watchdog) applyResults(b *batch, results []Result) {
	var failed error
	watched := make([]int, 0, len(b.leases)) // indexes of the leases that are still tracked
	w.mu.Lock()
	now := time.Now()
	for i, l := range b.leases {
		l.inFlight--
		if l.index == 0 {
			continue // stopped or expired in the meantime
		}
		watched = append(watched, i)
		switch r := results[i]; r.Verdict {
		case Renewed:
			l.lastErr = nil
			r.Asked = cmp.Or(r.Asked, b.sentAt)
			l.Extend(r.Asked, w.cfg.Lease)
			// nextRenewal is in the past if an earlier, longer lease still applies.
			w.scheduleLocked(l, task.Later(w.nextRenewal(l), r.Asked.Add(w.period)))
		case Gone:
			w.dropLocked(l)
		default:
			l.lastErr = r.Err
			failed = r.Err
			if l.inFlight == 0 {
				w.scheduleLocked(l, now.Add(w.tick))
			}
		}
	}
	delete(b.queue.inFlight, b)
	next := w.nextBatchLocked(b.queue, now)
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
