package schedule

import (
	"context"
	"strings"

	"github.com/robfig/cron/v3"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// Once returns a function that runs job while holding the named lock. If another process is running the job or ran it
// recently (see [AtLeast]), the function returns nil without waiting or running job. Pass it to gocron.NewTask, or call
// it directly. A job that uses Once doesn't need [NewLocker] too.
//
// Once doesn't retry a run that fails, or catch up on a run that is missed, so prefer [Run] unless you must keep your
// scheduler or share the job with Java. Give the scheduler the same time zone in all processes; see the package
// comment.
//
// The job's context is canceled when the caller's context is, and also when the lock is lost. After a loss,
// context.Cause matches holdfast.ErrLost, and the job must stop because another process may run it.
//
// If job ran, the function returns its error under the rules of [rlock.Locker.Do]. It adds:
//   - holdfast.ErrLost if the lock was lost while job ran.
//   - The error of a failed release, unless the client has holdfast.WithoutReleaseErrors. If job has succeeded, that
//     error matches holdfast.ErrReleaseFailed.
//
// If job could not run, the function returns:
//   - holdfast.ErrUnavailable if Redis didn't reply within the command timeout (3 s by default,
//     see holdfast.WithCommandTimeout).
//   - holdfast.ErrInvalid if it is called inside [Run] or a Lock with the same name. Call job directly there.
//   - Any other error of rlock.Locker.TryLock.
//
// Errors are also logged, except for the job's own error and a cancellation by the caller.
//
// # While Java still runs the job
//
// Use Once, not Run, until no Java process has the job, and schedule it at the same times as Java. Both sides must keep
// the lock for a minimum time (see [AtLeast]). Otherwise a short job has finished when the other side tries the lock,
// and runs again.
//
//   - With Redisson, use the same name, and let Java call tryLock(0, leaseTime, unit) without unlocking.
//   - With a Redis provider of ShedLock, use a client with holdfast.WithStringLocks and without holdfast.WithPrefix, as
//     in the ShedLock example. The name is ShedLock's key, such as "job-lock:default:report" for the lock "report" in
//     the environment "default". A Java run that outlasts lockAtMostFor can delete Go's lock, unless ShedLock has
//     safeUpdate.
//   - If ShedLock keeps its locks in a database, Go can't share them. Move the job from Java to Go in one step between
//     two runs.
func Once(client *holdfast.Client, name string, job func(ctx context.Context) error, opts ...Option) func(ctx context.Context) error {
	name = strings.Clone(name)
	r := newRunner(client, opts)
	return func(ctx context.Context) error {
		var result error
		outcome, err := r.lock(ctx, name, func(ctx context.Context, lock *rlock.Lock, opts ...rlock.Option) error {
			hasRun, jobErr := false, error(nil)
			result = lock.Do(ctx, func(ctx context.Context) error {
				hasRun = true
				jobErr = job(context.WithValue(ctx, runningOnce{name}, true))
				return jobErr
			}, opts...)
			if !hasRun {
				return result
			}
			r.logRelease(name, releaseError(result, jobErr))
			return nil
		})
		switch outcome {
		case locked:
			return result
		case busy:
			return nil
		case failed:
			return err
		}
		if r.atMost > 0 {
			limited, cancel := context.WithTimeoutCause(ctx, r.atMost, holdfast.ErrHeldTooLong)
			defer cancel()
			ctx = limited
		}
		return notDone(job(ctx))
	}
}

// runningOnce is the key that marks the context of a job of Once. A call with that context finds the job running.
type runningOnce struct{ name string }

// JobWrapper returns a cron.JobWrapper. Of all processes that wrap a job with this name, one runs it
// each time. Errors are logged. Give the expression a time zone; see the package comment. If failed or missed runs
// must be retried, use [Run] instead of robfig/cron.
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
