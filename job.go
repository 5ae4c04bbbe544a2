package holdfast

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/feature/job"
)

// Job is a function and its schedule, for [Client.RunJob].
//
// # If a process stops during a run
//
// If the process shuts down and Func returns in time, another process takes over at once. If the process dies, another
// process takes over after a lease. Calling Close is treated like the death of the process, and so is a Shutdown that
// gives up waiting for the run. If several runs in a row end with the death of their process, each of them after the
// first counts as a failed run. The backoff after such a run also postpones later due times.
//
// # The record in Redis
//
// Redis stores a record of the job's progress. If Redis loses that record, the job counts as new, so turn on
// persistence. A process that waits for a due time reads the record a few seconds before that time and again 0.5 s
// before it, and restores a missing record. If the pause after a restart delays that past the due time, the run starts
// late. The run is skipped if no process has read from the empty server by the due time. If the server's clock is set
// back, the job waits until the clock has passed the due time of the last successful run.
//
// # Changing the schedule
//
// During a deploy that changes the schedule, the job runs at the due times of both the old and the new schedule. But a
// due time of one schedule can be missed if it falls during a run of the other schedule, or within a minute after that
// run. Only old processes run a due time that exists only in the old schedule. If such a run is still in progress or
// failing when the last old process stops, it isn't retried.
type Job struct {
	// Next returns the first due time after the given time. There must always be a next due time, and the result must
	// depend only on the argument.
	Next func(after time.Time) time.Time
	// Func does the work for one due time.
	Func func(ctx context.Context, due time.Time) error
	// AtMost is how long a run may take. After that time the run's context is canceled with the cause [ErrHeldTooLong],
	// and the run counts as failed. Within a second, the job's hold and its re-entries end with the event [HoldLost],
	// even if Func is still running, so a retry may overlap with the run. If Func returns nil later, while RunJob is
	// still running, the success is recorded and the run is no longer retried. 0 means no limit.
	AtMost time.Duration
	// StartWithin is how long after its due time a run or a retry may start. 0 means no limit.
	StartWithin time.Duration
	// Logger receives a record for runs that failed or were skipped. Successful runs aren't logged. The default is the
	// client's logger; see [WithLogger].
	Logger *slog.Logger
}

// RunJob runs a scheduled job in one of the processes that call it with the same name. It blocks until ctx is canceled.
// If a run is in progress then, RunJob also waits until that run has returned or reached AtMost. For a cron expression,
// use schedule.Run.
//
// At each due time, Func is called under the lock with the given name. The clock of the Redis server decides when a
// time is due. A new job first runs at its next due time. If due times were missed, the job runs once, for the latest
// of those times.
//
// The context of Func is canceled when ctx is canceled, by Shutdown, and when the lock is lost. Func must then return
// an error unless its work is done. [Client.Shutdown] waits for Func only for a limited time. To give a run longer,
// cancel ctx and wait for RunJob first.
//
// A run that returns an error, panics or reaches AtMost is logged, and retried with a backoff from 1 s to 5 minutes
// until the next due time. If the process stops, another process takes over. So a run is repeated if its success wasn't
// recorded.
//
// [Job] describes takeovers, a data loss in Redis and changes of the schedule. [Client.Inspect] shows whether the job
// is failing or overdue, and the [runbook] says how to run it by hand.
//
// RunJob retries while Redis is unavailable, and never returns nil. Errors:
//
//   - [ErrInvalid] if the name or the job is invalid, or Next has no further times.
//   - [ErrDenied] if Redis rejects the commands from the start. A later rejection is logged and retried.
//   - [ErrClosed], or the context's error.
//
// [runbook]: https://github.com/holdfast-go/holdfast/blob/main/docs/oncall.md#a-job-is-overdue-or-failing
func (c *Client) RunJob(ctx context.Context, name string, j Job) error {
	site := hold.CallSiteOutside("github.com/holdfast-go/holdfast/schedule.Run", 1)
	return job.Run(ctx, c.locks().PlainLock(name), job.Job(j), site)
}
