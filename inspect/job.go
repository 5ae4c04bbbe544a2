package inspect

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/feature/job"
)

// Job is the status of a job of schedule.Run or holdfast.Client.RunJob. All its times are due times. A zero time means
// that there is no such time. It can also mean that the time is unknown, if the job's record was written by a version
// of holdfast that doesn't store it.
type Job struct {
	// LastSuccess is the due time of the last run that succeeded.
	LastSuccess time.Time
	// NextDue is the first due time that still awaits a run. A retry of a failed run can come earlier.
	NextDue time.Time
	// FailingSince is the first due time since the last success whose run has failed, was skipped, or was stopped or
	// taken over, unfinished, more than a lease after the next due time.
	FailingSince time.Time
	// OverdueSince is a due time that the job has missed: either no process has run the job for more than a lease after
	// that time, or an earlier run is still in progress.
	OverdueSince time.Time
}

// readJob sets i.Job if record is the record of a job. The holders must have been read.
func (i *Info) readJob(record string, lease time.Duration) {
	if record == "" {
		return
	}
	holder := ""
	if len(i.Holders) > 0 && i.Holders[0].isActive() {
		holder = i.Holders[0].Owner
	}
	if status, ok := job.StatusOf(record, i.At, holder, lease); ok {
		i.Job = new(Job(status))
	}
}

// details returns the job's part of [Info.Details], the problems first.
func (j *Job) details() []string {
	if j == nil {
		return nil
	}
	d := []string{"job"}
	add := func(label string, t time.Time) {
		if !t.IsZero() {
			d = append(d, label+" "+t.UTC().Format(time.RFC3339))
		}
	}
	add("OVERDUE since", j.OverdueSince)
	add("FAILING since", j.FailingSince)
	add("last success", j.LastSuccess)
	if j.LastSuccess.IsZero() {
		d = append(d, "no success recorded")
	}
	add("next due", j.NextDue)
	return d
}
