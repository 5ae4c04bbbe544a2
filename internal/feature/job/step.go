package job

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

const (
	// longestSleep limits the harm of a clock that jumps, or that stops while the machine is suspended.
	longestSleep = time.Hour
	// earlyShare is the part of a long sleep by which it ends early. That covers the drift of clocks, and restores a
	// record that Redis has lost while there is still time.
	earlyShare = 100
	// leastEarly leaves time to reconnect over a slow link.
	leastEarly = 2 * time.Second
	// lastLook is how long before the planned time a process looks once more, for a restart since its early wakeup.
	lastLook = 500 * time.Millisecond
	// keptAfter is how long a record outlasts the second-next due time.
	keptAfter = 7 * 24 * time.Hour
	// longestBlindWait is how long a process may wait for the lock, and still assume that a missing record was missing all the
	// time. Two pauses leave time for another process to run the job, and for a second restart to lose that success.
	longestBlindWait = 2 * restarts.Pause
)

// state is a record, and the plan that follows from it.
type state struct {
	view
	plan plan
}

// local returns t in the zone of the schedule.
func (s *state) local(t time.Time) time.Time { return t.In(s.plan.upcoming.Location()) }

// step does what is due, and returns the delay before the next step.
func (p *process) step(ctx context.Context) (time.Duration, error) {
	s, err := p.look(ctx, "")
	if err != nil {
		return 0, err
	}
	if s.plan.action == sleep {
		return p.delay(s), nil
	}
	defer p.monitor(ctx)()
	// A new owner keeps the calls of one client apart.
	h, err := p.lock.Lock(owner.WithInner(ctx, owner.NewInternal()), p.site, hold.As(hold.Standing))
	if err != nil {
		return 0, err
	}
	f, err := p.svc.Drain.Protect(ctx, h, lease.NoGrace)
	defer p.svc.Drain.EndFunction(f)
	defer p.svc.ReleaseOrLog(ctx, h)
	if err != nil {
		return 0, err
	}
	before := s
	if s, err = p.look(ctx, h.Owner()); err != nil {
		return 0, err
	}
	// A run has failed during the wait. Its retry queues behind the other waiters, which may have a late success to record.
	if r := s.record; s.plan.action == run && s.plan.at.Equal(r.earliest) && r.runner == "" && r.backoff > before.record.backoff {
		return 0, nil
	}
	if p.isStillOwed(before, s) {
		s.plan.at = before.plan.at
	}
	return p.act(h, s)
}

// isStillOwed reports whether a due time has passed without a run while the process waited for the lock to register it. That
// happens in the pause after a restart that has lost the record. before and after are the states around the wait.
func (p *process) isStillOwed(before, after *state) bool {
	if before.record.exists() || after.record.exists() || after.readAt.Sub(before.readAt) >= longestBlindWait {
		return false
	}
	due := before.plan.at
	limit := after.at.Add(p.svc.Lease) // as in look
	succeeded := latestUntil(limit, p.success.take(), p.seenSuccess)
	if polled := p.latest.Load(); polled != nil { // the monitor reads the record during the wait
		succeeded = latestUntil(limit, succeeded, polled.record.succeeded)
	}
	return !due.After(after.at) && succeeded.Before(due)
}

// act carries out a plan under the lock, and returns the delay before the next step.
func (p *process) act(h hold.Impl, s *state) (delay time.Duration, _ error) {
	r := &s.record
	if r.runner != "" && p.takeOver(s) {
		p.storeOutcome(h, s)
		return 0, nil
	}
	if (s.plan.action == refresh || s.plan.action == register) && !r.next.IsZero() && r.next.Before(s.at) {
		p.Logger.Warn("holdfast: a job's due time of another schedule is unfinished; only a process with that schedule runs it", "due", s.local(r.next))
	}
	switch s.plan.action {
	case sleep:
		return p.delay(s), nil
	case run:
		p.run(h, s)
		return 0, nil
	case confirm:
		r.succeed(s.plan.at, p.Next(s.plan.at))
	case register:
		isDropped := !p.awaited.After(s.at) && p.awaited.Before(s.plan.at)
		if !r.exists() && isDropped && p.awaited.After(p.success.take()) {
			p.Logger.Error("holdfast: Redis has lost the record of a job, so its last due time may not have run", "due", p.awaited)
		}
		p.awaited = s.plan.at
		r.await(s.plan.at)
	case refresh: // it doesn't look again, or two schedules would keep refreshing the record in turn
		r.next, delay = s.plan.upcoming, p.delay(s)
	}
	r.version++
	return delay, p.write(context.WithoutCancel(h.Context()), h, s)
}

// look reads the record, and makes a plan. holder is as for read.
func (p *process) look(ctx context.Context, holder string) (*state, error) {
	r, now, err := read(ctx, p.lock.Object(), holder)
	if err != nil {
		return nil, err
	}
	if next := p.Next(now); !next.After(now) || !p.Next(next).After(next) {
		return nil, p.lock.Object().Invalid("run", "the schedule has no two due times after %v", now.UTC())
	}
	succeeded := latestUntil(now, p.success.take(), p.seenSuccess)
	p.seenSuccess = latestUntil(now.Add(p.svc.Lease), p.seenSuccess, r.succeeded) // the next primary's clock may be a little behind
	s := &state{view{r, cmp.Or(holder, r.runner), now, time.Now()}, schedule(p.Next).plan(r, now, succeeded)}
	p.publish(s.view)
	if r.exists() {
		p.awaited = p.Next(r.earliest.Add(-time.Nanosecond))
	}
	if r.succeeded.After(now.Add(longestSleep)) {
		p.Logger.Error("holdfast: a job has succeeded for a time in the future, and won't run before it; correct the server's clock, delete the record, and then restart a process that has the job",
			"due", r.succeeded, "record", recordKey(p.lock.Object()))
	}
	return s, nil
}

// delay returns how long to sleep on the way to the planned time.
func (p *process) delay(s *state) time.Duration {
	wakeAt := s.plan.at
	// If another schedule is due first, look again soon after it. Its run may have recorded a later time than this
	// schedule's. Or its processes may be gone, and then the job must not appear overdue.
	first := s.record.earliest
	if s.record.backoff > 0 {
		first = s.record.stamp.Add(s.record.backoff)
	}
	if check := first.Add(p.svc.Lease / 2); check.After(s.at) {
		wakeAt = task.Earlier(wakeAt, check)
	}
	d := wakeAt.Sub(s.now())
	if d > 2*leastEarly {
		d -= max(d/earlyShare, leastEarly)
	} else if d > 2*lastLook {
		d -= lastLook
	}
	return min(d, longestSleep)
}

// write stores the record of s, and retries for the command timeout.
func (p *process) write(ctx context.Context, h hold.Impl, s *state) error {
	r, now := &s.record, s.now()
	r.lease = p.svc.Lease
	if !r.next.IsZero() {
		r.afterNext = p.Next(r.next)
	}
	keep := max(p.Next(p.Next(now)).Sub(now), 0) + keptAfter
	err := write(ctx, p.lock.Object(), h, *r, keep)
	if err == nil {
		p.publish(view{*r, r.runner, now, time.Now()})
	}
	return err
}

// latestUntil returns the latest of the successes that isn't after limit. A later one comes from a wrong clock, and deleting the record
// must undo it.
func latestUntil(limit time.Time, successes ...time.Time) (latest time.Time) {
	for _, t := range successes {
		if !t.After(limit) {
			latest = task.Later(latest, t)
		}
	}
	return latest
}
