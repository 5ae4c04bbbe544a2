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
	// ticksPerPeriod is how often the watchdog looks in the time between two renewals, if
	// there is that much to do.
	ticksPerPeriod = 16
	// longestSleep is how late a wall clock that ran ahead of the monotonic
	// one (a machine that was suspended) is noticed.
	longestSleep = time.Second
	// wallJump is by how much it has to be ahead for that.
	wallJump = 50 * time.Millisecond
)

// Tasks owns the goroutines of a watchdog, so that its user can wait for their end.
type Tasks interface {
	// Go runs f on a new goroutine and reports whether it did. It may refuse once Context has ended.
	Go(f func()) bool
	// Context ends when the goroutines are to end.
	Context() context.Context
}

// Config is what a watchdog needs. Renew and Tasks must be set.
type Config struct {
	// Lease is what a renewal asks for. Default: 30 s.
	Lease time.Duration
	// Batch is the largest number of leases in one call of Renew. Default: 100.
	Batch int
	// Renew asks for a fresh lease for each of ls, which are on one server and share
	// l.Renew, and returns a result for each. It ends by itself when no answer comes.
	Renew func(ctx context.Context, ls []*Lease) []Result
	// Server tells the servers apart that may hang one by one: it returns something
	// comparable for the one that has a key, nil if it isn't known, and doesn't wait. It
	// is nil if there is one server.
	Server func(key string) any
	// Tasks owns the goroutines; the watchdog ends with its context.
	Tasks Tasks
	Log   *slog.Logger // nil: silent
	// Observe is told the result of each renewal that wasn't overtaken by the end
	// of its lease, after the lease has it, and under no mutex; may be nil.
	Observe func(*Lease, Result)
}

// Watchdog renews leases until they are stopped. Make it with New.
type Watchdog struct {
	cfg    Config
	period time.Duration // between two renewals of a lease
	tick   time.Duration
	began  time.Time
	wake   chan struct{}

	// mu comes before a lease's own. LeaseEnded is never called under it.
	mu      sync.Mutex
	leases  []scheduled
	servers map[queueKey]*renewQueue // those to which something is to be sent, or in flight
	// used: something was kept since the last look. Then the goroutine looks
	// again soon, so that short holds one after the other don't wake it each.
	used bool
	// asleepUntil is when the goroutine looks next; an earlier appointment
	// has to wake it. Zero: it is awake, and will look before it sleeps.
	asleepUntil time.Time
	lastScan    time.Time
}

// scheduled is a lease, and when there is something to do about it. That stands here, and not in the
// lease, so that a look at a hundred thousand goes over memory that lies together.
type scheduled struct {
	*Lease
	due time.Duration // since the watchdog began
}

// never is due when something else sees to a lease: its alarm, or the queue in which it waits.
const never = math.MaxInt64

// New starts a watchdog.
func New(cfg Config) *Watchdog {
	cfg.Lease, cfg.Batch = cmp.Or(cfg.Lease, 30*time.Second), cmp.Or(cfg.Batch, 100)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	period := cfg.Lease / 3
	w := &Watchdog{
		cfg:     cfg,
		period:  period,
		tick:    max(period/ticksPerPeriod, time.Millisecond),
		began:   time.Now(),
		wake:    make(chan struct{}, 1),
		servers: make(map[queueKey]*renewQueue),
	}
	cfg.Tasks.Go(w.run)
	return w
}

// Keep watches l from now on: its deadline, and its renewals if its Renew
// is set. Keeping a lease that is kept, or over, changes nothing.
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
		w.handleDue(l, time.Now())
	} else {
		w.schedule(l, w.nextRenewal(l))
	}
}

// nextRenewal is when a lease is to be renewed.
func (w *Watchdog) nextRenewal(l *Lease) time.Time {
	asked, d := l.Present()
	return asked.Add(min(w.period, (d-lease.Margin(d))/2))
}

// schedule notes when a lease is to be looked at.
func (w *Watchdog) schedule(l *Lease, at time.Time) {
	w.leases[l.index-1].due = at.Sub(w.began)
	w.wakeBefore(at)
}

// wakeBefore wakes the goroutine if it would look later than that.
func (w *Watchdog) wakeBefore(at time.Time) {
	if w.asleepUntil.After(at) {
		task.Wake(w.wake)
	}
}

// Stop ends the watching of l. After it no renewal of l is begun, and the answer
// to one in flight changes nothing; its script touches the key only while the
// owner's field is there.
func (w *Watchdog) Stop(l *Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropLocked(l)
}

// dropLocked forgets a lease, and puts the last one in its place.
func (w *Watchdog) dropLocked(l *Lease) {
	if place := l.index; place > 0 {
		last := len(w.leases) - 1
		w.leases[place-1] = w.leases[last]
		w.leases[place-1].index = place
		w.leases[last] = scheduled{} // so that it can be collected
		w.leases = w.leases[:last]
		l.index = 0
	}
	l.stopExpiryTimer()
}

// Reschedule looks at l's deadline again after it was moved.
func (w *Watchdog) Reschedule(l *Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.index > 0 {
		w.dropLocked(l)
		w.keepLocked(l)
	}
}

// Len is the number of leases watched.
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

// scan goes over all leases. It returns the batches to send now, and the time until the next look.
func (w *Watchdog) scan(now time.Time) (batches []*batch, sleep time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// The wall clock runs ahead of the monotonic one when a machine is suspended.
	jumped := !w.lastScan.IsZero() && now.Round(0).Sub(w.lastScan)-now.Sub(w.lastScan) >= wallJump
	w.lastScan, w.asleepUntil = now, time.Time{}
	at := now.Sub(w.began)
	for _, k := range w.leases {
		if jumped {
			k.stopExpiryTimer() // it would ring too late
			w.armExpiry(k.Lease, now)
		}
		if k.due <= at || jumped && k.due != never {
			w.handleDue(k.Lease, now)
		}
	}
	w.fillBatches(at)

	sleep = longestSleep
	for name, s := range w.servers {
		for b := w.start(s, now); b != nil; b = w.start(s, now) {
			batches = append(batches, b)
		}
		for _, l := range s.waiting { // no place in flight is free
			w.armExpiry(l, now)
			sleep = min(sleep, w.tick)
		}
		if len(s.waiting)+len(s.inFlight) == 0 {
			delete(w.servers, name)
		}
	}
	for _, k := range w.leases {
		sleep = min(sleep, k.due-at)
	}
	sleep = max(sleep, w.tick/4)
	if len(w.leases)+len(w.servers) == 0 && !w.used {
		sleep = lease.Max // nothing to watch for a while: Keep wakes
	}
	w.used, w.asleepUntil = false, now.Add(sleep)
	return batches, sleep
}

// handleDue sees to a lease that is due.
func (w *Watchdog) handleDue(l *Lease, now time.Time) {
	w.leases[l.index-1].due = never
	switch left := w.armExpiry(l, now); {
	case l.Renew == nil && l.expiryTimer == nil:
		w.schedule(l, now.Add(left-w.period))
	case l.Renew == nil, left <= 0: // its alarm does the rest
	case l.inFlight >= maxUnanswered:
		w.schedule(l, now.Add(w.tick))
	default:
		name := w.idOf(l)
		if w.servers[name] == nil {
			w.servers[name] = &renewQueue{inFlight: make(map[*batch]bool)}
		}
		w.servers[name].waiting = append(w.servers[name].waiting, l)
	}
}

// fillBatches adds leases that are due within half a period to batches that have room, the nearest
// first. So leases that were taken at different moments fall into step, and batches are full.
func (w *Watchdog) fillBatches(now time.Duration) {
	room := 0
	for _, s := range w.servers {
		room += w.spareCapacity(s)
	}
	// Each pass looks one tick further ahead, until there were enough leases for all the room.
	for from := now; room > 0 && from < now+ticksPerPeriod/2*w.tick; from += w.tick {
		for i, k := range w.leases {
			if k.due < from || k.due >= from+w.tick {
				continue
			}
			room--
			if k.Renew == nil || k.inFlight > 0 { // the answer to one in flight may still come
				continue
			}
			if s := w.servers[w.idOf(k.Lease)]; s != nil && w.spareCapacity(s) > 0 {
				s.waiting, w.leases[i].due = append(s.waiting, k.Lease), never
			}
		}
	}
}

// armExpiry sets an alarm for the deadline of a lease, if that is near. Then nothing that
// hangs can hold up its end. It returns the time until the deadline.
func (w *Watchdog) armExpiry(l *Lease, now time.Time) time.Duration {
	left := l.Left(now)
	if l.expiryTimer == nil && l.index > 0 && left <= w.period {
		l.expiryTimer = time.AfterFunc(left, func() { w.cfg.Tasks.Go(func() { w.expire(l) }) })
		w.wakeBefore(now.Add(longestSleep)) // the wall clock may run ahead of the alarm
	}
	return left
}

func (l *Lease) stopExpiryTimer() {
	if l.expiryTimer != nil {
		l.expiryTimer.Stop()
		l.expiryTimer = nil
	}
}

// expire ends a lease whose alarm has rung, unless it was stopped or extended since.
func (w *Watchdog) expire(l *Lease) {
	w.mu.Lock()
	watched, ended := l.index > 0, l.Passed(time.Now())
	w.dropLocked(l)
	if watched && !ended {
		w.keepLocked(l)
	}
	why := l.RanOut()
	if l.lastErr != nil {
		why = fmt.Errorf("%w; the last renewal failed: %w", why, l.lastErr)
	}
	w.mu.Unlock()
	if watched && ended && !l.Expire(time.Now(), why) {
		w.Keep(l) // extended in this moment
	}
}
