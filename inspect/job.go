package inspect

import "time"

// Job is the status of a job of schedule.Run or holdfast.Client.RunJob. All its times are due times. A zero time means
// none, or unknown: processes of release c9a80e6 record less.
type Job struct {
	// LastSuccess is the due time of the last run that succeeded.
	LastSuccess time.Time
	// NextDue is the first due time that still awaits a run. A retry of a failed run can come earlier.
	NextDue time.Time
	// FailingSince is the first due time that has failed or was skipped since the last success.
	FailingSince time.Time
	// OverdueSince is a due time that has passed by more than a lease with no run, or that an earlier run has outlasted.
	OverdueSince time.Time
}
