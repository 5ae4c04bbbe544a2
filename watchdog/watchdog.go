package watchdog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// ticksPerPeriod is the number of ticks between two renewals of a lease. A tick is the unit of scheduling.
	ticksPerPeriod = 16
	// maxSleep bounds how late a jump of the wall clock, as after a suspend, is noticed.
	maxSleep = time.Second
	// wallJump is how far the wall clock must get ahead of the monotonic clock to count as a jump.
	wallJump = 50 * time.Millisecond
)

// Tasks runs the goroutines of a watchdog, so that its user can wait for them to exit.
type Tasks interface {
	// Go runs f on a new goroutine and reports whether it did. It may decline once Context is canceled.
	Go(f func()) bool
	// Context is canceled when the goroutines must exit.
	Context() context.Context
}

// Config configures a watchdog. Renew and Tasks are required.
type Config struct {
	// Lease is the duration that a renewal requests. The default is 30 s.
	Lease time.Duration
	// Batch is the maximum number of leases in one call of Renew. The default is 100.
	Batch int
	// Renew renews the leases ls and returns one result for each. They are on the same server and have the same
	// Lease.Renew. It must time out by itself if the server doesn't reply.
	Renew func(ctx context.Context, ls []*Lease) []Result
	// Server returns a comparable value that identifies the server of a key, or nil if that is unknown. It lets the
	// watchdog isolate an unresponsive server, and must not block. Leave it nil if there is only one server.
	Server func(key string) any
	// Tasks runs the goroutines. The watchdog stops when its context is canceled.
	Tasks Tasks
	Log   *slog.Logger // nil disables logging
	// Observe, if not nil, receives the result of each renewal after it was applied to the lease. It is called with
	// no mutex held, and not for leases that were stopped or expired in the meantime.
	Observe func(*Lease, Result)
}

// Watchdog renews leases until they are stopped. Create one with [New].
type Watchdog struct {
	cfg    Config
	period time.Duration // between two renewals of a lease
	tick   time.Duration
	began  time.Time
	wake   chan struct{}

	// mu is taken before Lease.mu. Holder.LeaseEnded is never called under it.
	mu     sync.Mutex
	leases []scheduled
	queues map[queueKey]*renewQueue // queues with leases waiting or batches in flight
	// used is set if a lease was added since the last scan. The goroutine then scans again soon instead of sleeping
	// indefinitely, so that a series of short holds doesn't wake it each time.
	used bool
	// asleepUntil is the time of the next scan. Scheduling anything earlier must wake the goroutine. It is zero
	// during a scan.
	asleepUntil time.Time
	lastScan    time.Time
}

// scheduled is a lease with its due time. The time is stored here and not in the lease, so that a scan reads
// contiguous memory.
type scheduled struct {
	*Lease
	due time.Duration // relative to Watchdog.began
}

// never is the due time of a lease that its expiry timer or a renewal queue takes care of.
const never = math.MaxInt64

// New starts a watchdog.
func New(cfg Config) *Watchdog {
	cfg.Lease = cmp.Or(cfg.Lease, 30*time.Second)
	cfg.Batch = cmp.Or(cfg.Batch, 100)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	period := cfg.Lease / 3
	w := &Watchdog{
		cfg:    cfg,
		period: period,
		tick:   max(period/ticksPerPeriod, time.Millisecond),
		began:  time.Now(),
		wake:   make(chan struct{}, 1),
		queues: make(map[queueKey]*renewQueue),
	}
	cfg.Tasks.Go(w.run)
	return w
}

// Keep starts tracking the deadline of l, and renews l if l.Renew is set. It does nothing if l is already tracked or
// has ended.
func (w *Watchdog) Keep(l *Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.index == 0 {
		w.keepLocked(l)
	}
}

func (w *Watchdog) keepLocked(l *Lease) {
	if l.Over() {
		return
	}
	w.used = true
	w.leases = append(w.leases, scheduled{l, never})
	l.index = len(w.leases)
	if l.Renew == nil {
		w.handleDueLocked(l, time.Now())
	} else {
		w.scheduleLocked(l, w.nextRenewal(l))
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

// wakeBeforeLocked wakes the goroutine if its next scan would be later than at.
func (w *Watchdog) wakeBeforeLocked(at time.Time) {
	if w.asleepUntil.After(at) {
		task.Wake(w.wake)
	}
}

// Stop stops tracking l. No renewal of l starts afterwards, and the reply to one in flight is ignored. Such a renewal
// is harmless as long as its script changes the key only while the holder's field exists.
func (w *Watchdog) Stop(l *Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropLocked(l)
}

// dropLocked removes l from the slice by moving the last lease to its index.
func (w *Watchdog) dropLocked(l *Lease) {
	if index := l.index; index > 0 {
		last := len(w.leases) - 1
		w.leases[index-1] = w.leases[last]
		w.leases[index-1].index = index
		w.leases[last] = scheduled{} // so that it can be collected
		w.leases = w.leases[:last]
		l.index = 0
	}
	l.stopExpiryTimer()
}

// Reschedule updates the schedule of l. Call it after moving the deadline with [Lease.Extend].
func (w *Watchdog) Reschedule(l *Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.index > 0 {
		w.dropLocked(l)
		w.keepLocked(l)
	}
}

// Len returns the number of tracked leases.
func (w *Watchdog) Len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.leases)
}

func (w *Watchdog) run() {
	for {
		batches, sleep := w.scan(time.Now())
		for _, b := range batches {
			w.cfg.Tasks.Go(func() { w.renew(b) })
		}
		select {
		case <-w.cfg.Tasks.Context().Done():
			return
		case <-w.wake:
		case <-time.After(sleep):
		}
	}
}

// scan handles the leases that are due. It returns the batches to send now and the time until the next scan.
func (w *Watchdog) scan(now time.Time) (batches []*batch, sleep time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// The wall clock runs ahead of the monotonic one when a machine is suspended.
	jumped := !w.lastScan.IsZero() && now.Round(0).Sub(w.lastScan)-now.Sub(w.lastScan) >= wallJump
	w.lastScan, w.asleepUntil = now, time.Time{}
	at := now.Sub(w.began)
	for _, k := range w.leases {
		if jumped {
			k.stopExpiryTimer() // it would fire too late
			w.armExpiryLocked(k.Lease, now)
		}
		isDue := k.due <= at
		mayBeDue := jumped && k.due != never
		if isDue || mayBeDue {
			w.handleDueLocked(k.Lease, now)
		}
	}
	w.fillBatchesLocked(at)

	sleep = maxSleep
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
		sleep = lease.Max // idle: Keep wakes the goroutine
	}
	w.used, w.asleepUntil = false, now.Add(sleep)
	return batches, sleep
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
			if k.Renew == nil || k.inFlight > 0 { // a reply may still arrive
				continue
			}
			if s := w.queues[w.queueKeyOf(k.Lease)]; s != nil && w.spareCapacity(s) > 0 {
				s.waiting, w.leases[i].due = append(s.waiting, k.Lease), never
			}
		}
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
	watched, ended := l.index > 0, l.Passed(time.Now())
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
