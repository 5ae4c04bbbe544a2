package replicas

import "time"

// A Batch is all that one batch of commands has shown.
type Batch struct {
	SentAt, RepliedAt time.Time
	// Need is the argument of its WAIT, and Acks is the reply. Both are 0 without such a reply.
	Need, Acks int
	// HasGrant means that a script before the WAIT has granted or renewed something. Otherwise the WAIT may have succeeded only
	// because its connection has written nothing.
	HasGrant bool
	// LacksWait is the reply with which the server has said that it has no WAIT, or nil.
	LacksWait error
	// Count is nil if the batch has none.
	Count *Count
	// HidesCount means that the server has run a script, but refuses INFO or leaves its replicas out.
	HidesCount bool
}

// Next is what follows from a batch.
type Next struct {
	Grants Grants
	// The caller must run each of these that isn't nil, in the background.
	Probe   *Probe
	Inquiry *Inquiry
	Survey  *Survey
}

// Observe records a batch that was sent with a Plan.
func (r *Rule) Observe(b Batch) Next {
	r.mu.Lock()
	defer r.unlock()
	next := Next{Grants: Grants{r, b.Need, b.Acks, b.Count, b.SentAt}}
	if b.Count != nil {
		r.noteSuccessionLocked(b.Count)
	}
	if r.isRetiredLocked(b.Count) {
		return next
	}
	switch {
	case b.LacksWait != nil:
		r.turnOffLocked(b.RepliedAt, b.LacksWait)
	case b.Acks < b.Need:
		r.onTimeoutLocked(b.Acks, b.SentAt, b.RepliedAt) // before the count, which may show that it came from an old primary
	}
	switch {
	case b.Count != nil:
		r.onCountLocked(*b.Count)
	case b.HidesCount:
		r.onHiddenLocked(b.RepliedAt)
	}
	if b.HasGrant && b.Need > 0 {
		r.onAcknowledgedLocked(b.Acks, b.SentAt)
	}
	next.Probe, next.Inquiry = r.startProbeLocked(b.RepliedAt), r.startInquiryLocked(b.RepliedAt)
	hasGivenUp := r.probes.formerNeed > 0
	if b.Need > 0 || hasGivenUp { // beside a client's first WAIT, the survey would open a connection
		next.Survey = r.startSurveyLocked(b.RepliedAt)
	}
	return next
}

// An Admission says whether a grant counts.
type Admission uint8

// The values of Admission.
const (
	Admitted       Admission = iota
	Unacknowledged           // too few replicas have acknowledged it
	Outdated                 // the need has risen since it was sent, so it must be sent again
	AwaitsCount              // the server has sent no count of a primary yet, or the batch may have reached a retired one
	AwaitsProbe              // the server hides its replicas, and no probe has counted them yet
	AwaitsCensus             // see Census
	Retired                  // the server has been replaced as the primary
	ActiveReplica            // the server is a replica that accepts writes, and another may grant the same
)

func (a Admission) String() string {
	return [...]string{"admitted", "unacknowledged", "outdated", "awaits a count", "awaits a probe", "awaits a census", "retired", "active replica"}[a]
}

// Grants are those of a batch that the rule has observed.
type Grants struct {
	rule       *Rule
	need, acks int
	count      *Count
	sentAt     time.Time
}

// Admit returns whether the grants count now. It changes nothing. With AwaitsCensus, it returns the census that the caller must take.
func (g Grants) Admit() (Admission, *Census) {
	r := g.rule
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.isActiveReplica:
		return ActiveReplica, nil
	case r.state == Uncounted && r.isHidden:
		return AwaitsProbe, nil
	case r.state == Uncounted:
		return AwaitsCount, nil
	case r.isRetiredLocked(g.count):
		return Retired, nil
	case g.count == nil && g.sentAt.Before(r.retired.until) && r.reliesOnCountsLocked(): // it was planned before the retirement
		return AwaitsCount, nil
	case r.awaitsCensus:
		return AwaitsCensus, &Census{r}
	case g.acks < g.need:
		return Unacknowledged, nil
	case g.acks < r.need:
		return Outdated, nil
	}
	return Admitted, nil
}
