package schedule

import (
	"log/slog"
	"time"
)

// Option configures how jobs are locked. See [AtLeast], [AtMost], [StartWithin], [RunAnyway] and [LogTo].
type Option func(*runner)

// defaultAtLeast exceeds the skew of synchronized clocks. It is below 10 s because a job that
// runs every 10 s may start slightly early.
const defaultAtLeast = 9 * time.Second

// AtLeast keeps a job's lock reserved for at least d from the start of the job, even if it finishes sooner.
// The default is 9 s. With 0, the lock is held only while the job runs. Any other d below 1 ms
// makes each run fail with holdfast.ErrInvalid. A job that takes longer than d holds the lock until it finishes,
// and the runs that are due meanwhile are skipped.
//
// Choose d as rlock.AtLeast describes: above the time by which a process can be late, and below the interval between
// runs.
//
//   - If d is too short, a process whose clock is behind, or whose scheduler has queued the job, runs it a
//     second time.
//   - If d is too long, the next run finds the lock reserved and is skipped. The process that last ran
//     the job logs a warning.
func AtLeast(d time.Duration) Option {
	return func(r *runner) { r.atLeast, r.notForRun = d, "AtLeast" }
}

// AtMost releases a job's lock if the job still runs after d, so that a job that hangs doesn't block all later runs.
// The context that [Run] or [Once] passes to the job is canceled first, with the cause holdfast.ErrHeldTooLong. A job
// under [NewLocker] or [JobWrapper] has no such context, so it isn't notified and may overlap with the next run. By
// default, or with 0, there is no limit.
func AtMost(d time.Duration) Option { return func(r *runner) { r.atMost = d } }

// StartWithin makes [Run] skip a run or a retry that would start more than d after its due time, and log an error. By
// default, or with 0, there is no limit. It applies only to Run.
func StartWithin(d time.Duration) Option { return func(r *runner) { r.startWithin = d } }

// RunAnyway runs the job without a lock if Redis is unavailable, rejects the command, or fails to
// replicate it. Every process may then run the job. By default the job is skipped. Both cases are logged.
func RunAnyway() Option { return func(r *runner) { r.runAnyway, r.notForRun = true, "RunAnyway" } }

// LogTo sets the logger. It reports jobs that failed under [Run], were skipped or ran without a lock,
// and locks that were lost while a job ran. By default, or if log is nil, Run uses the client's
// logger (see holdfast.WithLogger), or slog.Default() if the client has no logger. [Once],
// [NewLocker] and [JobWrapper] use slog.Default() in either case.
func LogTo(log *slog.Logger) Option { return func(r *runner) { r.log = log } }
