// Package job implements Client.RunJob: a lock, and a record that only its holder writes.
//
// Every process reads the record and the server's time, and makes a plan. If there is something to do, it waits for the
// lock, and plans again. So whoever finds a job due stands by until its run is recorded, and takes over if it isn't.
// Between due times a process only sleeps.
package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// redisRetry is the delay before a step that Redis failed is repeated.
	redisRetry = time.Second
	// failuresPerError is how many failures in a row are worth an error in the log. They take five minutes or more.
	failuresPerError = 300
	// longestSleep limits the harm of a clock that jumps, or that stops while the machine is suspended.
	longestSleep = time.Hour
	// earlyShare is the part of a long sleep by which it ends early. That covers the drift of clocks, and restores a
	// record that Redis has lost while there is still time.
	earlyShare = 100
)

// Job has the fields of holdfast.Job, which documents them.
type Job struct {
	Next        func(after time.Time) time.Time
	Func        func(ctx context.Context, due time.Time) error
	AtMost      time.Duration
	StartWithin time.Duration
	Logger      *slog.Logger
}

// process is one call of Run.
type process struct {
	Job
	lock *lock.Lock
	site hold.CallSite

	awaited     time.Time // the due time that it last slept for
	lastSuccess time.Time // the due time of its last successful run, which may be unrecorded
}

// Run takes part in running a job until ctx ends. Client.RunJob documents it.
func Run(ctx context.Context, l *lock.Lock, job Job, site hold.CallSite) error {
	obj := l.Object()
	switch err := obj.ValidateOpen(ctx, "run"); {
	case err != nil:
		return err
	case job.Next == nil, job.Func == nil:
		return obj.Invalid("run", "the job's function or schedule is nil")
	case job.AtMost < 0, job.StartWithin < 0:
		return obj.Invalid("run", "AtMost and StartWithin must not be negative; 0 means no limit")
	}
	job.Logger = cmp.Or(job.Logger, obj.Svc.Log).With("name", l.Name())
	p := &process{Job: job, lock: l, site: site}
	for hasWorked, failures := false, 0; ; {
		delay, err := p.step(ctx)
		switch {
		case err == nil:
			hasWorked, failures = true, 0
		case ctx.Err() != nil: // reported below
		case script.MayPass(err, hasWorked), errors.Is(err, errs.ErrNotHeld), errors.Is(err, errs.ErrNotReplicated):
			p.logRetry(failures, err)
			delay, failures = redisRetry, failures+1
		default:
			return err
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		case <-obj.Svc.Waits.Closed:
		}
		if ctx.Err() != nil {
			return fmt.Errorf("holdfast: run %s: %w", errs.Quote(l.Name()), script.ContextError(ctx))
		}
		if task.IsClosed(obj.Svc.Waits.Closed) {
			return fmt.Errorf("%w: run %s", errs.ErrClosed, errs.Quote(l.Name()))
		}
	}
}

// logRetry reports a failed command, given how many have failed in a row before it.
func (p *process) logRetry(failures int, err error) {
	if failures == 0 {
		p.Logger.Warn("holdfast: a job waits for Redis", "cause", err)
	} else if failures%failuresPerError == 0 {
		p.Logger.Error("holdfast: a job still waits for Redis, and can't run", "cause", err)
	}
}

// step does what is due, and returns the delay before the next step.
func (p *process) step(ctx context.Context) (time.Duration, error) {
	s, err := p.look(ctx, "")
	if err != nil || s.action == sleep {
		return p.delay(s), err
	}
	// A new owner keeps the calls of one client apart.
	h, err := p.lock.Lock(owner.WithInner(ctx, owner.NewInternal()), p.site, hold.As(hold.Standing))
	if err != nil {
		return 0, err
	}
	defer p.lock.Object().Svc.ReleaseOrLog(ctx, h)
	if s, err = p.look(ctx, h.Owner()); err != nil || s.action == sleep {
		return p.delay(s), err
	}
	if s.action == register {
		return 0, p.register(h, s)
	}
	p.run(h, s)
	return 0, nil
}

// state is a record, and the plan that follows from it.
type state struct {
	plan
	record record
	now    time.Time // the server's time of the read
	readAt time.Time // this machine's
}

// look reads the record, and makes a plan. holder is as for read.
func (p *process) look(ctx context.Context, holder string) (state, error) {
	r, now, err := read(ctx, p.lock.Object(), holder)
	if err != nil {
		return state{}, err
	}
	if next := p.Next(now); !next.After(now) || !p.Next(next).After(next) {
		return state{}, p.lock.Object().Invalid("run", "the schedule has no two due times after %v", now.UTC())
	}
	s := state{schedule(p.Next).plan(r, now), r, now, time.Now()}
	if s.action == sleep {
		p.awaited = p.Next(now)
	}
	if r.succeeded.After(now.Add(longestSleep)) {
		p.Logger.Error("holdfast: a job has succeeded for a time in the future, and won't run before it; check the server's clock, then delete the record",
			"due", r.succeeded, "record", recordKey(p.lock.Object()))
	}
	return s, nil
}

// delay returns how long to sleep on the way to the planned time.
func (p *process) delay(s state) time.Duration {
	d := s.at.Sub(s.now) - time.Since(s.readAt)
	if d > 10*time.Second {
		d -= d / earlyShare
	}
	return min(d, longestSleep)
}

// register records the next due time of a job that is new, or whose schedule has changed.
func (p *process) register(h hold.Impl, s state) error {
	r := s.record
	if !r.exists() {
		r.succeeded = time.Unix(0, 0)
		if !p.awaited.IsZero() && !p.awaited.After(s.now) {
			p.Logger.Error("holdfast: Redis has lost the record of a job, so its last due time may not have run", "due", p.awaited)
		}
	}
	r.earliest, r.backoff = s.at, 0
	return p.write(h, s, r)
}

// keptAfter is how long a record outlasts the second-next due time.
const keptAfter = 7 * 24 * time.Hour

// write stores the record that follows s, even if the hold's context has ended.
func (p *process) write(h hold.Impl, s state, r record) error {
	now := s.now.Add(time.Since(s.readAt))
	keep := max(p.Next(p.Next(now)).Sub(now), 0) + keptAfter
	return write(context.WithoutCancel(h.Context()), p.lock.Object(), h, r, keep)
}
