package replicas

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// A survey learns who the sentinels are while all is well. In a partition it would be too late. It is repeated when the need rises,
// since a replica that has restarted often comes with a new sentinel.
//
// A failover makes the client forget the sentinels, and often leaves it with a need of 0. The survey must not wait for the old primary
// to return as a replica, because a failback may follow at once. Time alone would then give up on the promoted replica.

// surveyInterval is the time between the surveys of a client in use.
const surveyInterval = 5 * time.Minute

// surveyBackoff spaces the surveys that have found nobody, because the sentinels may start after the client.
var surveyBackoff = task.Backoff{First: 2 * time.Second, Max: surveyInterval}

// surveys is what they have shown.
type surveys struct {
	isRunning bool
	at        time.Time // none starts before then
	backoff   time.Duration

	// The rest is about the primary of the latest count.

	// sentinels is the most that either of the last two has heard, because a partition may begin during one.
	sentinels, lastHeard int
	named                Hello    // the newest hello while its replicas were all there, or zero
	replicas             []string // the addresses that it has listed
	failback             failback
}

// onNewPrimary forgets the sentinels, because the address may have moved to a server that has none.
func (s *surveys) onNewPrimary(f failback) { *s = surveys{isRunning: s.isRunning, failback: f} }

// maxReplicaAddrs bounds the addresses of a survey, because replicas that restart as pods get new ones.
const maxReplicaAddrs = 64

// noteReplicas adds the addresses of c, and keeps only the latest ones.
func (s *surveys) noteReplicas(c *Count) {
	for _, r := range c.Online {
		if !slices.Contains(s.replicas, r.Addr) {
			s.replicas = append(s.replicas[max(len(s.replicas)+1-maxReplicaAddrs, 0):], r.Addr)
		}
	}
}

// A Survey is a survey that the rule has asked for. The caller must call one of End, EndWith and Fail.
type Survey struct {
	rule    *Rule
	history string
	heard   Hellos
}

// startSurveyLocked returns the survey that is due, or nil. A standby that is always refused needs one too.
func (r *Rule) startSurveyLocked(now time.Time) *Survey {
	s := &r.surveys
	if s.isRunning || now.Before(s.at) || r.state != Steady {
		return nil
	}
	s.isRunning, s.at = true, now.Add(surveyInterval)
	return &Survey{rule: r, history: r.count.History, heard: make(Hellos)}
}

// Hear records a message of HelloChannel. Its sentinel is a witness at once.
func (s *Survey) Hear(message string, now time.Time) {
	s.heard.Add(message, now)
	r := s.rule
	r.mu.Lock()
	defer r.unlock()
	if r.count.History == s.history {
		r.surveys.sentinels = max(r.surveys.sentinels, len(s.heard))
	}
}

// End ends a survey that needn't be repeated soon, without hellos: the client asks its sentinels, or may not listen.
func (s *Survey) End() {
	s.rule.mu.Lock()
	defer s.rule.unlock()
	s.endLocked()
}

func (s *Survey) endLocked() {
	all := &s.rule.surveys
	all.isRunning = false
	if s.rule.count.History == s.history {
		all.sentinels, all.lastHeard = max(all.lastHeard, len(s.heard)), len(s.heard)
	}
}

// EndWith ends a survey that has listened for HelloTime, or has found no subscriber. count has followed the hellos, and may be nil.
// A promoted replica leaves before any sentinel names it, so if all are still there, the hellos were about this primary.
func (s *Survey) EndWith(now time.Time, count *Count) {
	r := s.rule
	r.mu.Lock()
	defer r.unlock()
	s.endLocked()
	isSamePrimary := count != nil && count.IsPrimary && count.History == s.history && r.count.History == s.history
	if len(s.heard) == 0 || !isSamePrimary || r.state != Steady || count.within(hungLag-1) < r.need {
		r.surveys.repeatSoon(now)
		return
	}
	r.surveys.named, r.surveys.backoff = newest(s.heard.after(time.Time{})), 0
}

// Fail ends a survey that has shown nothing.
func (s *Survey) Fail(now time.Time) {
	s.rule.mu.Lock()
	defer s.rule.unlock()
	s.rule.surveys.isRunning = false
	s.rule.surveys.repeatSoon(now)
}

func (s *surveys) repeatSoon(now time.Time) {
	s.backoff = surveyBackoff.After(s.backoff)
	s.at = task.Earlier(s.at, now.Add(s.backoff))
}
