package result

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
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

// Replies of store.lua.
const (
	codeBusy   = 0
	codeStored = 1
)

var errTooManyPending = fmt.Errorf("the results that wait for Redis exceed %d MiB", maxPendingBytes>>20)

// isRefusal reports whether Redis has refused to store a result.
func isRefusal(err error) bool { return errors.Is(err, errs.ErrDenied) || script.IsWrongType(err) }

// pending is a result that may not be stored yet.
type pending struct {
	value string
	// maybeStored means that an attempt may have stored it, so an equal value in Redis proves no second run.
	maybeStored atomic.Bool
}

// store stores the result, and retries for the command timeout. It passes what is then stored to the calls of this client that wait
// for it. If that is a different result, store returns it. It returns ErrNotHeld while another holder has the lock.
func (c call) store(ctx context.Context, p *pending) (other *Outcome, err error) {
	obj, holder, value := c.lock.Object(), c.hold.Owner(), p.value
	if c.hold.EndedError() != nil { // its holder ID may have passed to another caller of this client
		holder = ""
	}
	call := script.NewCall(storeScript, scriptKeys(obj), holder, value, c.keep.Milliseconds())
	reply := obj.Svc.Send(ctx, call.Replicated(func(val any) bool { return val != int64(0) }))
	if reply.MaybeRan || reply.PartiallyRan || reply.Resent || reply.Int() == codeStored {
		p.maybeStored.Store(true)
	}
	stored, isOther := reply.Val.(string)
	switch {
	case reply.Err != nil:
		return nil, errs.Failed("store the result of", obj.Name(), reply.Err, reply.MaybeRan)
	case isOther:
		other, value = &Outcome{Value: []byte(stored), Replayed: true}, stored
	case reply.Int() == codeBusy:
		return nil, &errs.NotHeldError{Name: obj.Name(), Reason: errs.Lost}
	}
	if !p.maybeStored.Load() || isOther {
		obj.Svc.Log.ErrorContext(repeat.Admitted(), "holdfast: an idempotent call has run twice; the other run's result is kept", "name", obj.Name())
	}
	c.watches.Announce(obj, []byte(value))
	return other, nil
}

// replayPending returns the result of an earlier call of this client that hasn't been stored yet. The caller has the lock.
func (c call) replayPending(ctx context.Context) (_ Outcome, found bool) {
	entry, found := c.pending.Load(c.lock.Object().RedisKey())
	if !found {
		return Outcome{}, false
	}
	p := entry.(*pending)
	p.maybeStored.Store(true)                      // its own retries may run beside this attempt
	if other, _ := c.store(ctx, p); other != nil { // after an error, those retries go on
		return *other, true
	}
	return Outcome{Value: []byte(p.value), Replayed: true}, true
}

// retry repeats attempt after the error err, for as long as mayGoOn accepts the latest error. It ends when the result would have
// expired, or the client is closed. The delay is a fiftieth of the time so far, so a write that can never succeed is sent about
// 500 times in a day. Once hurry is closed, the delay is the least, and the retries end after the command timeout.
func (c call) retry(err error, hurry <-chan struct{}, mayGoOn func(error) bool, attempt func() error) error {
	svc, start := c.lock.Object().Svc, time.Now()
	closed, end, isHurried := svc.Tasks.Done(), start.Add(c.keep), false
	for err != nil && mayGoOn(err) && time.Now().Before(end) {
		if !isHurried && task.IsClosed(hurry) { // Shutdown waits while Redis replies, so these retries must not keep it waiting
			isHurried, end = true, task.Earlier(end, time.Now().Add(svc.CommandTimeout+storeBackoff))
		}
		delay, wake := max(storeBackoff, time.Since(start)/50), hurry
		if isHurried {
			delay, wake = storeBackoff, nil
		}
		select {
		case <-time.After(delay):
		case <-wake:
		case <-closed:
			return err
		}
		err = attempt()
	}
	return err
}

// storeInBackground keeps trying to store a result after the error first, and releases the lock. It returns false if the client
// is closed.
func (c call) storeInBackground(ctx context.Context, p *pending, first error) bool {
	svc, key := c.lock.Object().Svc, c.lock.Object().RedisKey()
	svc.BeginRequest() // Shutdown waits for it, also once the lock is released
	finish := func(err error) {
		defer svc.EndRequest()
		c.pending.CompareAndDelete(key, p)
		if err != nil {
			c.logUnstored(first, err)
		}
	}
	isStarted := svc.Tasks.Go(func() { finish(c.retryStore(ctx, p, first)) })
	if !isStarted {
		finish(first)
	}
	return isStarted
}

// retryStore keeps the lock for one lease, or for longer if the hold has a longer lease. After that it goes on only while Redis
// doesn't refuse the write, and the result fits into maxPendingBytes.
func (c call) retryStore(ctx context.Context, p *pending, first error) (err error) {
	svc, size := c.lock.Object().Svc, int64(len(p.value)+pendingOverhead)
	releaseAt := time.Now().Add(max(svc.Lease, time.Until(c.hold.ExpiresAt())))
	isReleased, fits := false, true
	mayGoOn := func(err error) bool {
		if !isReleased && (time.Now().After(releaseAt) || errors.Is(err, errs.ErrNotHeld)) {
			isReleased, fits = true, c.pendingBytes.Add(size) <= maxPendingBytes
			svc.ReleaseOrLog(ctx, c.hold)
		}
		return !isReleased || fits && !isRefusal(err)
	}
	err = c.retry(first, svc.Waits.Closed, mayGoOn, func() error {
		_, err := c.store(ctx, p) // it logs the result of another call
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
