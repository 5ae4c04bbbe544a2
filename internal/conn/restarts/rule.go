package restarts

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	// Pause is for how long no new hold counts after a restart.
	Pause = 3 * time.Second
	// AskInterval is the time between the questions of a client that holds something.
	AskInterval = time.Second
	// RetryInterval is the time before a failed question, or a failed check of a hold, is repeated.
	RetryInterval = 200 * time.Millisecond

	// refusalInterval is how often a refused question is repeated, so that a new permission needs no restart.
	refusalInterval = time.Minute
	// maxHangUps is after how many closed connections a server that has never answered counts as one that refuses.
	maxHangUps = 2
	// maxChanges is how many new run IDs in a row are examined, if each comes within changeGap of the previous answer.
	maxChanges = 3
	changeGap  = 10 * time.Second
	// maxRunIDs is how many run IDs are remembered.
	maxRunIDs = 32
	// churnTime is for how long each grant carries a question after its pools have changed unforeseen twice within churnBatches
	// batches. In a pool that dials all the time, that is cheaper than a question after each grant.
	churnTime    = time.Second
	churnBatches = 4
)

var hangUpBackoff = task.Backoff{First: time.Second, Max: refusalInterval}

// state is how far a Rule can tell its server.
type state uint8

const (
	unasked    state = iota // the server has never answered
	covered                 // an answer covers the connections, while the pools stay the same
	suspecting              // the latest answer is that of a candidate
	hidden                  // the server doesn't answer
)

// Policy is what a client does after a restart, besides checking its holds.
type Policy uint8

// The values of Policy.
const (
	Pauses Policy = iota
	KeepsGranting
)

// Rule is what one client knows about the restarts of one server. It is safe for concurrent use.
type Rule struct {
	log     *slog.Logger
	lineage *Lineage
	policy  Policy

	mu         sync.Mutex
	state      state
	runIDs     []string  // that were accepted, the latest last
	history    string    // the replication ID of the latest one, or empty
	answeredAt time.Time // when the latest question with an answer was sent
	pools      Pools     // before that question
	churnUntil time.Time
	churnLeft  int // for how many more batches an unforeseen change is the second
	candidate  string
	serving    string    // the latest run ID that has answered beside a script that has run
	youngUntil time.Time // see OnStarting
	changes    int       // new run IDs in a row

	hangUps         int
	backoff         time.Duration
	askAt, hiddenAt time.Time // while the state is hidden
	lastService     Service

	pause pause
}

// pause is the time after a restart in which no new hold counts.
type pause struct {
	foundAt time.Time
	// awaitsUntil is zero once a script has worked. Otherwise it is when an idle client forgets the restart.
	awaitsUntil time.Time
	endsAt      time.Time
}

func (p *pause) isOn(now time.Time) bool { return now.Before(p.awaitsUntil) || now.Before(p.endsAt) }

// advance begins the pause if b has the first script that has worked since the restart.
func (p *pause) advance(b *Batch) {
	switch {
	case !b.RepliedAt.Before(p.awaitsUntil), b.SentAt.Before(p.foundAt):
	case b.Service == Served:
		p.awaitsUntil, p.endsAt = time.Time{}, b.RepliedAt.Add(Pause)
	case b.Service == Unserved:
		p.awaitsUntil = b.RepliedAt.Add(youth)
	}
}

// New returns the rule for a server that has yet to be asked.
func New(log *slog.Logger, lineage *Lineage, policy Policy) *Rule {
	return &Rule{log: log, lineage: lineage, policy: policy}
}

// IsPaused reports whether a new hold would be paused now.
func (r *Rule) IsPaused(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pause.isOn(now)
}

// PauseEnd returns when the latest pause ends. It is zero until a script has worked after the restart.
func (r *Rule) PauseEnd() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pause.endsAt
}

// OnStarting records that the server has refused a command because it loads its data or waits for its cluster. Earlier holders
// can't check their holds then, so the server's youth begins only now.
func (r *Rule) OnStarting(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.youngUntil = now.Add(youth)
}

// Plan returns the question of a batch of grants that is sent now.
func (r *Rule) Plan(now time.Time, pools Pools) Question {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.state == hidden:
		return NoQuestion
	case r.state != covered:
		return FullQuestion
	case pools != r.pools, now.Before(r.churnUntil):
		return ShortQuestion
	}
	return NoQuestion
}

// PlanAlone returns the question of a batch that has nothing else. If there is none, the batch isn't sent.
func (r *Rule) PlanAlone(now time.Time) Question {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.state == covered:
		return ShortQuestion
	case r.state != hidden:
		return FullQuestion
	case now.Before(r.askAt):
		return NoQuestion
	}
	r.askAt = now.Add(r.backoff)
	return ShortQuestion
}

// Observe records a batch.
func (r *Rule) Observe(b *Batch) (next Next) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isProven := b.Question == NoQuestion && r.state == covered && b.Pools == r.pools
	switch b.Response {
	case Answered:
		isProven, next.ChecksHolds = r.onAnswerLocked(b)
	case Refused:
		r.hangUps = 0
		r.hideLocked(b.RepliedAt, refusalInterval)
	case HungUp:
		if r.hangUps++; len(r.runIDs) == 0 && r.hangUps >= maxHangUps && !b.SentAt.Before(r.hiddenAt) {
			r.hideLocked(b.RepliedAt, hangUpBackoff.After(r.backoff))
		}
	case NoResponse:
	}
	if b.Service == Served && r.lastService == Unserved && r.hangUps > 0 { // those may have been an outage, which has ended
		r.askAt = b.RepliedAt
	}
	r.lastService = cmp.Or(b.Service, r.lastService)
	if isProven && (b.History != "" || b.Response == Answered) {
		if b.History != "" {
			r.history = b.History
		}
		r.lineage.hear(r.history, b.SentAt)
	}
	r.pause.advance(b)
	switch {
	case r.pause.isOn(b.RepliedAt):
		next.NewHolds = Paused
	case r.state == hidden:
		next.AsksAlone = !b.RepliedAt.Before(r.askAt)
	case !isProven:
		next.NewHolds = Unproven
		if b.Question == NoQuestion {
			if r.churnLeft > 0 {
				r.churnUntil = b.RepliedAt.Add(churnTime)
			}
			r.churnLeft = churnBatches
		}
	case b.Question == NoQuestion:
		r.churnLeft = max(r.churnLeft-1, 0)
	}
	return next
}

func (r *Rule) hideLocked(now time.Time, backoff time.Duration) {
	r.state, r.hiddenAt = hidden, now
	r.backoff, r.askAt = backoff, now.Add(backoff)
}

// onAnswerLocked reports whether the answer of b proves its server to be a known one, and whether it has only now become so in
// the place of another.
func (r *Rule) onAnswerLocked(b *Batch) (isProven, isSuccessor bool) {
	id, isYoung := b.Answer.RunID, b.Answer.Uptime < youth || b.SentAt.Before(r.youngUntil)
	if b.Service == Served {
		r.serving = id
	}
	if b.SentAt.Sub(r.answeredAt) > changeGap {
		r.changes = 0
	}
	switch {
	case slices.Contains(r.runIDs, id):
		r.changes = 0
	case len(r.runIDs) == 0:
		isSuccessor = isYoung && r.lineage.isLatecomer(b)
		r.acceptLocked(b, isSuccessor)
	case id == r.candidate && b.Question == FullQuestion: // it was young when it was first seen, and may have loaded since
		r.changes, isSuccessor = 0, true
		r.acceptLocked(b, true)
	case id == r.candidate:
		r.state = suspecting
		return false, false
	case !isYoung:
		r.changes++
		isSuccessor = r.changes <= maxChanges
		r.acceptLocked(b, false)
	default:
		r.changes++
		r.candidate = id
		if r.changes <= maxChanges {
			r.state, r.answeredAt = suspecting, task.Later(r.answeredAt, b.SentAt)
			return false, false
		}
	}
	if !b.SentAt.Before(r.answeredAt) {
		r.state, r.answeredAt, r.pools = covered, b.SentAt, b.Pools
	}
	return true, isSuccessor
}

// acceptLocked makes the server of b a known one.
func (r *Rule) acceptLocked(b *Batch, mayBeRestart bool) {
	r.runIDs = append(r.runIDs[max(len(r.runIDs)+1-maxRunIDs, 0):], b.Answer.RunID)
	r.history, r.candidate = "", ""
	if !mayBeRestart || r.lineage.isPromoted(b) {
		return
	}
	// The client's logger only queues a record.
	if r.policy == KeepsGranting {
		r.log.WarnContext(repeat.Usually(), "holdfast: the server has restarted; holds are checked", "uptime", b.Answer.Uptime)
		return
	}
	r.log.WarnContext(repeat.Usually(), "holdfast: the server has restarted; holds are checked, and nothing is granted for 3 s", "uptime", b.Answer.Uptime)
	r.pause = pause{foundAt: b.SentAt, awaitsUntil: b.RepliedAt.Add(youth)}
	if r.serving == b.Answer.RunID {
		r.pause = pause{endsAt: b.RepliedAt.Add(Pause)}
	}
}
