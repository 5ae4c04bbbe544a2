// Package schedule runs a scheduled job in only one of the processes that have it in their schedule.
// [Run] also makes up for runs that fail, are interrupted or are missed.
//
// # Which one to use
//
//	you have                                               use
//	a function and a cron expression                       [Run]
//	gocron, and short jobs                                 [NewLocker]
//	gocron, and jobs that must stop if the lock is lost    [Once]
//	gocron, and one process that runs all jobs             holdfast.Client.Election
//	robfig/cron                                            [JobWrapper]
//	a scheduler that must run in one process, like asynq's holdfast.Client.Election, with Run
//	anything else that calls a function                    [Once]
//
// The rest of this comment is about the alternatives to [Run]. They only keep a job from running twice.
//
// With locks, the processes share the work: any of them may get each run. If one dies, only the job
// that it was running is blocked until its lease expires (30 s by default, see holdfast.WithLease).
// With an election, one process runs every job. If it dies, nothing runs until its lease expires.
//
// To run gocron only in the leader, start and stop it in the function passed to Run, as in the election
// example. The next leader then waits for running jobs to finish, up to gocron.WithStopTimeout.
//
// An election also implements gocron.Elector. Call Run to make the process a candidate, with a function that blocks
// until its context is canceled. If the function returns earlier, the term ends and no job runs. With an Elector, a job
// may still be running when the next leader starts its own run.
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
package schedule
