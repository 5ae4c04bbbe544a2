package holdfast

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/job"
	"github.com/holdfast-go/holdfast/rlock"
)

// Job is a function and its schedule, for [Client.RunJob].
type Job struct {
	// Next returns the first due time after the given time. There must always be a next due time, and the result must
	// depend only on the argument.
	Next func(after time.Time) time.Time
	// Func does the work for one due time.
	Func func(ctx context.Context, due time.Time) error
	// AtMost is how long a run may take. After that time the run's context is canceled with the cause [ErrHeldTooLong],
	// and the run counts as failed. Within a second, the job's hold and its re-entries end with the event [HoldLost], even
	// if Func is still running. If Func returns nil later, while RunJob is still running, the success is recorded and the
	// run is no longer retried. 0 means no limit.
	AtMost time.Duration
	// StartWithin is how long after its due time a run or a retry may start. 0 means no limit.
	StartWithin time.Duration
	// Logger reports runs that failed or were skipped. The default is the client's logger; see [WithLogger].
	Logger *slog.Logger
}

// RunJob runs a scheduled job in one of the processes that call it with the same name. It blocks until ctx is canceled,
// and then until a run in progress has returned or reached AtMost. It never returns nil. For a cron expression, use
// schedule.Run, which calls RunJob.
//
// For each due time, Func is called under the lock with the given name, and is retried until it returns nil. The
// server's clock decides what is due.
//
//   - If the process stops during a run, another process takes over at once. If it dies, another process takes over
//     when the lease expires. The second and further deaths in a row count as failed runs.
//   - A run that returns an error or panics is retried with a backoff that doubles from 1 s to 5 minutes. The retries
//     for a due time end at the next due time.
//   - If an unfinished run is stopped or taken over more than a lease after the next due time, the job counts as failing
//     until a run succeeds.
//   - If due times pass during a run or an outage, the job runs once afterwards, for the latest of those times.
//   - If Redis has no record of the job, because the job is new or the record has expired or was lost, the job first
//     runs at its next due time.
//
// The context of Func is canceled when ctx is canceled, when Shutdown is called, and when the lock is lost. Func must
// then return an error, unless its work is done. A run is repeated if its process dies or loses the lock before the
// success is recorded. Shutdown waits at most the command timeout for a run. To give the run more time, cancel ctx and
// wait for RunJob to return before you call Shutdown.
//
// [Client.Inspect] shows the last success, the next due time, and whether the job is failing or overdue.
//
// RunJob keeps retrying while Redis is unavailable. Errors:
//
//   - [ErrInvalid] if the name or the job is invalid, or Next has no further times.
//   - [ErrDenied] if Redis rejects the commands from the start. A rejection that begins later is logged and retried.
//   - [ErrClosed], or the context's error.
func (c *Client) RunJob(ctx context.Context, name string, j Job) error {
	site := hold.CallSiteOutside("github.com/holdfast-go/holdfast/schedule.Run", 1)
	return errs.NotDone(job.Run(ctx, rlock.PlainLock(c.services, name), job.Job(j), site))
}
