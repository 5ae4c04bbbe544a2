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
	// and the run counts as failed. Within a second, the job's hold and its re-entries end with the event [HoldLost],
	// even if Func is still running, so a retry may overlap with the run. If Func returns nil later, while RunJob is
	// still running, the success is recorded and the run is no longer retried. 0 means no limit.
	AtMost time.Duration
	// StartWithin is how long after its due time a run or a retry may start. 0 means no limit.
	StartWithin time.Duration
	// Logger reports runs that failed or were skipped, but no successes. The default is the client's logger; see
	// [WithLogger].
	Logger *slog.Logger
}

// RunJob runs a scheduled job in one of the processes that call it with the same name. It blocks until ctx is canceled,
// and then until a run in progress has returned or reached AtMost. It never returns nil. For a cron expression, use
// schedule.Run, which calls RunJob. Use RunJob if you compute the times yourself.
//
// A due time is a time at which the job should run. For each due time, Func is called under the lock with the given
// name, and is retried until it returns nil. Meanwhile the other processes wait for the lock, so that one of them can
// take over. A new job first runs at its next due time. The server's clock decides what is due.
//
// The context of Func is canceled when ctx is canceled, when Shutdown is called, and when the lock is lost. Func must
// then return an error unless its work is done, because nil counts as a success. A run is repeated if its process dies
// or loses the lock before the success is recorded.
//
// [Client.Inspect] shows the last success, the next due time, and whether the job is failing or overdue. The type
// inspect.Job defines these terms.
//
// RunJob keeps retrying while Redis is unavailable. Errors:
//
//   - [ErrInvalid] if the name or the job is invalid, or Next has no further times.
//   - [ErrDenied] if Redis rejects the commands from the start. A rejection that begins later is logged and retried.
//   - [ErrClosed], or the context's error.
//
// # Failed and missed runs
//
// A run that returns an error, panics or reaches AtMost is retried with a backoff that doubles from 1 s to 5 minutes.
// The retries end at the next due time. Each failure is logged as a warning. An error is logged when the backoff
// reaches 5 minutes, and when the next due time replaces the failing run.
//
// If due times pass during a run, or while Redis or all processes are down, the job runs once afterwards, for the
// latest of those times. A warning is logged if earlier due times are dropped.
//
// # When a process stops or dies
//
// If a process stops during a run and Func returns an error, the error is logged at level Info, and another process
// takes over at once. Shutdown waits at most the command timeout (3 s by default) for a run. To give the run more time,
// cancel ctx and wait for RunJob to return before you call Shutdown.
//
// If the process dies, another process takes over when the lease expires (30 s by default), and logs a warning. Calling
// Close during a run counts as a death, and so does a Shutdown that gives up waiting for the run. The job itself may be
// what kills its processes, so the second and further deaths in a row count as failed runs. Their backoff also
// postpones later due times.
//
// If an unfinished run is stopped or taken over more than a lease after the next due time, for example because it hung,
// an error is logged, and the job counts as failing until a run succeeds.
//
// # The job's record
//
// Redis keeps a record for each job, with the last due time that has succeeded. Between due times, each process reads
// the record once an hour, and a few times around each due time.
//
//   - If Redis loses the record, the job counts as new, so turn on persistence. An error is logged if a due time was
//     unfinished.
//   - If no process has the job any more, the record expires a week after the second due time that the job misses.
//   - If the server's clock is set back, the job waits until the clock has passed its last success, so that no due time
//     is run twice. If that success is more than an hour ahead, an error is logged that names the record to delete.
//
// # Changing the schedule
//
// During a deploy that changes the schedule, old and new processes have different due times.
//
//   - The due times of both schedules are run. A due time can be missed if it falls during a run of the other schedule,
//     or within a minute after that run.
//   - If a run of the old schedule is still running or failing when the last old process stops, the run isn't retried.
//     A new process logs a warning, or an error when its next due time replaces the failing run.
//   - The new schedule doesn't make up for due times before the deploy, unless the old schedule had fallen behind.
//
// # Running a job by hand
//
// To run a job again, call its function with the due time. Hold the job's lock meanwhile, so that no scheduled run
// overlaps. Use client.Lock(name).Do, or this command with the service's --prefix:
//
//	holdfast run NAME --wait forever -- COMMAND
//
// A manual run doesn't change the record, so a failing job is still retried. If you hold the lock with a [WithOwner]
// context, Inspect treats that hold as a run, and shows the job as overdue only when a second due time has passed.
func (c *Client) RunJob(ctx context.Context, name string, j Job) error {
	site := hold.CallSiteOutside("github.com/holdfast-go/holdfast/schedule.Run", 1)
	return errs.NotDone(job.Run(ctx, rlock.PlainLock(c.services, name), job.Job(j), site))
}
