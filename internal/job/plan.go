package job

import "time"

// action is what a process does about a job.
type action int

const (
	sleep    action = iota // until plan.at
	register               // record that plan.at is the next due time
	run                    // for the due time plan.at
)

// plan is the next step of a process.
type plan struct {
	action action
	at     time.Time
}

// schedule returns the first due time after the given one.
type schedule func(after time.Time) time.Time

// plan returns what a process with this schedule does about a record at the server's time now.
func (next schedule) plan(r record, now time.Time) plan {
	upcoming := next(later(now, r.succeeded))
	if !r.exists() || upcoming.Before(r.earliest) {
		return plan{register, upcoming}
	}
	due, isDue := next.latest(r.earliest, now)
	if !isDue {
		return plan{sleep, upcoming}
	}
	if retryAt := r.writtenAt.Add(r.backoff); due.Equal(r.earliest) && r.backoff > 0 && now.Before(retryAt) {
		return plan{sleep, earlier(retryAt, upcoming)}
	}
	return plan{run, due}
}

// latest returns the last due time from first to last, inclusive. It searches backwards, because a frequent job may
// have missed millions.
func (next schedule) latest(first, last time.Time) (due time.Time, found bool) {
	for span, from := time.Second, last; !found && !from.Before(first); span *= 2 {
		from = later(last.Add(-span), first.Add(-time.Nanosecond))
		for t := next(from); t.After(from) && !t.After(last); t = next(t) {
			due, found, from = t, true, t
		}
	}
	return due, found
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
