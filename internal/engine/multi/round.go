package multi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// roundPlan is how a round goes about its members. It acquires one of them alone, its lead, so that of several simultaneous
// calls only one goes on. It then tries the others in order. The zero value makes one attempt for the first member.
type roundPlan struct {
	lead       int  // index of a member
	awaitsLead bool // for as long as the call may wait
	isPatient  bool // see patience.go
}

// multiRound is one attempt of a call to acquire all members.
type multiRound struct {
	roundPlan
	call    composite.Call
	lock    *Lock
	members []composite.Member // of the lock
	history *multiHistory

	holds []hold.Impl // indexed like members; nil if not acquired
	last  hold.Impl   // the latest hold, which is nested in all others
	since time.Time   // when the lead was acquired
}

// run acquires all members. On error it also returns the member that couldn't be acquired, or nil if an acquired member has
// ended too early. The caller must then undo r.holds.
func (r *multiRound) run() (failed *composite.Member, err error) {
	hasReturned := false
	defer func() {
		if !hasReturned { // a Backoff has panicked, or an observer has called runtime.Goexit
			_ = r.undo(r.holds) // there is no caller to tell
		}
	}()
	batches := r.batches()
	failed, err = &r.members[r.lead], r.acquireLead(batches)
	for ; err == nil && len(batches) > 0; batches = batches[1:] {
		failed, err = r.tryBatch(batches[0])
	}
	if err == nil {
		failed, err = nil, r.finish()
	} else if r.last != nil && r.call.Ctx.Err() == nil && r.last.InnerContext().Err() != nil { // that has canceled the attempt
		failed, err = nil, context.Cause(r.last.InnerContext())
	}
	hasReturned = true
	return failed, err
}

// acquireLead acquires the lead. batches are the other members.
func (r *multiRound) acquireLead(batches [][]int) error {
	if !r.awaitsLead {
		return r.try(r.lead)
	}
	start := time.Now()
	h, err := r.call.UsedBy(r.useBy(batches)).AcquireMember(r.call.Ctx, r.members[r.lead], true)
	if err == nil {
		r.history.tookTurn(r.lead, max(time.Since(start), 1))
	}
	return r.add(r.lead, h, err)
}

// useBy returns when a grant of the lead stops being of use: each batch takes a round trip before the context's deadline. At
// least half of the time is left for waiting. The result is zero if there is no deadline.
func (r *multiRound) useBy(batches [][]int) time.Time {
	deadline, ok := r.call.Ctx.Deadline()
	if !ok {
		return time.Time{}
	}
	var rest time.Duration
	for _, batch := range batches {
		rest += r.roundTripOf(batch)
	}
	return deadline.Add(-min(rest, time.Until(deadline)/2))
}

// try acquires member i alone, nested in the members that are already acquired.
//
// If those all precede it, a call that waits does so at least briefly for a busy member. The previous holder releases all
// members at once, so that one is probably about to be free. It also decides a conflict in favor of the call that is in
// order: a call whose lead is a later member gives way at once.
func (r *multiRound) try(i int) error {
	defer r.reportAttempt(i)()
	m := r.members[i]
	call := r.call
	how := composite.MemberWait{TryFirst: true}
	if r.last != nil {
		call.MemberOpts = slices.Clip(append(call.MemberOpts, hold.Continues, hold.Unreported))
		if r.call.Waits && i > r.lead && m.Core() != nil {
			how.Wait = max(briefWaitRoundTrips*m.RoundTrip(), minMultiBackoff)
		}
	}
	var patient *patientWait
	if wait := r.patienceFor(i); wait > how.Wait {
		patient = &patientWait{start: time.Now()}
		how.Wait = wait
		how.OnBusy = patient.noteBusy
	}
	h, err := call.TryMember(nestedContext(r.call.Ctx, r.last), m, how)
	if patient != nil {
		r.pauseIfFutile(m, patient, err)
	}
	if errors.Is(err, errs.ErrNotAcquired) {
		r.history.foundBusy(i)
	}
	return r.add(i, h, err)
}

// finish completes a round that has acquired every member. It fails if one of them has ended since.
func (r *multiRound) finish() error {
	if err := r.alignLeases(); err != nil {
		return err
	}
	for _, h := range r.holds {
		if !composite.IsAlive(h) {
			return cmp.Or(context.Cause(h.InnerContext()), errs.ErrLost)
		}
	}
	return nil
}

// undo releases the holds in a part of r.holds, and removes them.
func (r *multiRound) undo(holds []hold.Impl) error {
	defer clear(holds)
	return r.call.Undo(slices.DeleteFunc(holds, func(h hold.Impl) bool { return h == nil })...)
}

// briefWaitRoundTrips covers a release in flight, a subscription and an acquire.
const briefWaitRoundTrips = 4

// add records the result of acquiring member i, and returns its error.
func (r *multiRound) add(i int, h hold.Impl, err error) error {
	if err != nil {
		return err
	}
	if r.last == nil {
		r.since = time.Now()
	}
	r.holds[i] = h
	r.last = h
	return nil
}

// nestedContext returns the context with which to acquire a lock nested in h, which was acquired with
// ctx. If h is nil, that is ctx. An explicit owner is preserved, so that it can re-enter every member.
func nestedContext(ctx context.Context, h hold.Impl) context.Context {
	if h == nil {
		return ctx
	}
	if t := owner.From(ctx); t != nil {
		return owner.WithInner(h.InnerContext(), t)
	}
	return h.InnerContext()
}

// alignLeases extends the fixed leases of earlier members to the latest expiry, so that the
// lease counts from the end of the acquisition.
func (r *multiRound) alignLeases() error {
	if !r.call.Opts.LeaseSet {
		return nil
	}
	end := slices.MaxFunc(r.holds, func(g, h hold.Impl) int { return g.ExpiresAt().Compare(h.ExpiresAt()) }).ExpiresAt()
	margin := lease.Margin(r.call.Opts.Lease)
	older := slices.DeleteFunc(slices.Clone(r.holds), func(h hold.Impl) bool { return end.Sub(h.ExpiresAt()) <= margin })
	return composite.LossFirst(composite.ForEach(len(older), func(i int) error {
		return composite.Extend(r.call.Ctx, older[i], time.Until(end)+margin)
	}))
}

// Bounds for the backoff between the rounds of a multi lock.
const (
	minMultiBackoff = 2 * time.Millisecond // about what a timer can measure
	maxMultiBackoff = time.Second
)

// backoff returns the limits of the random delay after a failed round. They are multiples of the time for which this
// round blocked other callers by holding members.
func (r *multiRound) backoff() task.Backoff {
	held := minMultiBackoff
	if r.last != nil {
		held = max(held, time.Since(r.since))
	}
	return task.Backoff{First: 2 * held, Max: min(8*held, maxMultiBackoff)}
}
