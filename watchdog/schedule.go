package watchdog

import (
	"fmt"
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

const (
	// ticksPerPeriod is the number of ticks between two renewals of a lease. A tick is the unit of scheduling.
	ticksPerPeriod = 16
	// maxSleep bounds how late a jump of the wall clock, as after a suspend, is noticed.
	maxSleep = time.Second
	// wallJump is how far the wall clock must get ahead of the monotonic clock to count as a jump.
	wallJump = 50 * time.Millisecond
)

// scheduled is a lease with its due time. The time is stored here and not in the lease, so that a scan reads
// contiguous memory.
type scheduled struct {
	lease *Lease
	due   time.Duration // relative to Watchdog.began
}

// never is the due time of a lease that its expiry timer or a renewal queue takes care of.
const never = math.MaxInt64

// run scans the leases and sends the batches that are due.
func (w *Watchdog) run() {
	for _, b := range w.scan(time.Now()) {
		w.cfg.Tasks.Go(func() { w.renew(b) })
	}
}

// scan handles the leases that are due and sets the timer. It returns the batches to send now.
func (w *Watchdog) scan(now time.Time) (batches []*batch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// The wall clock runs ahead of the monotonic one when a machine is suspended.
	jumped := !w.lastScan.IsZero() && now.Round(0).Sub(w.lastScan)-now.Sub(w.lastScan) >= wallJump
	w.lastScan = now
	w.asleepUntil = time.Time{}
	at := now.Sub(w.began)
	for _, k := range w.leases {
		if jumped {
			k.lease.stopExpiryTimer() // it would fire too late
			w.armExpiryLocked(k.lease, now)
		}
		isDue := k.due <= at
		mayBeDue := jumped && k.due != never
		if isDue || mayBeDue {
			w.handleDueLocked(k.lease, now)
		}
	}
	w.fillBatchesLocked(at)

	sleep := maxSleep
	for key, s := range w.queues {
		for b := w.nextBatchLocked(s, now); b != nil; b = w.nextBatchLocked(s, now) {
			batches = append(batches, b)
		}
		for _, l := range s.waiting { // no slot is free
			w.armExpiryLocked(l, now)
			sleep = min(sleep, w.tick)
		}
		if len(s.waiting)+len(s.inFlight) == 0 {
			delete(w.queues, key)
		}
	}
	for _, k := range w.leases {
		sleep = min(sleep, k.due-at)
	}
	sleep = max(sleep, w.tick/4)
	if len(w.leases)+len(w.queues) == 0 && !w.used {
		sleep = lease.Max // idle until the next Keep
		w.timer.Stop()
	} else {
		w.timer.Reset(sleep)
	}
	w.used = false
	w.asleepUntil = now.Add(sleep)
	return batches
}

// handleDueLocked queues a due lease for renewal, or reschedules it.
func (w *Watchdog) handleDueLocked(l *Lease, now time.Time) {
	w.leases[l.index-1].due = never
	switch ttl := w.armExpiryLocked(l, now); {
	case l.Renew == nil && l.expiryTimer == nil:
		w.scheduleLocked(l, now.Add(ttl-w.period))
	case l.Renew == nil, ttl <= 0: // its expiry timer does the rest
	case l.inFlight >= maxInFlightPerLease:
		w.scheduleLocked(l, now.Add(w.tick))
	default:
		key := w.queueKeyOf(l)
		if w.queues[key] == nil {
			w.queues[key] = &renewQueue{inFlight: make(map[*batch]bool)}
		}
		w.queues[key].waiting = append(w.queues[key].waiting, l)
	}
}

// fillBatchesLocked fills partial batches with leases that are due within half a period, earliest first. Leases that
// began at different times thus converge on the same schedule.
func (w *Watchdog) fillBatchesLocked(now time.Duration) {
	spare := 0
	for _, s := range w.queues {
		spare += w.spareCapacity(s)
	}
	// Each pass covers one more tick, until it has seen enough leases for the spare capacity.
	for from := now; spare > 0 && from < now+ticksPerPeriod/2*w.tick; from += w.tick {
		for i, k := range w.leases {
			if k.due < from || k.due >= from+w.tick {
				continue
			}
			spare--
			if k.lease.Renew == nil || k.lease.inFlight > 0 { // a reply may still arrive
				continue
			}
			if s := w.queues[w.queueKeyOf(k.lease)]; s != nil && w.spareCapacity(s) > 0 {
				s.waiting = append(s.waiting, k.lease)
				w.leases[i].due = never
			}
		}
	}
}

// nextRenewal returns when l should be renewed.
func (w *Watchdog) nextRenewal(l *Lease) time.Time {
	sentAt, d := l.Present()
	return sentAt.Add(min(w.period, (d-lease.Margin(d))/2))
}

// scheduleLocked sets the due time of l.
func (w *Watchdog) scheduleLocked(l *Lease, at time.Time) {
	w.leases[l.index-1].due = at.Sub(w.began)
	w.wakeBeforeLocked(at)
}

// wakeBeforeLocked starts a scan now if the next one would be later than at.
func (w *Watchdog) wakeBeforeLocked(at time.Time) {
	if w.asleepUntil.After(at) {
		w.asleepUntil = time.Time{}
		w.timer.Reset(0)
	}
}

// armExpiryLocked sets the expiry timer of l if its deadline is near, so that no blocked renewal can delay the expiry.
// It returns the time until the deadline.
func (w *Watchdog) armExpiryLocked(l *Lease, now time.Time) time.Duration {
	ttl := l.Left(now)
	if l.expiryTimer == nil && l.index > 0 && ttl <= w.period {
		l.expiryTimer = time.AfterFunc(ttl, func() { w.cfg.Tasks.Go(func() { w.expire(l) }) })
		w.wakeBeforeLocked(now.Add(maxSleep)) // the wall clock may jump past the deadline
	}
	return ttl
}

func (l *Lease) stopExpiryTimer() {
	if l.expiryTimer != nil {
		l.expiryTimer.Stop()
		l.expiryTimer = nil
	}
}

// expire ends a lease whose timer has fired, unless it was stopped or extended in the meantime.
func (w *Watchdog) expire(l *Lease) {
	w.mu.Lock()
	watched := l.index > 0
	ended := l.Passed(time.Now())
	w.dropLocked(l)
	if watched && !ended {
		w.keepLocked(l)
	}
	cause := l.RanOut()
	if l.lastErr != nil {
		cause = fmt.Errorf("%w; the last renewal failed: %w", cause, l.lastErr)
	}
	w.mu.Unlock()
	if watched && ended && !l.Expire(time.Now(), cause) {
		w.Keep(l) // it was extended concurrently
	}
}
