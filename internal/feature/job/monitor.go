package job

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// view is a record as a process has read or written it.
type view struct {
	record record
	holder string    // of the lock, as far as it is known
	at     time.Time // the server's time of the read
	readAt time.Time // this machine's
}

// now estimates the server's time.
func (v view) now() time.Time { return v.at.Add(time.Since(v.readAt)) }

// publish makes v the source of the job's status. The status of a lost record stays until there is a new record.
func (p *process) publish(v view) {
	if v.record.exists() {
		p.latest.Store(&v)
	}
}

// status returns the job's status as far as this process knows it. Without Redis, the job becomes overdue.
func (p *process) status() Status {
	v := *p.latest.Load()
	now := v.now()
	if time.Since(v.readAt) > p.svc.Lease {
		v.holder = ""
	} else if lock.HasOwner(v.holder) { // only another read can show that the run has lasted longer
		now = v.at
	}
	return v.record.status(now, v.holder, p.svc.Lease)
}

// monitor keeps the status current while the process waits for the lock or holds it, if a hook wants the status.
func (p *process) monitor(ctx context.Context) (stop func()) {
	if !p.svc.Notify.WatchesJobs() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for task.Sleep(p.pollDelay(), ctx.Done()) {
			if err := p.poll(ctx); err != nil && ctx.Err() == nil {
				p.Logger.Debug("holdfast: could not read the status of a job", "cause", err)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// pollDelay is half a lease, or less to see whether a run outlasts the next due time.
func (p *process) pollDelay() time.Duration {
	v := p.latest.Load()
	if untilNext := v.record.next.Sub(v.now()); untilNext > 0 {
		return min(untilNext, p.svc.Lease/2)
	}
	return p.svc.Lease / 2
}

func (p *process) poll(ctx context.Context) error {
	before := p.latest.Load()
	holder, err := p.lock.Holder(ctx)
	if err != nil {
		return err
	}
	r, now, err := read(ctx, p.lock.Object(), "")
	if r.exists() {
		p.latest.CompareAndSwap(before, &view{r, holder, now, time.Now()}) // a view that was published meanwhile may be newer
	}
	return err
}
