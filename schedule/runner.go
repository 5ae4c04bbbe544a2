package schedule

import (
	"cmp"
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

// lockOutcome is what has become of an attempt to lock a job.
type lockOutcome int

const (
	locked      lockOutcome = iota
	busy                    // the job is running or ran recently
	failed                  // the job is skipped for another reason
	runUnlocked             // see RunAnyway
)

// lock acquires the lock for one run by calling try, which returns the error of the acquisition. That error is also
// the result, unless the job runs.
func (r *runner) lock(ctx context.Context, name string, try func(context.Context, *rlock.Lock, ...rlock.Option) error) (_ lockOutcome, err error) {
	if r.startWithin != 0 {
		err = fmt.Errorf("%w: job %q: schedule.StartWithin applies only to Run; remove it", holdfast.ErrInvalid, name)
		r.logger().Error("schedule: a job was skipped: its options are invalid", "name", name, "cause", err)
		return failed, err
	}
	// Without NonReentrant, two runs whose contexts have the same explicit owner could overlap.
	lock, limits := r.client.Lock(name, rlock.NonReentrant()), []rlock.Option{holdfast.Wait(0), holdfast.AtLeast(r.atLeast), holdfast.AtMost(r.atMost)}
	if err = try(ctx, lock, limits...); errors.Is(err, holdfast.ErrReentry) {
		// A new owner finds the lock busy if such a run holds it, and would re-enter it only if ctx derives from the hold.
		err = try(holdfast.WithInnerOwner(ctx), lock, limits...)
	}
	switch {
	case err == nil:
		return locked, nil
	case errors.Is(err, context.Canceled) && ctx.Err() != nil: // first, because err also matches the cause, which can be any other call's error
		return failed, err
	case errors.Is(err, holdfast.ErrReentry) && ctx.Value(runningOnce{name}) == nil:
		err = fmt.Errorf("%w: job %q is called under its own lock, as inside schedule.Run; call its function directly", holdfast.ErrInvalid, name)
		r.logger().Error("schedule: a job was skipped: its caller holds its lock", "name", name, "cause", err)
		return failed, err
	case errors.Is(err, holdfast.ErrNotAcquired), errors.Is(err, holdfast.ErrReentry):
		r.warnTooOften(name, err)
		return busy, err
	case r.runAnyway && isRedisFailure(err) && ctx.Err() == nil:
		r.logger().Error("schedule: a job runs without its lock: other processes may run it, too", "name", name, "cause", err)
		return runUnlocked, nil
	}
	r.logger().Error("schedule: a job was skipped: its lock can't be asked for", "name", name, "cause", err)
	return failed, err
}

// warnTooOften logs a warning if the lock is still reserved by this process's previous run.
func (r *runner) warnTooOften(name string, err error) {
	var held *holdfast.NotAcquiredError
	if errors.As(err, &held) && strings.HasPrefix(held.Holder, "done."+r.client.ID()+":") {
		r.logger().Warn("schedule: skipped a job that is due again within its minimum hold time; set a shorter schedule.AtLeast",
			"name", name, "at least", r.atLeast, "locked for another", held.Remaining)
	}
}

// isRedisFailure reports whether Redis caused err, as opposed to an invalid option or a closed client.
func isRedisFailure(err error) bool {
	return errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrDenied) || errors.Is(err, holdfast.ErrNotReplicated)
}

// logRelease logs the error of the release after a run, unless it is nil.
func (r *runner) logRelease(name string, err error) {
	switch {
	case errors.Is(err, holdfast.ErrLost):
		r.logger().Error("schedule: a job lost its lock while it ran: another process may have run it, too", "name", name, "cause", err)
	case err != nil:
		r.logger().Warn("schedule: could not release a job's lock; it may stay held until its lease expires", "name", name, "cause", err)
	}
}

func (r *runner) logger() *slog.Logger {
	return cmp.Or(r.log, slog.Default())
}
