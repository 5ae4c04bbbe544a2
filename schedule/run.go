package schedule

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// Option sets how jobs are locked: see AtLeast, RunAnyway and LogTo.
type Option func(*runner)

// defaultAtLeast is more than the clocks of machines differ that ask for the time. A job that runs
// every 10 s may begin a little early.
const defaultAtLeast = 9 * time.Second

// AtLeast sets for how long a job stays locked from its start on, however short it is. Default
// 9 s. With 0 it is locked only while it runs. Other times below 1 ms are holdfast.ErrInvalid, and
// the job doesn't run.
//
// Choose more than the clocks of your processes differ, and less than the time between two runs. If you
// can, add the 3 s for which a call may go on without an answer.
//
//   - Too short: a process whose clock is late runs the job a second time.
//   - Too long: the next run finds the job still locked, and is skipped. The process that ran the
//     job last then logs a warning.
func AtLeast(d time.Duration) Option { return func(r *runner) { r.atLeast = d } }

// RunAnyway runs the job without a lock if Redis doesn't answer, or refuses: then every process
// runs it. Default: it is skipped. Both are logged.
func RunAnyway() Option { return func(r *runner) { r.runAnyway = true } }

// LogTo sets where it is logged that a job was skipped or ran without a lock since Redis failed,
// or that its lock was lost while it ran. Default, also for nil: slog.Default().
func LogTo(log *slog.Logger) Option { return func(r *runner) { r.log = log } }

// runner locks jobs as its options say.
type runner struct {
	client    *holdfast.Client
	atLeast   time.Duration
	runAnyway bool
	log       *slog.Logger
}

func newRunner(client *holdfast.Client, opts []Option) *runner {
	r := &runner{client: client, atLeast: defaultAtLeast}
	for _, set := range opts {
		if set != nil {
			set(r)
		}
	}
	return r
}

// lock takes the lock for one run. Without an error the job is to run; hold is nil if it runs
// without a lock.
func (r *runner) lock(ctx context.Context, name string) (hold *rlock.Hold, err error) {
	var opts []rlock.Option
	if r.atLeast != 0 {
		opts = append(opts, holdfast.AtLeast(r.atLeast))
	}
	// A context with an explicit owner would let two runs in at once.
	hold, err = r.client.Lock(name, rlock.NonReentrant()).TryLock(ctx, opts...)
	switch {
	case err == nil:
		return hold, nil
	case isTaken(err), errors.Is(ctx.Err(), context.Canceled):
		r.warnTooOften(name, err)
		return nil, err
	case r.runAnyway && isFailure(err) && ctx.Err() == nil:
		r.logger().Error("schedule: a job runs without its lock: other processes may run it, too", "name", name, "cause", err)
		return nil, nil
	}
	r.logger().Error("schedule: a job was skipped: its lock can't be asked for", "name", name, "cause", err)
	return nil, err
}

// warnTooOften says that this process has run the job, and is to run it again before its minimum
// time is over.
func (r *runner) warnTooOften(name string, err error) {
	var taken *holdfast.NotAcquiredError
	if errors.As(err, &taken) && strings.HasPrefix(taken.Holder, "done."+r.client.ID()+":") {
		r.logger().Warn("schedule: a job was skipped: it runs more often than its minimum time lets it: set a shorter schedule.AtLeast",
			"name", name, "at least", r.atLeast, "locked for another", taken.Remaining)
	}
}

// isTaken reports whether the job runs already, or has run a moment ago.
func isTaken(err error) bool {
	return errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, holdfast.ErrReentry)
}

// isFailure reports whether Redis is the cause, not a wrong option or a client that was closed.
func isFailure(err error) bool {
	return errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrDenied) || errors.Is(err, holdfast.ErrNotReplicated)
}

// unlock ends a run, also if ctx has ended.
func (r *runner) unlock(ctx context.Context, hold *rlock.Hold) error {
	err := hold.Unlock(ctx)
	switch {
	case errors.Is(err, holdfast.ErrLost):
		r.logger().Error("schedule: a job lost its lock while it ran: another process may have run it, too", "name", hold.Name(), "cause", err)
	case err != nil:
		r.logger().Warn("schedule: a job has ended, but may stay locked until its lease is over", "name", hold.Name(), "cause", err)
	}
	return err
}

func (r *runner) logger() *slog.Logger {
	if r.log == nil {
		return slog.Default()
	}
	return r.log
}
