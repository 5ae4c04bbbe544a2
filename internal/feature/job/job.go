// Package job implements Client.RunJob: a lock, and a record that only its holder writes.
//
// Every process reads the record and the server's time, and makes a plan. If there is something to do, it waits for the
// lock, and plans again. So whoever finds a job due stands by until its run is recorded, and takes over if it isn't.
// Between due times a process only sleeps.
//
// A run is recorded before it starts, and again with its outcome. A holder that finds a run without an outcome knows
// that its process has died or lost the lock.
//
//	record.go, store.go     the record and its transitions; the scripts
//	plan.go, step.go        what to do next; doing it under the lock
//	run.go, call.go         one run and its outcome; the call of the user's function
//	status.go, monitor.go   what Inspect shows; what metrics show
package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

const (
	// redisRetry is the delay before a step that Redis failed is repeated.
	redisRetry = time.Second
	// failuresPerError is how many failures in a row are worth an error in the log. They take five minutes or more.
	failuresPerError = 300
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
	svc  *core.Services
	lock *lock.Lock
	site hold.CallSite

	awaited    time.Time // the first unfinished due time of the last record that it read
	unrecorded time.Time // the last due time whose outcome it has logged as unrecorded
	lastRunner string    // the holder ID of its last run
	success    lastSuccess
	// seenSuccess is the latest success of any process that it has read. A server that restarts from a snapshot may forget it.
	seenSuccess time.Time
	latest      atomic.Pointer[view] // see status
}

// Run takes part in running a job until ctx ends. Client.RunJob documents it.
func Run(ctx context.Context, l *lock.Lock, job Job, site hold.CallSite) (result error) {
	obj := l.Object()
	switch err := obj.ValidateOpen(ctx, "run"); {
	case err != nil:
		return err
	case job.Next == nil, job.Func == nil:
		return obj.Invalid("run", "the job's function or schedule is nil")
	case job.AtMost < 0, job.StartWithin < 0:
		return obj.Invalid("run", "AtMost and StartWithin must not be negative; 0 means no limit")
	}
	obj.Svc.Notify.Setup.CheckUnitTo(job.Logger, "the AtMost of a job", job.AtMost)
	obj.Svc.Notify.Setup.CheckUnitTo(job.Logger, "StartWithin", job.StartWithin)
	job.Logger = cmp.Or(job.Logger, obj.Svc.Notify.Log).With("name", l.Name())
	p := &process{Job: job, svc: obj.Svc, lock: l, site: site, success: lastSuccess{changed: make(chan struct{}, 1)}}
	defer p.warnIfSecondCall(ctx)()
	if now := time.Now(); p.svc.Notify.WatchesJobs() {
		p.latest.Store(&view{record: record{next: job.Next(now)}, at: now, readAt: now})
		defer p.svc.Notify.BeginJob(hold.Subject{Name: l.Name(), Kind: "lock", Permits: 1, Election: true, Context: ctx}, p.status)()
	}
	defer func() { p.logDroppedSuccess(result) }()
	for hasWorked, failures := false, 0; ; {
		delay, err := p.step(ctx)
		hasWorked = hasWorked || lock.IsNewDenial(err) // the first step may have waited for a long run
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
		case <-p.success.changed:
		case <-ctx.Done():
		case <-obj.Svc.Drain.Stopped:
		}
		if ctx.Err() != nil {
			return fmt.Errorf("holdfast: run %s: %w", errs.Quote(l.Name()), script.ContextError(ctx))
		}
		if task.IsClosed(obj.Svc.Drain.Stopped) {
			return fmt.Errorf("%w: run %s", errs.ErrClosed, errs.Quote(l.Name()))
		}
	}
}

// calls maps the key of each job of a client to the context of its latest call of Run, as a *context.Context.
type calls struct{ sync.Map }

// warnIfSecondCall warns if the client already runs a job of that name. It refuses nothing, because the calls of a reload may overlap.
// The caller must call end.
func (p *process) warnIfSecondCall(ctx context.Context) (end func()) {
	latest, key := core.StateOf(p.svc, func() *calls { return new(calls) }), p.lock.Object().RedisKey()
	if earlier, exists := latest.Swap(key, &ctx); exists && (*earlier.(*context.Context)).Err() == nil {
		p.Logger.WarnContext(repeat.Admitted(), "holdfast: this client already runs a job of that name, so the two share their due times, "+
			"and each loses runs: give them two names, and let them take one Lock inside to exclude each other")
	}
	return func() { latest.CompareAndDelete(key, &ctx) }
}

// logRetry reports a failed command, given how many have failed in a row before it.
func (p *process) logRetry(failures int, err error) {
	if failures == 0 {
		p.Logger.Warn("holdfast: a job waits for Redis", "cause", err)
	} else if failures%failuresPerError == 0 {
		p.Logger.Error("holdfast: a job still waits for Redis, and can't run", "cause", err)
	}
}
