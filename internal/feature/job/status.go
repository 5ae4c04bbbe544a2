package job

import (
	"cmp"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// Status has the fields of inspect.Job, which documents them.
type Status = hold.JobStatus

// StatusOf returns the status at the server's time now, or false if text isn't a record. holder is the holder ID of the
// job's lock, or empty. lease is for a record that has none.
func StatusOf(text string, now time.Time, holder string, lease time.Duration) (Status, bool) {
	r, ok := parseRecord(text)
	return r.status(now, holder, lease), ok && r.exists()
}

func (r record) status(now time.Time, holder string, lease time.Duration) Status {
	s := Status{LastSuccess: r.succeeded, NextDue: r.next, FailingSince: r.failingSince}
	if s.NextDue.IsZero() && r.backoff == 0 {
		s.NextDue = r.earliest
	}
	due, allowance := s.NextDue, cmp.Or(r.lease, lease)
	switch mayRun := lock.HasOwner(holder); {
	case mayRun && r.runner != "":
		allowance = 0
	case mayRun: // a record of format 5 doesn't say that a run has started
		due, allowance = r.afterNext, 0
	case r.runner != "": // its process is gone
		due = r.earliest
	}
	if !due.IsZero() && now.Sub(due) > allowance {
		s.OverdueSince = due
	}
	return s
}
