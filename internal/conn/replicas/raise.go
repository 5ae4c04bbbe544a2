package replicas

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// AllReplicas is the argument of a probe's WAIT if nothing says how many replicas there are. That WAIT takes its whole timeout.
const AllReplicas = 1000

// probeBackoff spaces the probes for a replica that is online, but far away.
var probeBackoff = task.Backoff{First: countInterval, Max: restTime}

// probes is what decides when the need is raised.
type probes struct {
	isWanted  bool // a count has shown more replicas than the need
	isRunning bool
	at        time.Time // none starts before then
	backoff   time.Duration

	// These describe the replicas that were given up.
	formerNeed  int           // 0 if all of them count again
	roster      string        // when they were given up
	holdOff     time.Duration // how long they must keep up before they count again
	keptUpSince time.Time     // zero if the latest probe or count says that they don't
}

func (p *probes) onLowered(now time.Time, formerNeed int, roster string) {
	p.formerNeed, p.roster = max(p.formerNeed, formerNeed), roster
	p.at, p.backoff, p.keptUpSince = now, 0, time.Time{}
}

// considerRaiseLocked asks for a probe if more replicas than the need seem to keep up. After a rest it takes the count's word
// for it, like a new client, because the probe would come too late for the grants of a client that is rarely used. That doesn't
// apply to replicas that were given up while they were online.
func (r *Rule) considerRaiseLocked(c *Count, hasRested bool) {
	p, prompt := &r.probes, c.within(usualLag)
	p.isWanted = prompt > r.need
	isSuspect := p.formerNeed > 0 && (p.holdOff > 0 || p.roster == c.roster())
	switch {
	case !p.isWanted:
		p.keptUpSince = time.Time{}
	case hasRested && !isSuspect:
		r.raiseLocked(prompt)
	}
}

func (r *Rule) raiseLocked(need int) {
	p := &r.probes
	r.need, p.isWanted = need, false
	r.awaited, _ = r.count.Split(need)
	r.surveys.at = time.Time{}
	if p.formerNeed > 0 {
		r.logRaised()
	}
	if need >= p.formerNeed {
		p.formerNeed, p.holdOff = 0, 0
	}
}

// A Probe is a probe that the rule has asked for. The caller must report its outcome to End.
type Probe struct {
	rule *Rule
	// Need is the argument of its WAIT.
	Need int
}

// A ProbeResult is what a probe has shown.
type ProbeResult struct {
	Outcome           ProbeOutcome
	SentAt, RepliedAt time.Time
	Acks              int
	// Cause is the reply that refuses the probe or its WAIT.
	Cause error
	// Shown is how many replicas the sentinels or the slot map show, if the probe is refused.
	Shown int
}

// ProbeOutcome is how a probe has ended.
type ProbeOutcome uint8

// The values of ProbeOutcome.
const (
	ProbeFailed    ProbeOutcome = iota // it has shown nothing
	ProbeAnswered                      // Acks replicas have acknowledged it in time
	ProbeRefused                       // the server denies it
	ProbeLacksWait                     // the server has no WAIT
)

// startProbeLocked returns the probe that is due, or nil.
func (r *Rule) startProbeLocked(now time.Time) *Probe {
	p := &r.probes
	isWanted := p.isWanted || r.isHidden
	if !isWanted || p.isRunning || now.Before(p.at) || r.state == Uncounted || r.state == Doubting {
		return nil
	}
	p.isRunning, p.isWanted, p.at = true, false, now.Add(restTime)
	if r.isHidden {
		return &Probe{rule: r, Need: AllReplicas}
	}
	return &Probe{rule: r, Need: r.count.within(usualLag)}
}

// FirstProbe returns the probe for a grant that is AwaitsProbe, or nil if another has ended meanwhile.
func (r *Rule) FirstProbe() *Probe {
	if r.Status().State != Uncounted {
		return nil
	}
	return &Probe{rule: r, Need: AllReplicas}
}

// End records the outcome of the probe.
func (p *Probe) End(got ProbeResult) {
	r, now := p.rule, got.RepliedAt
	r.mu.Lock()
	defer r.unlock()
	r.probes.isRunning = false
	switch got.Outcome {
	case ProbeAnswered:
		r.onProbeLocked(now, got.Acks)
	case ProbeRefused:
		r.onProbeRefusedLocked(now, got.Shown, got.Cause)
	case ProbeLacksWait:
		r.turnOffLocked(now, got.Cause)
	case ProbeFailed:
		if r.state != Off {
			r.probes.at = now.Add(countInterval)
		}
	}
}

// onProbeLocked records that acks replicas have acknowledged a probe in time. It moves from Uncounted or Off to Steady.
func (r *Rule) onProbeLocked(now time.Time, acks int) {
	p := &r.probes
	if r.state == Uncounted || r.state == Off {
		r.state = Steady
	}
	switch {
	case acks <= r.need:
		p.keptUpSince, p.backoff = time.Time{}, probeBackoff.After(p.backoff)
	case p.keptUpSince.IsZero():
		p.keptUpSince, p.backoff = now, 0
	}
	if acks > r.need && now.Sub(p.keptUpSince) >= p.holdOff {
		r.raiseLocked(acks)
		p.keptUpSince = time.Time{}
	}
	p.at = now.Add(p.backoff)
	if r.isHidden {
		p.at = now.Add(r.hiddenIntervalLocked())
	}
}

// hiddenIntervalLocked returns the time between probes without INFO. A replica that is missing is looked for more often.
func (r *Rule) hiddenIntervalLocked() time.Duration {
	if r.probes.formerNeed > 0 {
		return max(r.probes.backoff, countInterval)
	}
	return restTime
}

// onProbeRefusedLocked records that the server denies the probe. shown is how many replicas the sentinels or the slot map show. The
// rule then takes their word for it, or that of INFO, so if WAIT is denied, grants fail with that denial. If nothing shows a
// replica, it moves to Off.
func (r *Rule) onProbeRefusedLocked(now time.Time, shown int, cause error) {
	r.probes.at = now.Add(refusalInterval)
	switch shown = max(shown, r.count.within(usualLag)); {
	case shown == 0 && r.need == 0:
		r.turnOffLocked(now, cause)
	case shown > r.need:
		r.state = Steady
		r.doubt = doubt{hasInquiry: r.doubt.hasInquiry}
		r.raiseLocked(shown)
	}
}
