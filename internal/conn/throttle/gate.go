package throttle

import (
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	// MaxInFlight is the most new work that a gate has in flight. Redis runs that many commands in about 100 ms. Without
	// a limit, those at the end of a burst would time out on a healthy server.
	MaxInFlight = 1000
	// DefaultRate is a few percent of what Redis can serve.
	DefaultRate = 500
)

// Config configures a Gate.
type Config struct {
	// Rate is how many calls per second are never shed.
	Rate int
	// Closed is closed with the client. From then on every turn starts at once, so that its owner can finish or fail it.
	Closed <-chan struct{}
	Log    *slog.Logger
	// OnQueued gets the number of turns that were queued since its last call. It may be nil, and must not block.
	OnQueued func(calls int)
}

// Gate decides when the new work for one server starts. Callers may hold their own mutexes when they call it or its
// turns. It calls only the logger and the functions of Config and Work, which must not call back.
type Gate struct {
	cfg Config

	mu       sync.Mutex
	window   window
	queue    queue
	inFlight int
	isPaused bool

	arrivals    bucket    // of Config.Rate; each new call takes a token
	aboveRateAt time.Time // when a call last found that bucket empty
	starts      bucket    // likewise; each turn that starts takes a token
	fullAt      time.Time // when the window last kept a turn waiting
	timer       *time.Timer

	episode  episode
	progress progress
}

// New returns a gate.
func New(cfg Config) *Gate {
	return &Gate{cfg: cfg, window: newWindow(cfg.Rate == 0), arrivals: newBucket(cfg.Rate), starts: newBucket(cfg.Rate)}
}

// Enter reports whether the command of t may be sent now. It doesn't block. If it returns false, t stays queued, and its
// owner calls Enter again after a signal on wake, or when the work changes. If it returns true, the owner builds the
// command, makes one attempt and calls t.Done. An owner that sends nothing calls t.Cancel.
//
// t must be idle, or belong to g.
func (g *Gate) Enter(t *Turn, work Work, wake chan<- struct{}) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	t.wake = nil // the result tells the owner
	switch now := time.Now(); {
	case t.gate == nil:
		t.gate, t.work, t.since = g, work, now
		g.arriveLocked(now, t)
	case t.group == nil:
	case work.Continues, task.IsClosed(g.cfg.Closed):
		g.startLocked(now, t)
	case work.Until.After(t.work.Until) || work.Until.Equal(t.work.Until) && work.Canceled != t.work.Canceled:
		t.work.Add(work)
		t.since = now
		g.queue.put(now, t)
		g.advanceLocked(now)
	}
	t.wake = wake
	return t.group == nil
}

// arriveLocked starts or queues a turn that was idle.
func (g *Gate) arriveLocked(now time.Time, t *Turn) {
	if !t.work.Continues && !t.isRetry {
		if g.arrivals.isEmpty(now) {
			g.aboveRateAt = now
		}
		g.arrivals.take(now)
	}
	g.reopenIfCalmLocked(now)
	g.episode.growth++
	if t.work.Continues || g.queue.len() == 0 && g.inFlight < g.window.limit && !g.isPaused {
		g.startLocked(now, t)
		return
	}
	g.queue.put(now, t)
	g.advanceLocked(now)
	if t.group != nil {
		g.recordQueuedLocked(now)
	}
}

// reopenIfCalmLocked opens the window if calls arrive below the rate, or if an overload is over.
func (g *Gate) reopenIfCalmLocked(now time.Time) {
	isBelowRate := g.cfg.Rate > 0 && now.Sub(g.aboveRateAt) > calmTime
	if g.window.mode != open && (isBelowRate || now.Sub(task.Later(g.fullAt, g.window.queuedAt)) > calmTime) {
		g.window.reopen()
	}
}

// advanceLocked starts queued turns while there is room. It must follow every change.
func (g *Gate) advanceLocked(now time.Time) {
	for g.queue.len() > 0 {
		t := g.nextLocked(now)
		if t == nil {
			break
		}
		g.startLocked(now, t)
		task.Wake(t.wake)
	}
	if g.queue.len() == 0 || g.inFlight >= MaxInFlight || g.isPaused || g.cfg.Rate == 0 {
		return
	}
	if wait := g.starts.nextAt.Sub(now); g.timer == nil { // for the next token
		g.timer = time.AfterFunc(wait, g.onTimer)
	} else {
		g.timer.Reset(wait)
	}
}

// nextLocked returns a queued turn that may start now, or nil.
func (g *Gate) nextLocked(now time.Time) *Turn {
	isFull := g.inFlight >= g.window.limit
	if isFull {
		g.fullAt = now
	}
	switch {
	case g.isPaused && !task.IsClosed(g.cfg.Closed):
		return nil
	case task.IsClosed(g.cfg.Closed), g.inFlight == 0, g.inFlight < MaxInFlight && !g.starts.isEmpty(now):
		return g.queue.next(now, 0)
	case isFull:
		return nil
	}
	return g.queue.next(now, g.window.timeNeeded())
}

func (g *Gate) onTimer() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advanceLocked(time.Now())
}

func (g *Gate) startLocked(now time.Time, t *Turn) {
	g.queue.remove(t)
	g.inFlight++
	g.episode.growth--
	if !t.work.Continues {
		g.starts.take(now)
	}
	t.startedAt, t.load = now, load{inFlight: g.inFlight, limit: g.window.limit}
}

// observeLocked passes the outcome of a turn's command to the window.
func (g *Gate) observeLocked(now time.Time, t *Turn, o Outcome) {
	if o.Result == Failed {
		return
	}
	g.window.observe(now, sample{
		load:     t.load,
		latency:  now.Sub(task.Later(t.startedAt, o.SentAt)),
		budget:   t.budget(now),
		isMissed: t.work.hasGivenUp(now),
		timedOut: o.Result == TimedOut,
	})
	g.reopenIfCalmLocked(now)
}

// leaveLocked makes a turn idle that is queued or has started.
func (g *Gate) leaveLocked(now time.Time, t *Turn) {
	if t.work.hasGivenUp(now) && g.window.isFeasible(t.budget(now)) {
		g.queue.gaveUpAt = now
	}
	if t.group != nil {
		g.queue.remove(t)
	} else {
		g.inFlight--
	}
	*t = Turn{}
	g.advanceLocked(now)
}

// SetPaused stops or resumes the start of turns. Pause while commands can't be sent anyway. Their callers then wait here,
// where a caller that gives up costs nothing.
func (g *Gate) SetPaused(isPaused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isPaused = isPaused
	g.advanceLocked(time.Now())
}

// Limit returns how much new work may be in flight, and whether that is less than usual.
func (g *Gate) Limit() (limit int, isThrottled bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.window.limit, g.window.mode != open
}
