// Package schedule runs a scheduled job in only one of the processes that have it in their schedule.
//
// Use [Run] if you can: it makes up for runs that fail, are interrupted or are missed. If you keep another scheduler,
// lock its jobs with [NewLocker] for gocron, [JobWrapper] for robfig/cron, or [Once]. The [guide] compares all
// the ways to run a job.
//
// # Expressions
//
// An expression of [Run] has five fields: minute, hour, day, month and weekday. With six fields, the first is the
// seconds. A seventh is the year, and must be *. Quotes and a trailing "# comment" are ignored.
//
//	field     example           meaning
//	any       * or ?            every value
//	any       1,15 or 9-17      a list or a range; 23-1 and SAT-SUN wrap around
//	any       */5 or 10-40/15   steps; they restart with their field, so */45 means minutes 0 and 45
//	day       L or L-2          the last day of the month, or two days before it
//	day       1W                the day from Monday to Friday that is nearest to the 1st, even if it is a holiday
//	day       LW                the month's last day from Monday to Friday
//	month     1-12 or JAN-DEC   names ignore case
//	weekday   0-7 or SUN-SAT    0 and 7 are Sunday; a step without an end, such as 1/2, stops at Saturday
//	weekday   MON#1 or FRIL     the first Monday or the last Friday of the month
//
// If both the day and the weekday are restricted, the job is due when either matches. A descriptor can replace the
// fields: @hourly, @daily or @midnight, @weekly, @monthly, @yearly or @annually. "@every 90s" is due at the multiples
// of 90 s since 1970; the interval is at least 1 s, and its largest unit is h.
//
// Write weekdays as names, because 6 is Saturday here and Friday in Quartz. If Spring, Quartz, AWS or cron would read
// an expression differently, or it is a likely mistake, Run refuses it, and names the spellings to choose from.
//
// # Time zones
//
// The default of Run is UTC, whatever the machine's zone. The prefix CRON_TZ= or TZ= sets another, as in
// "CRON_TZ=Europe/Berlin 0 3 * * *". GMT+8 is east of UTC, as in Java, but Etc/GMT+8 is west.
//
// If daylight saving time skips the time of a job, the job is due right after the change, and if it repeats the time,
// only once. A job that is due in every hour follows the clock instead, and one that is due more than twice in the
// repeated hour runs again.
//
// Without zone files, the program uses the rules that were embedded when it was built. Install a current tzdata in the
// image, or rebuild with a current Go.
//
// # With another scheduler
//
// A lock only keeps a job from running twice, and these cases need care:
//
//   - Clock skew. The lock stays reserved for a minimum time from the start of the job. Set [AtLeast] if your skew
//     exceeds 6 s, or if a job runs more often than every 10 s. A failover that delays the lock uses up that tolerance.
//   - gocron's DurationJob and robfig's @every count from the start of each process. Use a cron expression, or
//     gocron.WithStartAt.
//   - Both libraries use the machine's zone, and skip or repeat a job when the clocks change. Start the expression with
//     CRON_TZ=UTC.
//   - A job that is queued for longer than AtLeast runs again. Use gocron.LimitModeReschedule or
//     cron.SkipIfStillRunning, not LimitModeWait or DelayIfStillRunning.
//   - While Redis is down, each process skips the job and logs an error. With [RunAnyway], every process runs it.
//
// These also apply to "holdfast run":
//
//   - A job that fails, or whose process dies, isn't retried before its next scheduled run. After a death, the lock
//     stays busy for the minimum hold time or the lease, whichever ends later.
//   - If a process loses its connection just as it is granted the lock, the job may not run at all. That process
//     reports an error, and the other processes find the lock busy.
//   - If the lock is lost, another process may run the job again. [Once] and "holdfast run" stop the job. [NewLocker]
//     and [JobWrapper] only log the loss.
//   - To rerun a job while its lock is busy, make sure that the process which "holdfast inspect NAME" shows has stopped
//     the job. Then run "holdfast unlock --force NAME". With NewLocker, the name starts with "gocron:".
//
// For a scheduler that must run in one process, such as asynq's, start and stop it in the function of
// holdfast.Client.Election's Run, as in the example. Set gocron.WithStopTimeout (10 s by default) above your longest
// job. gocron waits only that long for running jobs, and then the next leader can start. An election is also a
// gocron.Elector, while its Run has a function that blocks. A job may then still be running when the next leader starts
// its own.
//
// [guide]: https://github.com/holdfast-go/holdfast/blob/main/docs/guide/jobs.md
package schedule
