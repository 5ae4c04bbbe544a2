package schedule

import (
	"context"
	"strings"

	"github.com/robfig/cron/v3"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// Once returns a function that runs job while holding the named lock. If another process is running the job or ran it
// recently (see [AtLeast]), the function returns nil without running job. Pass it to gocron.NewTask without
// [NewLocker], or call it directly. It doesn't retry a run that fails or is missed, so prefer [Run].
//
// The job's context is canceled with the caller's, when the lock is lost, and by holdfast.Client.Shutdown. The job must then stop.
//
// If job ran, the function's errors are those of [rlock.Locker.Do]. Otherwise they are those of TryLock, such as
// holdfast.ErrUnavailable, or holdfast.ErrInvalid inside [Run] or a Lock with the same name. Errors are also logged,
// except for the job's own error and a cancellation by the caller.
//
// # While Java still runs the job
//
// Use Once until no Java process has the job, and schedule it at the same times as Java. Both sides must keep the lock
// for a minimum time, or a short job runs twice.
//
//   - With Redisson, use the same name, and let Java call tryLock(0, leaseTime, unit) without unlocking.
//   - With a Redis provider of ShedLock, use a client with holdfast.WithStringLocks and without a prefix, as in the
//     example. The name is ShedLock's key, such as "job-lock:default:report". A Java run that outlasts lockAtMostFor
//     can delete Go's lock, unless ShedLock has safeUpdate.
//   - If ShedLock keeps its locks in a database, move the job to Go in one step between two runs.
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
		return job(ctx)
	}
}

// runningOnce is the key that marks the context of a job of Once. A call with that context finds the job running.
type runningOnce struct{ name string }

// JobWrapper returns a cron.JobWrapper. Of all processes that wrap a job with this name, one runs it
// each time. Errors are logged. Give the expression a time zone; see the package comment. If failed or missed runs
// must be retried, use [Run] instead of robfig/cron.
//
// A robfig/cron job has no context, so it can't notice that its lock was lost. If it must stop in that
// case, call the result of [Once] from a cron.FuncJob. Stop the scheduler before holdfast.Client.Shutdown, for the
// same reason as with [NewLocker].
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
