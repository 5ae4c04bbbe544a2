package result

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/repeat"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// storeBackoff is the least delay between attempts to store a result in the background.
	storeBackoff = 200 * time.Millisecond
	// maxPendingBytes bounds the results of a client that are retried without their locks. Each counts as its size plus
	// pendingOverhead, for its goroutine.
	maxPendingBytes = 64 << 20
	pendingOverhead = 16 << 10
)

var errTooManyPending = fmt.Errorf("the results that wait for Redis exceed %d MiB", maxPendingBytes>>20)

// isRefusal reports whether Redis has refused to store a result.
func isRefusal(err error) bool { return errors.Is(err, errs.ErrDenied) || script.IsWrongType(err) }

// store stores the result, and retries for the command timeout. It passes what is then stored to the calls of this client that wait
// for it. If that is the result of another call, store returns it. It returns ErrNotHeld while another holder has the lock.
func (c call) store(ctx context.Context, value string) (other *Outcome, err error) {
	obj, holder := c.lock.Object(), c.hold.Owner()
	if c.hold.EndedError() != nil { // its holder ID may have passed to another caller of this client
		holder = ""
	}
	call := script.NewCall(storeScript, scriptKeys(obj), holder, value, c.keep.Milliseconds())
	reply := obj.Svc.Send(ctx, call.Replicated(func(val any) bool { return val != int64(0) }))
	stored, isOther := reply.Val.(string)
	switch {
	case reply.Err != nil:
		return nil, errs.Failed("store the result of", obj.Name(), reply.Err, reply.MaybeRan)
	case isOther:
		obj.Svc.Log.ErrorContext(repeat.Admitted(), "holdfast: an idempotent call has run twice; the other run's result is kept", "name", obj.Name())
		other, value = &Outcome{Value: []byte(stored), Replayed: true}, stored
	case reply.Int() != 1:
		return nil, &errs.NotHeldError{Name: obj.Name(), Reason: errs.Lost}
	}
	c.watches.Announce(obj, []byte(value))
	return other, nil
}

// retry repeats attempt after the error err, for as long as mayGoOn accepts the latest error. It ends when the result would have
// expired, or the client is closed. The delay is a fiftieth of the time so far, so a write that can never succeed is sent about
// 500 times in a day.
func (c call) retry(err error, mayGoOn func(error) bool, attempt func() error) error {
	start, closed := time.Now(), c.lock.Object().Svc.Tasks.Done()
	for err != nil && mayGoOn(err) && time.Since(start) < c.keep && task.Sleep(max(storeBackoff, time.Since(start)/50), closed) {
		err = attempt()
	}
	return err
}

// storeInBackground keeps trying to store a result after the error first, and releases the lock. It returns false if the client
// is closed.
func (c call) storeInBackground(ctx context.Context, value string, first error) bool {
	isStarted := c.lock.Object().Svc.Tasks.Go(func() {
		if err := c.retryStore(ctx, value, first); err != nil {
			c.logUnstored(first, err)
		}
	})
	if !isStarted {
		c.logUnstored(first, first)
	}
	return isStarted
}

// retryStore keeps the lock for one lease, or for longer if the hold has a longer lease. After that it goes on only while Redis
// doesn't refuse the write, and the result fits into maxPendingBytes.
func (c call) retryStore(ctx context.Context, value string, first error) (err error) {
	svc, size := c.lock.Object().Svc, int64(len(value)+pendingOverhead)
	releaseAt := time.Now().Add(max(svc.Lease, time.Until(c.hold.ExpiresAt())))
	isReleased, fits := false, true
	mayGoOn := func(err error) bool {
		if !isReleased && (time.Now().After(releaseAt) || errors.Is(err, errs.ErrNotHeld)) {
			isReleased, fits = true, c.pendingBytes.Add(size) <= maxPendingBytes
			svc.ReleaseOrLog(ctx, c.hold)
		}
		return !isReleased || fits && !isRefusal(err)
	}
	err = c.retry(first, mayGoOn, func() error {
		_, err := c.store(ctx, value) // it logs the result of another call
		return err
	})
	if !isReleased {
		svc.ReleaseOrLog(ctx, c.hold)
		return err
	}
	c.pendingBytes.Add(-size)
	if !fits {
		return fmt.Errorf("%w: %w", errTooManyPending, err)
	}
	return err
}

// logUnstored logs a result that may be missing. Unless its caller has had the first error, even a client without a logger shows
// every such record, because an operator needs each name. An outage causes at most one for each call that was running.
func (c call) logUnstored(first, last error) {
	mark := repeat.Admitted()
	if isRefusal(first) {
		mark = repeat.Usually()
	}
	c.lock.Object().Svc.Log.ErrorContext(mark, "holdfast: the result of an idempotent call may not be stored; a duplicate may run it again",
		"name", c.lock.Name(), "cause", last)
}
