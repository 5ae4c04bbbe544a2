package watchdog

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/lease"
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

	// mu is taken before Lease.mu. Holder.LeaseEnded is never called under it.
	mu     sync.Mutex
	leases []scheduled
	queues map[queueKey]*renewQueue // queues with leases waiting or batches in flight
	// timer starts the next scan. No goroutine runs between scans.
	timer *time.Timer
	// used is set if a lease was added since the last scan. The timer then stays set, so that a series of short holds
	// doesn't cause a scan each time.
	used bool
	// asleepUntil is the time of the next scan. Scheduling anything earlier must reset the timer. It is zero
	// during a scan.
	asleepUntil time.Time
	lastScan    time.Time
}

// New returns a watchdog. It has goroutines only while it scans or renews.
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
		queues: make(map[queueKey]*renewQueue),
	}
	w.timer = time.AfterFunc(lease.Max, func() { cfg.Tasks.Go(w.run) })
	w.timer.Stop()
	w.asleepUntil = w.began.Add(lease.Max)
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

// Stop stops tracking l. No renewal of l starts afterwards, and the reply to a renewal in flight is ignored. Such a
// renewal is harmless as long as its script changes the key only while the holder's field exists.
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
		w.leases[index-1].lease.index = index
		w.leases[last] = scheduled{} // so that it can be collected
		w.leases = w.leases[:last]
		l.index = 0
	}
	l.stopExpiryTimer()
}

// Reschedule updates the schedule of l. Call it after moving the deadline with [Lease.Extend] or [Lease.Shorten].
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
