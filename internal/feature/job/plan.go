package job

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// action is what a process does about a job.
type action int

const (
	sleep    action = iota // until plan.at
	refresh                // record the times of this schedule, which also keeps the record until then; then sleep until plan.at
	confirm                // record that a run for plan.at has succeeded
	register               // record that plan.at is the next due time
	run                    // for the due time plan.at
)

// plan is the next step of a process.
type plan struct {
	action   action
	at       time.Time
	upcoming time.Time // the first due time that is still to come
}

// schedule returns the first due time after the given one.
type schedule func(after time.Time) time.Time

// plan returns what a process with this schedule does about a record at the server's time now. succeeded is the due
// time of the last success that it knows of, or zero.
func (next schedule) plan(r record, now, succeeded time.Time) plan {
	upcoming := next(task.Later(now, r.succeeded))
	switch {
	case !r.exists(), upcoming.Before(r.earliest):
		return plan{register, upcoming, upcoming}
	case succeeded.After(r.succeeded) && !succeeded.After(now):
		return plan{confirm, succeeded, upcoming}
	}
	wakeAt := upcoming
	if due, isDue := next.latest(r.earliest, now); isDue {
		retryAt := r.stamp.Add(r.backoff)
		if r.keepsDying() && r.runner == "" && now.Before(retryAt) {
			return plan{sleep, retryAt, upcoming}
		}
		if !due.Equal(r.earliest) || r.backoff == 0 || !now.Before(retryAt) {
			return plan{run, due, upcoming}
		}
		wakeAt = task.Earlier(retryAt, upcoming)
	}
	if r.runner != "" || !r.next.Equal(upcoming) {
		return plan{refresh, wakeAt, upcoming}
	}
	return plan{sleep, wakeAt, upcoming}
}

// latest returns the last due time from first to last, inclusive. It searches backwards, because a frequent job may
// have missed millions.
func (next schedule) latest(first, last time.Time) (due time.Time, found bool) {
	for span, from := time.Second, last; !found && !from.Before(first); span *= 2 {
		from = task.Later(last.Add(-span), first.Add(-time.Nanosecond))
		for t := next(from); t.After(from) && !t.After(last); t = next(t) {
			due, found, from = t, true, t
		}
	}
	return due, found
}
