package job

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// record is what Redis stores about a job. The zero value means that it was never seen.
//
// Its text is the fields in this order, separated by spaces. A record of format 5 has only the first five.
type record struct {
	// stamp is the server's time from which backoff counts. If it is zero, write.lua sets it.
	stamp   time.Time
	version int64
	// succeeded is the last due time that succeeded. No time up to it is due again, even if the server's clock is set back.
	succeeded time.Time
	// earliest is the first time that may still be run. It keeps a new schedule from making up for times before it existed.
	earliest time.Time
	// backoff is the delay after the failed run of earliest, or 0 if that hasn't failed.
	backoff time.Duration

	// next is the first due time that still awaits a run, and afterNext is the due time after it. Like lease, they are
	// those of the last writer, for readers that don't know the schedule. They don't decide what is run.
	next, afterNext time.Time
	lease           time.Duration
	// failingSince is the first due time that has failed or was skipped since the last success, or zero. See also
	// flagIfOverdue.
	failingSince time.Time
	// deaths is how many runs in a row have ended without an outcome.
	deaths int
	// runner is the holder ID under which a run of earliest has started. It is empty once that run has an outcome.
	runner string
}

func (r record) exists() bool { return r.version > 0 }

// keepsDying reports whether a death counts as a failure. A new due time then doesn't end the backoff, or a frequent job
// would go on killing processes.
func (r record) keepsDying() bool { return r.deaths > 1 }

// fields returns the text that follows the stamp and the version.
func (r record) fields() string {
	return fmt.Sprintf("%d %d %d %d %d %d %d %d %q", nanos(r.succeeded), nanos(r.earliest), r.backoff,
		nanos(r.next), nanos(r.afterNext), r.lease, nanos(r.failingSince), r.deaths, r.runner)
}

// parseRecord returns the record in a text, or false if the text is something else.
func parseRecord(text string) (record, bool) {
	var r record
	var stamp, succeeded, earliest, next, afterNext, failingSince int64
	in := strings.NewReader(text)
	if _, err := fmt.Fscan(in, &stamp, &r.version, &succeeded, &earliest, &r.backoff); err != nil {
		return record{}, false
	}
	r.stamp, r.succeeded, r.earliest = time.UnixMicro(stamp), timeOf(succeeded), time.Unix(0, earliest)
	if r.backoff > 0 {
		r.failingSince = r.earliest // or earlier
	}
	full := r
	if _, err := fmt.Fscanf(in, " %d %d %d %d %d %q", &next, &afterNext, &full.lease, &failingSince, &full.deaths, &full.runner); err != nil {
		return r, true
	}
	full.next, full.afterNext, full.failingSince = timeOf(next), timeOf(afterNext), timeOf(failingSince)
	return full, true
}

func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func timeOf(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos)
}

// await makes due the next time to run.
func (r *record) await(due time.Time) { r.earliest, r.next, r.backoff, r.runner = due, due, 0, "" }

// start notes the start of a run. following is the due time after due.
func (r *record) start(due, following time.Time, holder string) {
	if due.After(r.earliest) && !r.keepsDying() {
		r.backoff = 0
	}
	r.earliest, r.next, r.runner = due, following, holder
}

// interrupt notes that a run has ended without an outcome, so it is due again at once.
func (r *record) interrupt() {
	r.runner = ""
	if r.backoff == 0 {
		r.next = r.earliest
	}
}

// flag makes the job failing until a run succeeds.
func (r *record) flag() { r.failingSince = cmp.Or(r.failingSince, r.earliest) }

// fail notes that a run has failed now.
func (r *record) fail() {
	r.stamp, r.backoff, r.runner = time.Time{}, retries.After(r.backoff), ""
	r.flag()
}

// skip gives up the due time whose run has started.
func (r *record) skip() {
	r.flag()
	r.await(r.next)
}

// succeed notes a success. following is the due time after due. What belongs to a later due time stays.
func (r *record) succeed(due, following time.Time) {
	r.succeeded = due
	switch {
	case !due.Before(r.earliest):
		r.await(following)
		r.failingSince, r.deaths = time.Time{}, 0
	case r.failingSince.IsZero(), r.failingSince.After(due):
	case r.backoff > 0, r.earliest.After(following):
		r.failingSince = task.Earlier(following, r.earliest)
	default:
		r.failingSince = time.Time{}
	}
}
