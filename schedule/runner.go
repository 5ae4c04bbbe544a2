package schedule

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// runner acquires and releases the locks of jobs.
type runner struct {
	client    *holdfast.Client
	atLeast   time.Duration
	atMost    time.Duration
	runAnyway bool
	log       *slog.Logger

	startWithin time.Duration
	notForRun   string // the name of an option that was set, and that Run rejects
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

// lock acquires the lock for one run. A nil error means that the job should run.
// hold is nil if it runs without a lock.
func (r *runner) lock(ctx context.Context, name string) (hold *rlock.Hold, err error) {
	if r.startWithin != 0 {
		err = fmt.Errorf("%w: job %q: schedule.StartWithin applies only to Run; remove it", holdfast.ErrInvalid, name)
		r.logger().Error("schedule: a job was skipped: its options are invalid", "name", name, "cause", err)
		return nil, err
	}
	// Without NonReentrant, two runs whose contexts have the same explicit owner could overlap.
	lock, limits := r.client.Lock(name, rlock.NonReentrant()), []rlock.Option{holdfast.AtLeast(r.atLeast), holdfast.AtMost(r.atMost)}
	if hold, err = lock.TryLock(ctx, limits...); errors.Is(err, holdfast.ErrReentry) {
		// A new owner finds the lock busy if such a run holds it, and would re-enter it only if ctx derives from the hold.
		hold, err = lock.TryLock(holdfast.WithInnerOwner(ctx), limits...)
	}
	switch {
	case err == nil:
		return hold, nil
	case errors.Is(err, holdfast.ErrReentry) && ctx.Value(runningOnce{name}) == nil:
		err = fmt.Errorf("%w: job %q is called under its own lock, as inside schedule.Run; call its function directly", holdfast.ErrInvalid, name)
		r.logger().Error("schedule: a job was skipped: its caller holds its lock", "name", name, "cause", err)
		return nil, err
	case isBusy(err), errors.Is(ctx.Err(), context.Canceled):
		r.warnTooOften(name, err)
		return nil, err
	case r.runAnyway && isRedisFailure(err) && ctx.Err() == nil:
		r.logger().Error("schedule: a job runs without its lock: other processes may run it, too", "name", name, "cause", err)
		return nil, nil
	}
	r.logger().Error("schedule: a job was skipped: its lock can't be asked for", "name", name, "cause", err)
	return nil, err
}

// warnTooOften logs a warning if the lock is still reserved by this process's previous run.
func (r *runner) warnTooOften(name string, err error) {
	var busy *holdfast.NotAcquiredError
	if errors.As(err, &busy) && strings.HasPrefix(busy.Holder, "done."+r.client.ID()+":") {
		r.logger().Warn("schedule: skipped a job that is due again within its minimum hold time; set a shorter schedule.AtLeast",
			"name", name, "at least", r.atLeast, "locked for another", busy.Remaining)
	}
}

// isBusy reports whether err means that the job is running or ran recently.
func isBusy(err error) bool {
	return errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, holdfast.ErrReentry)
}

// isRedisFailure reports whether Redis caused err, as opposed to an invalid option or a closed client.
func isRedisFailure(err error) bool {
	return errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrDenied) || errors.Is(err, holdfast.ErrNotReplicated)
}

// unlock releases the lock after a run, even if ctx is canceled.
func (r *runner) unlock(ctx context.Context, hold *rlock.Hold) error {
	err := hold.Unlock(ctx)
	switch {
	case errors.Is(err, holdfast.ErrLost):
		r.logger().Error("schedule: a job lost its lock while it ran: another process may have run it, too", "name", hold.Name(), "cause", err)
	case err != nil:
		r.logger().Warn("schedule: could not release a job's lock; it may stay held until its lease expires",
			"name", hold.Name(), "cause", err)
	}
	return err
}

func (r *runner) logger() *slog.Logger {
	if r.log == nil {
		return slog.Default()
	}
	return r.log
}
