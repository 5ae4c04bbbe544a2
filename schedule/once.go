package schedule

import (
	"context"
	"strings"

	"github.com/robfig/cron/v3"

	"github.com/holdfast-go/holdfast"
)

// Once returns a function that runs job while holding the named lock. If another process is running
// the job or ran it recently (see [AtLeast]), the function returns nil without waiting or running job.
// Pass it to gocron.NewTask, or call it directly. A job that uses Once doesn't need [NewLocker] too.
// A run that fails or is missed isn't made up for, and the scheduler's time zone is a trap; see the package comment and [Run].
//
// The job's context is canceled with the caller's, and also when the lock is lost. In that case
// context.Cause is holdfast.ErrLost, and the job must stop because another process may run it.
//
// If job ran, the function returns its error, joined with:
//   - holdfast.ErrLost if the lock was lost while job ran.
//   - holdfast.ErrUncertain if Redis didn't reply to the release.
//   - holdfast.ErrReleaseFailed too, if job has succeeded under the lock. If job returns the ErrReleaseFailed of a
//     nested call, the result doesn't match ErrReleaseFailed.
//
// If job could not run, the function returns:
//   - holdfast.ErrUnavailable if Redis didn't reply within the command timeout (3 s by default,
//     see holdfast.WithCommandTimeout).
//   - holdfast.ErrInvalid if it is called inside [Run] or a Lock with the same name. Call job directly there.
//   - Any other error of rlock.Locker.TryLock.
//
// Errors are also logged, except for the job's own and the caller's cancellation.
func Once(client *holdfast.Client, name string, job func(ctx context.Context) error, opts ...Option) func(ctx context.Context) error {
	name = strings.Clone(name)
	r := newRunner(client, opts)
	return func(ctx context.Context) (err error) {
		hold, err := r.lock(ctx, name)
		switch {
		case isBusy(err):
			return nil
		case err != nil:
			return notDone(err)
		case hold == nil && r.atMost > 0:
			limited, cancel := context.WithTimeoutCause(ctx, r.atMost, holdfast.ErrHeldTooLong)
			defer cancel()
			return notDone(job(limited))
		case hold == nil:
			return notDone(job(ctx))
		}
		defer func() {
			hadEnded := hold.Context().Err() != nil
			err = outcome(err, r.unlock(ctx, hold), hadEnded)
		}()
		return job(context.WithValue(hold.Context(), runningOnce{name}, true))
	}
}

// runningOnce is the key that marks the context of a job of Once. A call with that context finds the job running.
type runningOnce struct{ name string }

// JobWrapper returns a cron.JobWrapper. Of all processes that wrap a job with this name, one runs it
// each time. Errors are logged. Give the expression a time zone; see the package comment.
//
// A robfig/cron job has no context, so it can't notice that its lock was lost. If it must stop in that
// case, call the result of [Once] from a cron.FuncJob.
//
// Create one wrapper per job, each with its own name. With cron.WithChain, all jobs would share one
// lock and block each other.
func JobWrapper(client *holdfast.Client, name string, opts ...Option) cron.JobWrapper {
	name = strings.Clone(name)
	return func(job cron.Job) cron.Job {
		once := Once(client, name, func(context.Context) error {
			job.Run()
			return nil
		}, opts...)
		return cron.FuncJob(func() { _ = once(context.Background()) }) // Once logs the errors
	}
}
