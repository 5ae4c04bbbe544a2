// Package schedule runs a scheduled job in only one of the processes that have it in their schedule.
//
// Use [Run] if you can. It takes a function and a cron expression, and makes up for runs that fail, are interrupted or
// are missed. If you keep another scheduler, lock its jobs: use [NewLocker] for gocron, [JobWrapper] for robfig/cron,
// and [Once] for any other scheduler, for a job that Java still runs, or for a job that must stop if its lock is lost.
// docs/guide/jobs.md compares all the ways to run a job.
//
// The rest of this comment is about the alternatives to Run. They only keep a job from running twice.
//
// # Locks or an election
//
// With locks, the processes share the work: any of them may get each run. If a process dies, only the job that it was
// running is blocked. With holdfast.Client.Election, one process runs every job. If that process dies, nothing runs
// until its lease expires (30 s by default, see holdfast.WithLease). Choose an election for a scheduler that must run
// in one process, such as asynq's.
//
// To run gocron only in the leader, start and stop it in the function passed to Election.Run, as in the election
// example. Set gocron.WithStopTimeout (10 s by default) above your longest job: gocron waits only that long for running
// jobs, and then the next leader can start.
//
// An election also implements gocron.Elector. Call Election.Run to make the process a candidate, with a function that
// blocks until its context is canceled. If the function returns earlier, the term ends and no job runs. With an
// Elector, a job may still be running when the next leader starts its own run.
//
// # Clock skew
//
// Each process schedules by its own clock. After a short job, a process whose clock is behind would
// find the lock free and run the job again. So the lock stays reserved for a minimum time from the start
// of the job. Set that time with [AtLeast] if your clock skew exceeds 6 s, or if a job runs more often than
// every 10 s.
//
// gocron's DurationJob and robfig's @every count from the start of each process, so the processes run the job at
// different times. Use a cron expression, or give all processes the same start time with gocron.WithStartAt.
//
// # Time zones
//
// gocron and robfig/cron use the machine's zone by default. Machines in different zones then each run the job. When the
// clocks change, a job at a skipped local time doesn't run, and a job at a repeated local time runs twice. Start the
// expression with CRON_TZ=UTC.
//
// # Queued jobs
//
// A job takes its lock when it starts, and the scheduler doesn't say when it was due. So a job that waits in a queue
// for longer than [AtLeast] runs a second time, although another process has already run it. These options queue jobs:
//
//   - gocron.LimitModeWait, with gocron.WithLimitConcurrentJobs or gocron.WithSingletonMode
//   - robfig's cron.DelayIfStillRunning
//
// Use gocron.LimitModeReschedule or cron.SkipIfStillRunning instead. If you need the queue, set AtLeast above the
// longest wait plus the clock skew, or run the scheduler only in the leader of an election.
//
// # When Redis is down
//
// Without Redis, a process can't tell whether another process is running the job. By default it skips the
// job and logs an error. With [RunAnyway], every process runs the job. An outage is never mistaken for a
// job that is running elsewhere, which is skipped silently.
//
// go-redis also logs each failed connection to stderr. To redirect that, call
// redis.SetLogger(holdfast.RedisLogger(log)).
//
// # Other failures
//
// This section and the next also apply to the command "holdfast run".
//
//   - If the job fails or its process dies, the job is not retried before its next scheduled run. After a death, the
//     lock stays busy for the minimum hold time or the lease, whichever ends later.
//   - If a process loses its connection just as it is granted the lock, the job may not run at all. That process
//     reports an error, and the other processes find the lock busy.
//   - If the lock is lost during the job, another process may run the job again. [Once] cancels the job's context, and
//     "holdfast run" stops its command. [NewLocker] and [JobWrapper] only log the loss.
//
// # Rerunning a job
//
// To rerun a job while its lock is still busy, make sure that the job isn't running, and then free the lock with
// "holdfast unlock --force NAME". With [NewLocker], the name starts with "gocron:". "holdfast inspect NAME" shows the
// lock in one of two states:
//
//   - Released: the run has finished, or has lost its lock. After a loss, the job may still be running. "holdfast run"
//     gives it the --grace period to exit.
//   - Held: the job is running, or its process has died. Make sure that the process shown is gone.
package schedule
