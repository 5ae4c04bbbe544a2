package replicas

import "time"

// An Inquiry finds out whether a replica is silent because of a failover. A rule has at most one. Its one goroutine calls Next,
// and does what that says, until the step is Finish.
type Inquiry struct {
	rule     *Rule
	began    time.Time
	isLogged bool
	// isProbeRefused means that the server denies the probe, so a stale shortfall can't be seen again.
	isProbeRefused bool
}

// A Step is what an inquiry does next.
type Step uint8

// The values of Step.
const (
	// Finish means that the doubt is over.
	Finish Step = iota
	// Listen means that the witnesses have yet to say enough.
	Listen
	// Reprobe means that no grant has been tried for a while, so the replica may be back. The outcome goes to OnProbe.
	Reprobe
	// Recount means that a replica is given up if the server is still the same primary. Its reply goes to OnRecount.
	Recount
)

func (s Step) String() string { return [...]string{"finish", "listen", "reprobe", "recount"}[s] }

func (r *Rule) startInquiryLocked(now time.Time) *Inquiry {
	if r.state != Doubting || r.doubt.hasInquiry {
		return nil
	}
	r.doubt.hasInquiry = true
	return &Inquiry{rule: r, began: now}
}

// Next returns the step for what the witnesses have said so far.
func (q *Inquiry) Next(now time.Time, judge Judge) Step {
	r := q.rule
	r.mu.Lock()
	defer r.unlock()
	if now.Sub(r.usedAt) >= abandonTime {
		r.endDoubtLocked()
	}
	isStale := !r.doubt.hasRecovered && now.Sub(r.doubt.seenAt) >= staleTime
	switch {
	case r.state != Doubting:
		r.doubt.hasInquiry = false
		return Finish
	case r.explainedLocked(now, judge) == 0:
		q.logIfLong(now, judge)
		return Listen
	case isStale && !q.isProbeRefused:
		return Reprobe
	}
	return Recount
}

// CouldDecide reports whether any answer of the witnesses could lower the need now.
func (q *Inquiry) CouldDecide(now time.Time) bool {
	q.rule.mu.Lock()
	defer q.rule.mu.Unlock()
	return q.rule.explainedLocked(now, Always(Confirmed)) > 0
}

// OnProbe records the outcome of the step Reprobe, whose WAIT has asked for need replicas.
func (q *Inquiry) OnProbe(need int, got ProbeResult) {
	r := q.rule
	r.mu.Lock()
	defer r.unlock()
	switch got.Outcome {
	case ProbeRefused, ProbeLacksWait:
		q.isProbeRefused = true
	case ProbeAnswered:
		if got.Acks < need {
			r.onTimeoutLocked(got.Acks, got.SentAt, got.RepliedAt)
		}
		r.onAcknowledgedLocked(got.Acks, got.SentAt)
	case ProbeFailed:
	}
}

// OnRecount records the outcome of the step Recount, and then gives up the replicas that the witnesses allow. count is nil if the
// server hides it, but has said in another way that it is a primary. OnRecount reports whether the server is the current primary.
func (q *Inquiry) OnRecount(now time.Time, count *Count, judge Judge) (isPrimary bool) {
	r := q.rule
	r.mu.Lock()
	defer r.unlock()
	if count != nil {
		r.noteSuccessionLocked(count)
	}
	switch {
	case r.isRetiredLocked(count):
		return false
	case count != nil:
		r.onCountLocked(*count)
	case !r.isHidden:
		r.onHiddenLocked(now)
	}
	if isPrimary = count == nil || count.IsPrimary; isPrimary {
		r.lowerLocked(now, judge)
	}
	return isPrimary
}
