package report

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Config configures a Reporter.
type Config struct {
	Client string
	// Key returns the key of Name.
	Key     func() (string, error)
	Runner  *script.Runner
	Tasks   *task.Group
	Log     *slog.Logger
	Sources func() []Source
	Permits *HeldPermits
	// HasLogger means that Log is the user's. Otherwise Repeats limits the records of slow waits.
	HasLogger bool
	Repeats   *repeat.Limit
	// Break makes this client's waits eligible as the victim of a deadlock.
	Break bool
	// OnDeadlock is called once for each confirmed cycle that has a wait of this client. If the first wait of the
	// cycle is its victim and this client's, it fails with the result.
	OnDeadlock func(c Cycle, now int64) error
}

const (
	// refreshInterval is how often a report is written that hasn't changed and can't be part of a deadlock.
	refreshInterval = 5 * time.Second
	// Bounds of the time without commands after Redis has refused one.
	firstBackoff = 10 * time.Second
	maxBackoff   = 10 * time.Minute
)

// Reporter reports for one client. It has no goroutine between its snapshots, and no timer while the client is idle.
type Reporter struct {
	cfg        Config
	calls      calls
	lastWaitID atomic.Uint64
	lastSeq    atomic.Uint64
	awake      atomic.Bool // Wake was called since the last snapshot began
	stored     atomic.Bool // Redis may have a report that isn't empty

	mu      sync.Mutex
	timer   *time.Timer // nil unless a tick is due or running
	closed  bool
	written chan struct{} // closed when the last write has ended; nil before the first

	// Used only by tick.
	last           []summary // of the last report that was sent
	sentAt         time.Time
	writes, reads  backoff
	room           room
	wantedByOthers []Text
	slowLimit      slowLimit
	suspects       map[string]suspect // by Cycle.key
}

// summary is what makes a record differ from an earlier one.
type summary struct {
	id    uint64
	count int
}

// backoff is the pause after a refusal.
type backoff struct {
	until time.Time
	pause time.Duration // 0 unless the last attempt was refused
}

// refused starts or doubles the pause, and reports whether this is the first refusal in a row.
func (b *backoff) refused(now time.Time, limit time.Duration) (first bool) {
	first = b.pause == 0
	b.pause = task.Backoff{First: firstBackoff, Max: limit}.After(b.pause)
	b.until = now.Add(b.pause)
	return first
}

// New returns a reporter. It sends nothing.
func New(cfg Config) *Reporter {
	if cfg.HasLogger {
		return &Reporter{cfg: cfg, slowLimit: limitByName{}}
	}
	return &Reporter{cfg: cfg, slowLimit: &limitByLine{repeats: cfg.Repeats}}
}

// Wake makes sure that a snapshot follows. Call it after a source has gained a wait or a hold. r may be nil.
func (r *Reporter) Wake() {
	if r == nil || r.awake.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.awake.Store(true)
	if r.timer == nil && !r.closed {
		r.timer = time.AfterFunc(Slow, func() { r.cfg.Tasks.Do(r.tick) })
	}
}

// tick takes a snapshot and acts on it.
func (r *Reporter) tick() {
	r.awake.Store(false)
	key, err := r.cfg.Key()
	takenAt, known := r.cfg.Runner.Clocks.At(key, time.Now())
	if !known || r.sentAt.IsZero() { // until the first reply, the estimate may be that of another node
		takenAt = 0
	}
	s, active := r.takeSnapshot()
	waits := s.encodeWaits(r.cfg.Break)
	holds := s.encodeHolds(&waits)
	waits.TakenAt = takenAt
	holds.TakenAt = takenAt
	own := &Report{Client: r.cfg.Client, Seq: r.lastSeq.Add(1), part: merged(waits, holds)}
	toLog := r.dueWaits(s)

	priority := s.priority(waits.Waits)
	if len(waits.Waits) > 0 && !r.room.admitsWaits(s.Now, priority) {
		waits = part{}
		holds = s.encodeHolds(&part{}) // with those that enclose the waits
		holds.TakenAt = takenAt
	}
	if !r.room.admitsHolds(s.Now) {
		holds = part{}
	}
	var view View
	if sent := merged(waits, holds); r.isDue(s, &sent, toLog) {
		req := request{key: key, seq: own.Seq, waits: waits.value(), holds: holds.value(), priority: priority}
		req.fetch, req.first = r.toFetch(s.Now, &sent, toLog)
		if err == nil {
			written := r.beginWrite(req)
			if written == nil {
				return
			}
			view, err = r.exchangeAndLog(req, written)
		}
		if view.waitsLeftOut {
			waits = part{}
		}
		if view.holdsLeftOut {
			holds = part{}
		}
		r.onExchanged(merged(waits, holds), req, view, err)
	}
	own.WrittenAt = view.Now
	view.Reports = append(view.Reports, own)
	r.logWaits(s, view, own, toLog)
	r.detect(s, view, own)

	r.mu.Lock()
	defer r.mu.Unlock()
	isIdle := !active && !r.awake.Load()
	if r.closed || isIdle {
		r.timer = nil
	} else {
		r.timer.Reset(Interval - time.Since(s.Now))
	}
}

// exchangeAndLog is exchange, and then closes written. A Redis that hangs must not delay the records of the waits that it
// causes, so those are logged meanwhile.
func (r *Reporter) exchangeAndLog(req request, written chan struct{}) (view View, err error) {
	exchange := func() {
		defer close(written)
		view, err = r.exchange(r.cfg.Tasks.Context(), req)
	}
	if !r.cfg.Tasks.Go(exchange) {
		exchange()
	}
	for task.Sleep(Interval, written) {
		s, _ := r.takeSnapshot()
		own := &Report{Client: r.cfg.Client, part: s.encodeHolds(&part{})}
		r.logWaits(s, View{Reports: []*Report{own}}, own, r.dueWaits(s))
	}
	return view, err
}

// beginWrite records that req may be stored, so that Close removes it. The caller closes the result after the write.
// It is nil if Close has come first.
func (r *Reporter) beginWrite(req request) chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	if req.waits+req.holds != "" {
		r.stored.Store(true)
	}
	r.written = make(chan struct{})
	return r.written
}

func summarize(r *part) (all []summary) {
	for _, w := range r.Waits {
		all = append(all, summary{w.ID, w.Count})
	}
	for _, h := range r.Holds {
		all = append(all, summary{h.ID, h.Count})
	}
	return all
}

// isDue reports whether own must be written. A client that can be part of a deadlock writes at every tick, because
// detection needs newer reports. One that omits something does so too, to learn what others wait for.
func (r *Reporter) isDue(s *Snapshot, own *part, toLog []slowWait) bool {
	switch {
	case s.Now.Before(r.writes.until):
		return false
	case own.Omitted > 0:
		return true
	case len(own.Waits) == 0:
	case len(toLog) > 0, s.blocksWhileWaiting(own):
		return true
	}
	needsRefresh := len(r.last) > 0 && s.Now.Sub(r.sentAt) >= refreshInterval
	return needsRefresh || !slices.Equal(summarize(own), r.last)
}

// blocksWhileWaiting reports whether the client waits, and others may wait for it: it has a hold, or it is the first of
// the writers that readers are queued behind.
func (s *Snapshot) blocksWhileWaiting(own *part) bool {
	holds := slices.ContainsFunc(own.Holds, func(h Hold) bool { return h.Role != hold.Standing })
	return slices.ContainsFunc(s.waits, func(g *waitGroup) bool {
		if g.Role == hold.Standing {
			return len(g.inside) > 0
		}
		isFirstWriter := g.Kind == kindWrite && !g.Behind
		return len(g.inside) > 0 || holds || isFirstWriter
	})
}

// toFetch returns which parts of the other reports this tick needs, and the client whose parts matter most.
func (r *Reporter) toFetch(now time.Time, own *part, toLog []slowWait) (_ fetch, first string) {
	switch {
	case now.Before(r.reads.until):
	case len(toLog) > 0:
		return fetchAll, ClientOf(toLog[0].Blocker)
	case own.Omitted > 0:
		return fetchQueued, ""
	case slices.ContainsFunc(own.Waits, func(w Wait) bool { return w.canDeadlock() }):
		return fetchWaits, ""
	}
	return fetchNone, ""
}

// onExchanged records the outcome of a write. stored is what Redis had room for.
func (r *Reporter) onExchanged(stored part, req request, view View, err error) {
	now := time.Now()
	if !script.Temporary(err) {
		r.stored.Store(err == nil && !stored.isEmpty())
	}
	switch {
	case err == nil:
	case script.Temporary(err) || task.IsClosed(r.cfg.Tasks.Done()):
		r.last = []summary{{}} // differs from every report, so the next tick retries
		return
	default:
		if r.writes.refused(now, maxBackoff) {
			r.warnUnpublished(req.key, err)
		}
		return
	}
	r.last = summarize(&stored)
	r.sentAt = now
	r.writes = backoff{}
	if r.room.record(now, req, view) {
		r.warnUnpublished(req.key, errFull)
	}
	if view.readDenied && r.reads.refused(now, maxBackoff) {
		r.cfg.Log.WarnContext(repeat.Once(""), "holdfast: may not read the reports of other clients, so deadlocks between clients go unnoticed; grant HMGET",
			"key", req.key)
	} else if !view.readDenied && req.fetch != fetchNone {
		r.reads = backoff{}
	}
	r.wantedByOthers = r.wantedByOthers[:0]
	for _, other := range view.Reports {
		for _, w := range other.Waits {
			r.wantedByOthers = append(r.wantedByOthers, w.Key)
		}
	}
}

func (r *Reporter) warnUnpublished(key string, cause error) {
	ctx := context.Background()
	if errors.Is(cause, errs.ErrDenied) {
		ctx = repeat.Once("")
	}
	r.cfg.Log.WarnContext(ctx, "holdfast: could not publish slow waits and long holds; locks are not affected", "key", key, "cause", cause)
}

// Close stops the snapshots. Unless ctx has ended, it waits a few round trips for the removal of the client's report,
// which otherwise expires. It returns by the deadline. r may be nil.
func (r *Reporter) Close(ctx context.Context, deadline time.Time) {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.closed = true
	if r.timer != nil {
		r.timer.Stop()
	}
	written := r.written
	r.mu.Unlock()
	key, err := r.cfg.Key()
	if err != nil || !r.stored.Load() || ctx.Err() != nil {
		return
	}
	grace, stop := r.cfg.Runner.Grace()
	defer stop()
	grace, cancel := context.WithDeadline(grace, deadline)
	defer cancel()
	if written != nil {
		select {
		case <-written: // or the removal could overtake it
		case <-grace.Done():
		}
	}
	err, _ = task.RunDetachable(r.cfg.Tasks, grace.Done(), func() error {
		_, err := r.exchange(grace, request{key: key, seq: r.lastSeq.Add(1)})
		return err
	}, nil)
	if err != nil {
		r.cfg.Log.Debug("holdfast: could not remove the client's report; it expires by itself", "key", key, "cause", err)
	}
}
