package multi

import (
	"cmp"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// A batch is the members that a round tries in one round trip, as their indexes.

// maxBatch limits the attempts that one call has in flight, and so the work that a busy member wastes. They all must get
// their reply within the command timeout.
const maxBatch = 64

// batches returns the members other than the lead. A call that keeps failing would waste most of a batch, so it gets batches
// of one.
func (r *multiRound) batches() (batches [][]int) {
	size := maxBatch
	if r.history.rounds >= 2 || !r.call.Opts.KeepsBatches {
		size = 1
	}
	isOpen := false // the last batch can take another member
	for i, m := range r.members {
		switch {
		case i == r.lead:
			continue
		case isOpen && m.IsBatched && len(batches[len(batches)-1]) < size:
			batches[len(batches)-1] = append(batches[len(batches)-1], i)
		default:
			batches = append(batches, []int{i})
		}
		isOpen = m.IsBatched
	}
	return batches
}

func (r *multiRound) roundTripOf(batch []int) (slowest time.Duration) {
	for _, i := range batch {
		slowest = max(slowest, r.members[i].RoundTrip())
	}
	return slowest
}

// tryBatch acquires the members of a batch. On error it also returns the member that couldn't be acquired.
//
// If a member is busy, its holder may be a call whose own batch has failed, and which releases the member during this round
// trip. So the round gives up the later members, and tries them again one at a time.
func (r *multiRound) tryBatch(batch []int) (failed *composite.Member, err error) {
	if len(batch) > 1 {
		n, err := r.tryAtOnce(batch)
		if err == nil {
			return nil, nil
		}
		failed = &r.members[batch[n]]
		if failed.Index < r.lead || !errors.Is(err, errs.ErrNotAcquired) { // a round that is out of order gives way
			return failed, err
		}
		start := time.Now()
		retryAt := start.Add(r.roundTripOf(batch))
		if undoErr := r.undo(r.holds[failed.Index:]); undoErr != nil {
			return failed, undoErr
		}
		if time.Since(start) >= maxPatience { // Redis may hang, and the earlier members have been held for long enough
			return failed, err
		}
		if !r.call.Waits {
			task.Sleep(time.Until(retryAt), r.call.Ctx.Done())
		}
		batch = batch[n:]
	}
	for _, i := range batch {
		if err := r.try(i); err != nil {
			return &r.members[i], err
		}
	}
	return nil, nil
}

// tryAtOnce makes one attempt for each member of a batch. It returns how many precede the first that failed, and that one's
// error. The holds after it are in r.holds, but no later hold is nested in them.
func (r *multiRound) tryAtOnce(batch []int) (acquired int, firstErr error) {
	ctx := nestedContext(r.call.Ctx, r.last)
	opts := append(r.call.MemberOpts, hold.Continues) // it has no spare capacity
	calls := make([]lock.Call, len(batch))
	for n, i := range batch {
		defer calls[n].Close(ctx)
		if !calls[n].BeginTry(ctx, r.members[i].Core(), opts...) {
			batch = batch[:n+1]
			break
		}
	}
	for n, i := range batch {
		h, err := r.finishAttempt(i, &calls[n])
		r.holds[i] = h
		if errors.Is(err, errs.ErrNotAcquired) {
			r.history.foundBusy(i)
		}
		if firstErr = cmp.Or(firstErr, err); firstErr == nil {
			r.last = h
			acquired = n + 1
		}
	}
	return acquired, firstErr
}

// finishAttempt waits for the result of the attempt for member i.
func (r *multiRound) finishAttempt(i int, call *lock.Call) (hold.Impl, error) {
	defer r.reportAttempt(i)()
	return call.Finish(nestedContext(r.call.Ctx, r.last))
}
