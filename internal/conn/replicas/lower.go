package replicas

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// A Verdict is what the witnesses say about the time since a shortfall.
type Verdict uint8

const (
	// Unconfirmed means that too few have heard from the primary, or that a failover is in progress.
	Unconfirmed Verdict = iota
	// Replaced means that they name another primary.
	Replaced
	// Overheard means that enough have been heard to name the primary, by a client with a plain address.
	Overheard
	// Probable means that enough have heard from the primary, but a failover that has just begun could be unknown to those that
	// have answered. It is also the verdict if there are no witnesses.
	Probable
	// Confirmed means that enough have heard from the primary, and none fails over.
	Confirmed
)

func (v Verdict) String() string {
	return [...]string{"unconfirmed", "replaced", "overheard", "probable", "confirmed"}[v]
}

// A Judge returns the verdict for a shortfall that ended at the given time. It must not block.
type Judge func(since time.Time) Verdict

// Always returns a Judge that has one verdict.
func Always(v Verdict) Judge { return func(time.Time) Verdict { return v } }

const (
	// failoverTime is how long a manual failover may take to become known. A shortfall must have lasted that long, unless its
	// verdict is Confirmed and another replica acknowledges.
	failoverTime = 2 * time.Second
	// overhearTime is failoverTime for the verdict Overheard. After a manual failover, most sentinels go on naming the old primary
	// for over 2 s. A failover client needs less, because it asks a sentinel when it dials.
	overhearTime = 4 * time.Second
	// abandonTime is how long a doubt outlasts the last grant, so that nobody asks about a server that is out of use.
	abandonTime = 15 * time.Second
	// staleTime is the age from which a shortfall must be seen again before it lowers the need. Under load that happens with
	// each WAIT that times out.
	staleTime = MaxWait + MaxWait/2
	// relapseTime is how long a doubt may outlast its latest shortfall, although grants are acknowledged. See onAcknowledgedLocked.
	relapseTime = overhearTime + MaxWait
	// stallTime is the duration of a WAIT from which the primary itself must have stalled. Redis ends a WAIT up to 100 ms late.
	stallTime = MaxWait + 200*time.Millisecond
)

// shortfall is an observation of fewer replicas than the need.
type shortfall struct {
	acks         int
	began, ended time.Time
}

// doubt is the data of the state Doubting.
type doubt struct {
	// shortfalls has the first observation of each number of replicas. Those numbers fall from one element to the next.
	shortfalls    []shortfall
	latest        time.Time // when the latest observation began
	seenAt        time.Time // when the latest observation ended
	hasRecovered  bool      // a grant has been acknowledged since then
	blamesReplica bool      // the timeout of a WAIT can't be explained by a stall of the primary
	hasInquiry    bool      // an Inquiry is running; that outlasts the state
}

// onTimeoutLocked records that only acks replicas have acknowledged a WAIT.
func (r *Rule) onTimeoutLocked(acks int, sentAt, repliedAt time.Time) {
	if acks < r.need { // otherwise it was sent before the need was lowered
		r.onShortfallLocked(shortfall{acks: acks, began: sentAt, ended: repliedAt})
		// After a stall, Redis ends a WAIT before it reads the acknowledgments.
		mayBeStall := acks == 0 && (r.need > 1 || repliedAt.Sub(sentAt) >= stallTime)
		r.doubt.blamesReplica = r.doubt.blamesReplica || !mayBeStall
	}
}

// onShortfallLocked moves from Steady to Doubting.
func (r *Rule) onShortfallLocked(s shortfall) {
	d := &r.doubt
	r.state = Doubting
	d.latest = task.Later(d.latest, s.began)
	d.seenAt = task.Later(d.seenAt, s.ended)
	d.hasRecovered = false
	if n := len(d.shortfalls); n == 0 || s.acks < d.shortfalls[n-1].acks {
		d.shortfalls = append(d.shortfalls, s)
	}
}

// onAcknowledgedLocked records that acks replicas have acknowledged a grant or a probe. Nothing else is evidence, because WAIT
// succeeds at once on a connection that has written nothing.
//
// It moves from Doubting to Steady if those are as many as needed. But a replica that keeps recovering just before it would
// be given up costs a pause each time, so after repeated relapses the doubt takes its course.
func (r *Rule) onAcknowledgedLocked(acks int, sentAt time.Time) {
	d := &r.doubt
	switch {
	case r.state != Doubting:
	case acks < r.need:
		d.shortfalls = slices.DeleteFunc(d.shortfalls, func(s shortfall) bool { return s.acks < acks && s.began.Before(sentAt) })
		if len(d.shortfalls) == 0 {
			r.endDoubtLocked()
		}
	case sentAt.Before(d.latest):
	case !d.blamesReplica:
		r.endDoubtLocked()
	case r.relapses.isChronic(sentAt, r.count.roster()) && sentAt.Sub(d.latest) < relapseTime:
		d.hasRecovered = true
	default:
		r.relapses.record(sentAt, r.count.roster())
		r.endDoubtLocked()
	}
}

// endDoubtLocked moves from Doubting to Steady.
func (r *Rule) endDoubtLocked() {
	if r.state == Doubting {
		r.state = Steady
		r.doubt = doubt{hasInquiry: r.doubt.hasInquiry}
	}
}

// explainedLocked returns how many of the shortfalls can't be due to a failover.
func (r *Rule) explainedLocked(now time.Time, judge Judge) int {
	for i, s := range slices.Backward(r.doubt.shortfalls) {
		switch verdict, lasted := judge(s.ended), now.Sub(s.began); {
		case verdict == Confirmed && s.acks > 0, verdict >= Probable && lasted >= failoverTime, verdict == Overheard && lasted >= overhearTime:
			return i + 1
		}
	}
	return 0
}

// lowerLocked gives up on the replicas whose silence can't be due to a failover. If no others are silent, it moves from Doubting to
// Steady.
func (r *Rule) lowerLocked(now time.Time, judge Judge) {
	n := r.explainedLocked(now, judge)
	if n == 0 {
		return
	}
	d, before := &r.doubt, r.need
	r.need, d.shortfalls = d.shortfalls[n-1].acks, d.shortfalls[n:]
	r.probes.onLowered(now, before, r.count.roster())
	if len(d.shortfalls) == 0 {
		r.probes.holdOff = r.relapses.record(now, r.count.roster())
		r.endDoubtLocked()
	}
	kept, _ := r.count.Split(r.need)
	r.logLowered(before, slices.DeleteFunc(r.awaited, func(addr string) bool { return slices.Contains(kept, addr) }))
	r.awaited = kept
}
