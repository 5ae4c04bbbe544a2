package replicas

import (
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
)

// The client's logger only queues a record, so these may be called under the mutex.

// logLowered names no replica if INFO is hidden, or if the primary is new and has never had the missing one.
func (r *Rule) logLowered(before int, givenUp []string) {
	attrs := []any{"replicas", r.need, "before", before}
	if len(givenUp) > 0 {
		attrs = append(attrs, "replica", strings.Join(givenUp, ", "))
	}
	r.log.WarnContext(repeat.Usually(), "holdfast: a silent replica is given up; if it is promoted, a lock can have two holders", attrs...)
}

func (r *Rule) logRaised() {
	r.log.InfoContext(repeat.Usually(), "holdfast: a replica counts again", "replicas", r.need)
}

func (r *Rule) logOff(cause error) {
	r.log.WarnContext(repeat.Once(""), "holdfast: can't wait for replicas; if the server has any, a failover can give a lock two holders",
		"cause", cause, "advice", "allow this user WAIT and INFO, or pass WithoutReplicas")
}

// longPause is the duration from which a pause is logged.
const longPause = 10 * time.Second

// logIfLong logs once why the witnesses don't let the rule give up on a replica.
func (q *Inquiry) logIfLong(now time.Time, judge Judge) {
	if q.isLogged || now.Sub(q.began) < longPause {
		return
	}
	verdict := judge(q.began)
	if verdict > Replaced {
		return
	}
	q.isLogged = true
	cause := "too few sentinels, or primaries of the cluster, have heard from the primary"
	if verdict == Replaced {
		cause = "a failover is in progress, or another primary is named"
	}
	q.rule.log.WarnContext(repeat.Usually(), "holdfast: a replica is silent and can't be given up, so nothing is granted or renewed", "cause", cause)
}
