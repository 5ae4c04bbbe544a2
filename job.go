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
	// Next returns the first due time after the given one. There must always be one, and it must depend on nothing else.
	Next func(after time.Time) time.Time
	// Func does the work for one due time.
	Func func(ctx context.Context, due time.Time) error
	// AtMost is how long a run may take. Then its context is canceled with the cause [ErrHeldTooLong], and it counts as
	// failed. Within a second the hold and the holds nested in it end with [HoldLost], even if Func is still running.
	// If Func returns nil later, while RunJob still runs, the success is recorded and ends the retries. 0 means no limit.
	AtMost time.Duration
	// StartWithin is how long after its due time a run or a retry may start. 0 means no limit.
	StartWithin time.Duration
	// Logger reports runs that failed or were skipped. The default is that of [WithLogger].
	Logger *slog.Logger
}

// RunJob runs a scheduled job in one of the processes that call it with the same name. It blocks until ctx is canceled
// and its run has returned or reached AtMost, and never returns nil. For a cron expression, use Run of module schedule, which calls it.
//
// Each due time is run under the lock with the given name until one run returns nil. The server's clock decides what is due.
//
//   - If the process stops or dies, another one takes over: at once, or when the lease expires. From the second death
//     in a row, a death counts as a failed run.
//   - A run that returns an error or panics is retried after 1 s, doubling to 5 minutes, until the next due time replaces it.
//   - Of the due times that pass during a run or an outage, the latest is run afterwards.
//   - A job that Redis has never seen, or has forgotten, begins with its next due time.
//
// The context of Func is canceled with ctx, by Shutdown, and if the lock is lost. Func must then return an error,
// unless its work is done. A run is repeated if its process dies or loses the lock before the success is recorded.
// Shutdown waits for a run only for the command timeout. To give it longer, cancel ctx and wait for RunJob first.
//
// [Client.Inspect] shows the last success, the next due time, and whether the job is failing or overdue.
//
// RunJob keeps retrying while Redis is unavailable. Errors:
//
//   - [ErrInvalid] if the name or the job is invalid, or Next has no further times.
//   - [ErrDenied] if Redis rejects it from the start.
//   - [ErrClosed], or the context's error.
func (c *Client) RunJob(ctx context.Context, name string, j Job) error {
	site := hold.CallSiteOutside("github.com/holdfast-go/holdfast/schedule.Run", 1)
	return errs.NotDone(job.Run(ctx, rlock.PlainLock(c.services, name), job.Job(j), site))
}
