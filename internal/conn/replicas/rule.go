package replicas

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// State is the state of a Rule.
type State uint8

// The states. The package comment has their transitions.
const (
	Uncounted State = iota // the need is unknown
	Steady                 // as far as is known, as many replicas as needed acknowledge
	Doubting               // there was a shortfall, and the rule awaits the witnesses
	Off                    // the client can't wait for replicas
)

func (s State) String() string { return [...]string{"uncounted", "steady", "doubting", "off"}[s] }

const (
	// MaxWait is the longest timeout of a grant's WAIT.
	MaxWait = 500 * time.Millisecond
	// countInterval is the least time between two counts of a client that is in use.
	countInterval = time.Second
	// restTime is the age from which a count is too old for a grant to rely on. It is also the interval of the probes that
	// replace the counts without INFO.
	restTime = 5 * time.Second
	// refusalInterval is how often a refused command is tried again, so that a new permission needs no restart.
	refusalInterval = time.Minute
)

// Rule is what one client knows about the replicas of one server. It is safe for concurrent use.
type Rule struct {
	log   *slog.Logger
	epoch time.Time
	// These copies spare the fast path the mutex.
	sharedNeed atomic.Int64
	needsNone  atomic.Bool
	idleFor    atomic.Int64 // a time.Duration since epoch, until which IsIdle is true

	mu     sync.Mutex
	state  State
	need   int
	usedAt time.Time // of the latest Plan
	wokeAt time.Time // of the latest Plan that has followed a rest

	isHidden bool      // the server doesn't answer INFO
	countAt  time.Time // when the next count is due
	count    Count     // the latest of a primary
	awaited  []string  // the addresses of the replicas that make up the need, as far as the counts show
	// isActiveReplica is Count.IsActiveReplica of the latest count.
	isActiveReplica bool

	doubt    doubt
	probes   probes
	relapses relapses
	surveys  surveys
	retired  retirement
	// awaitsCensus means that no grant counts before a Census has ended.
	awaitsCensus bool
}

// New returns a rule in the state Uncounted. hasCensus says whether the client can ask sentinels or a slot map.
func New(now time.Time, log *slog.Logger, hasCensus bool) *Rule {
	return &Rule{log: log, epoch: now, awaitsCensus: hasCensus}
}

// unlock publishes what the fast path reads, and releases the mutex.
func (r *Rule) unlock() {
	until := r.countAt
	if r.isHidden && r.probes.at.Before(until) {
		until = r.probes.at
	}
	if r.state == Uncounted || r.need > 0 || r.awaitsCensus {
		until = r.epoch
	}
	r.sharedNeed.Store(int64(r.need))
	r.needsNone.Store(r.state != Uncounted && r.need == 0)
	r.idleFor.Store(int64(until.Sub(r.epoch)))
	r.mu.Unlock()
}

// Need returns how many replicas must acknowledge a grant. It is 0 while that is unknown.
func (r *Rule) Need() int { return int(r.sharedNeed.Load()) }

// NeedsNone reports whether the need is known to be 0.
func (r *Rule) NeedsNone() bool { return r.needsNone.Load() }

// IsIdle reports whether a grant may be sent without a Plan: it needs neither WAIT nor a count.
func (r *Rule) IsIdle(now time.Time) bool { return now.Sub(r.epoch) < time.Duration(r.idleFor.Load()) }

// A Status is a snapshot of a Rule.
type Status struct {
	State State
	Need  int
	// IsHidden means that the server doesn't answer INFO, so only probes count its replicas.
	IsHidden bool
	// IsSilent means that no grant has been acknowledged since the latest shortfall.
	IsSilent bool
}

// Status returns a snapshot.
func (r *Rule) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Status{State: r.state, Need: r.need, IsHidden: r.isHidden, IsSilent: r.state == Doubting && !r.doubt.hasRecovered}
}

// A Plan is what follows the scripts in a batch of grants.
type Plan struct {
	// Need is the argument of WAIT, or 0 for no WAIT.
	Need int
	// Counts means that the batch has INFO replication.
	Counts bool
}

// Plan returns the plan of a batch that is sent now.
func (r *Rule) Plan(now time.Time) Plan {
	r.mu.Lock()
	defer r.unlock()
	if now.Sub(r.usedAt) >= restTime {
		r.wokeAt = now
	}
	r.usedAt = now
	reliesOnCounts := r.reliesOnCountsLocked()
	// A shortfall may come from a successor that only some connections reach, and only its own batch can count it.
	isStale := r.state == Uncounted || r.state == Doubting || now.Before(r.retired.until) || now.Sub(r.count.AskedAt) >= restTime
	counts := !now.Before(r.countAt) || reliesOnCounts && isStale
	if counts && !reliesOnCounts {
		r.countAt = now.Add(refusalInterval)
	} else if counts && !isStale { // otherwise every batch counts, until one has its reply
		r.countAt = now.Add(countInterval)
	}
	return Plan{Need: r.need, Counts: counts}
}

func (r *Rule) reliesOnCountsLocked() bool { return !r.isHidden && r.state != Off }

// onCountLocked records a count. It ignores that of a replica, and one that a later count has overtaken.
func (r *Rule) onCountLocked(c Count) {
	r.isActiveReplica = c.IsActiveReplica
	if !c.IsPrimary || c.AskedAt.Before(r.count.AskedAt) {
		return
	}
	previous := r.count
	r.count, r.isHidden, r.countAt = c, false, c.AskedAt.Add(countInterval)
	if c.AskedAt.Before(r.retired.until) {
		r.countAt = c.AskedAt
	}
	if c.History != previous.History {
		r.surveys.onNewPrimary(r.suspectFailbackLocked(&c, &previous))
	}
	r.surveys.noteReplicas(&c)
	switch {
	case r.state == Off:
		r.countAt = c.AskedAt.Add(refusalInterval)
		r.probes.isWanted = len(c.Online) > 0
		return
	case r.state == Uncounted:
		r.startLocked(&c)
		return
	case previous.History != "" && c.History != previous.History:
		r.endDoubtLocked() // its shortfalls say nothing about this primary
		r.awaited, _ = c.Split(r.need)
	}
	if alive := c.within(hungLag - 1); alive < r.need {
		r.onShortfallLocked(shortfall{acks: alive, began: c.AskedAt, ended: c.RepliedAt})
	}
	if r.state == Steady {
		r.awaited, _ = c.Split(r.need)
	}
	r.considerRaiseLocked(&c, c.AskedAt.Sub(previous.AskedAt) >= restTime)
}

// startLocked moves from Uncounted to Steady, or to Doubting if a replica hangs. That shortfall is as old as the replica's
// silence, or a short-lived client would spend its life on it. Later counts don't do that: a primary that has been frozen
// shows the same lag, and may have been replaced.
func (r *Rule) startLocked(c *Count) {
	r.state, r.need = Steady, len(c.Online)
	r.awaited, _ = c.Split(r.need)
	if since, hangs := c.hungSince(); hangs {
		r.onShortfallLocked(shortfall{acks: c.within(hungLag - 1), began: since, ended: since})
	}
}

// onHiddenLocked records that the server refuses INFO or leaves its replicas out.
func (r *Rule) onHiddenLocked(now time.Time) {
	r.awaitsCensus = false // there is no count to compare
	r.isHidden, r.count, r.countAt = true, Count{}, now.Add(refusalInterval)
}

// turnOffLocked moves to Off, because the server has refused WAIT or the probe with cause.
func (r *Rule) turnOffLocked(now time.Time, cause error) {
	if r.state != Off {
		r.logOff(cause)
	}
	r.endDoubtLocked()
	r.state, r.need = Off, 0
	r.countAt = now.Add(refusalInterval)
	r.probes.at = r.countAt
}
