package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/rlock"
)

// transfer detaches a hold and resumes it in a random client. Nobody else may acquire the lock in between, so the
// history treats the handle as an owner.
func (a *actor) transfer(v visit, id int64, h *rlock.Hold) {
	a.awake()
	if h.Context().Err() == nil {
		a.record.seen(id, a.record.now())
	}
	take, give := history.Acquire, history.Release
	if v.reads {
		take, give = history.Read, history.ReadEnd
	}
	op := v.op
	op.Call, op.Hold, op.Bound = give, id, a.timeout
	var handle string
	a.markDetaching(id)
	r, _ := a.call(op, func(r *history.Result) (err error) {
		handle, err = h.Detach()
		if v.reads && errors.Is(err, holdfast.ErrInvalid) { // its client has other readers
			r.Outcome = history.Refused
		}
		return err
	})
	if r.Outcome != history.Done { // still held, or at least some members of a multi lock are
		a.release(v, id, nil, h)
		return
	}
	a.owners++
	between := v.op
	between.Owner = fmt.Sprintf("handle %d-%d-%d", a.process, a.worker, a.owners)
	between.Hold = id
	between.Call, between.Lease, between.Fixed = take, a.lease/2, true // it is no longer renewed
	_, passing := a.call(between, func(*history.Result) error { return nil })
	time.Sleep(a.randomDuration())

	b := *a
	b.client = a.clients[a.IntN(len(a.clients))]
	taker := v
	taker.thread, taker.op.Owner = nil, between.Owner+" taken up"
	resume := taker.op
	resume.Call, resume.Hold, resume.Lease, resume.Bound = take, passing, a.lease, a.timeout
	r, id = b.call(resume, func(r *history.Result) (err error) {
		at := a.record.now()
		if h, err = b.Resume(context.Background(), handle); err == nil {
			a.record.seen(passing, at)
			r.Granted = h.Token()
		}
		return err
	})
	if r.Outcome != history.Done {
		return
	}
	b.watch(id, h.Context())
	b.trackHold(taker, id, h)
	time.Sleep(a.randomDuration())
	b.release(taker, id, nil, h)
}

// force calls ForceUnlock. The history treats that as data loss.
func (a *actor) force(l rlock.Locker) {
	a.awake()
	over := a.record.fault(history.Event{What: "forced open", Loses: true, Scope: history.Scope{Names: []string{l.Name()}}})
	_, err := l.ForceUnlock(context.Background())
	if err != nil { // it may still run until the command's deadline
		time.Sleep(a.timeout)
	}
	over()
}
