package job

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// retries is the delay after a failed run.
var retries = task.Backoff{First: time.Second, Max: 5 * time.Minute}

// flushTime is how long a takeover waits for the log, because the run that follows may end this process too.
const flushTime = time.Second

var errDeaths = errors.New("its process has again died, closed its client or lost the lock during the run")

// takeOver ends the run that the record shows, whose holder is gone. It reports whether that counts as a failure.
func (p *process) takeOver(s *state) (hasFailed bool) {
	r := &s.record
	hasDied := r.runner != p.lastRunner
	if hasDied {
		r.deaths++
		p.Logger.Warn("holdfast: a job is taken over, because its process has died or lost the lock",
			"due", s.local(r.earliest), "holder", r.runner, "times", r.deaths)
		defer p.svc.Notify.Flush(time.Now().Add(flushTime))
	}
	if hasDied && r.keepsDying() {
		p.fail(s, errDeaths)
		return true
	}
	if s.plan.action != confirm {
		p.flagIfOverdue(s)
	}
	r.interrupt()
	return false
}

// flagIfOverdue makes the job failing if a run has no outcome although the next due time is long past. The run that
// replaces it may hang too, and would hide that until it is overdue itself. The takeover of a healthy run waits for
// the dead process's lease, which may be longer than this client's, so that much delay is allowed.
func (p *process) flagIfOverdue(s *state) {
	if r := &s.record; s.now().Sub(r.next) > max(r.lease, p.svc.Lease) {
		r.flag()
		p.Logger.Error("holdfast: a job is overdue and its run didn't finish, so it counts as failing until a run succeeds",
			"due", s.local(r.earliest), "next", s.local(r.next))
	}
}

// run records the start of the planned run, calls the job, and records the outcome.
func (p *process) run(h hold.Impl, s *state) {
	due, r := s.plan.at, &s.record
	p.logReplaced(s)
	p.lastRunner = h.Owner()
	r.start(due, p.Next(due), h.Owner())
	err := cmp.Or(p.store(h, s), h.Context().Err())
	if late := s.now().Sub(due); err == nil && p.StartWithin > 0 && late > p.StartWithin {
		p.Logger.Error("holdfast: a job is skipped, because it is too late to start", "due", due, "late", late)
		r.skip()
		p.storeOutcome(h, s)
		return
	}
	if err != nil { // the hold has ended, or this process is stopping
		p.interrupt(h, s)
		return
	}
	finish, err := p.call(h, s)
	defer finish()
	switch {
	case err == nil, p.success.take().Equal(due): // an earlier run may have succeeded late
		r.succeed(due, r.next)
		p.storeOutcome(h, s)
	case errors.Is(context.Cause(h.Context()), errs.ErrLost) && h.EndedError() != nil: // otherwise another lock was lost
		p.Logger.Error("holdfast: a job lost its lock while it ran, and will run again", "due", due, "cause", context.Cause(h.Context()))
	case h.Context().Err() != nil, errors.Is(err, errs.ErrClosed) && task.IsClosed(p.svc.Drain.Stopped): // this process is stopping
		p.Logger.Info("holdfast: a job was interrupted, and will run again", "due", due, "cause", err)
		p.flagIfOverdue(s)
		p.interrupt(h, s)
	default:
		r.deaths = 0
		p.fail(s, err)
		p.storeOutcome(h, s)
	}
}

// logReplaced reports the earlier due times that the planned run replaces.
func (p *process) logReplaced(s *state) {
	due, r := s.plan.at, s.record
	dropped := p.Next(r.earliest.Add(-time.Nanosecond))
	if r.backoff > 0 && due.After(r.earliest) {
		p.Logger.Error("holdfast: a job never succeeded for a due time, and the next one replaces it", "due", s.local(r.earliest), "next", due)
		dropped = p.Next(r.earliest)
	}
	if dropped.Before(due) {
		p.Logger.Warn("holdfast: a job has missed due times, and only the latest is run", "first_missed", dropped, "due", due)
	}
}

// fail logs a failure, and notes it in the record.
func (p *process) fail(s *state, cause error) {
	r, before := &s.record, s.record.backoff
	r.fail()
	if r.backoff == retries.Max && before < retries.Max {
		p.Logger.Error("holdfast: a job keeps failing", "due", s.local(r.earliest), "retry_in", r.backoff, "cause", cause)
	} else {
		p.Logger.Warn("holdfast: a job failed", "due", s.local(r.earliest), "retry_in", r.backoff, "cause", cause)
	}
}

// interrupt tells the next process that this one hasn't died.
func (p *process) interrupt(h hold.Impl, s *state) {
	s.record.interrupt()
	grace, stop := p.svc.Runner.Grace()
	defer stop()
	s.record.version++
	if err := p.write(grace, h, s); err != nil {
		p.Logger.Debug("holdfast: could not record that a job was interrupted", "cause", err)
	}
}

// storeOutcome is store for the outcome of a run.
func (p *process) storeOutcome(h hold.Impl, s *state) {
	if err := p.store(h, s); err != nil {
		p.logUnrecorded(s.plan.at, err)
	}
}

func (p *process) logUnrecorded(due time.Time, cause error) {
	p.unrecorded = due
	p.Logger.Error("holdfast: the outcome of a job was not recorded, so it may run again", "due", due, "cause", cause)
}

// logDroppedSuccess reports a success that this process can no longer record, unless the log has it already.
func (p *process) logDroppedSuccess(cause error) {
	if due := p.success.take(); due.After(p.unrecorded) && due.After(p.latest.Load().record.succeeded) {
		p.logUnrecorded(due, cause)
	}
}

// store writes the record as its next version. It retries until the hold's context ends, because a release would let the
// job run again. It makes one attempt even if that context has ended.
func (p *process) store(h hold.Impl, s *state) error {
	s.record.version++
	for failures := 0; ; failures++ {
		err := p.write(context.WithoutCancel(h.Context()), h, s)
		if err == nil || errors.Is(err, errs.ErrNotHeld) || h.Context().Err() != nil {
			return err
		}
		p.logRetry(failures, err)
		task.Sleep(redisRetry, h.Context().Done())
	}
}
