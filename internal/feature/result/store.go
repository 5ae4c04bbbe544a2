package result

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

const (
	// maxPendingBytes bounds the results of a client that are retried without their locks. Each counts as its size plus
	// pendingOverhead, for its goroutine.
	maxPendingBytes = 64 << 20
	pendingOverhead = 16 << 10
)

// codeStored is the reply of store.lua that has stored the value.
const codeStored = 1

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
// for it. If that is a different result, store returns it.
func (c *call) store(ctx context.Context, p *pending) (other *Outcome, err error) {
	obj, value, marker := c.lock.Object(), p.value, ""
	if c.marker != nil {
		marker = c.marker.value
	}
	call := script.NewCall(storeScript, scriptKeys(obj), value, c.Keep.Milliseconds(), marker)
	reply := obj.Svc.Send(ctx, call.Replicated(func(any) bool { return true }))
	if reply.MaybeRan || reply.PartiallyRan || reply.Resent || reply.Int() == codeStored {
		p.maybeStored.Store(true)
	}
	stored, isOther := reply.Val.(string)
	switch {
	case reply.Err != nil:
		return nil, errs.Failed("store the result of", obj.Name(), reply.Err, reply.MaybeRan)
	case isOther:
		other, value = &Outcome{Value: []byte(stored), Replayed: true}, stored
	}
	if !p.maybeStored.Load() || isOther {
		obj.Svc.Notify.Log.ErrorContext(repeat.Admitted(), "holdfast: an idempotent call has run twice; the other run's result is kept", "name", obj.Name())
	}
	c.watches.Announce(obj, []byte(value))
	return other, nil
}

// pendingResult returns the result of an earlier call of this client that may not be stored yet, or nil.
func (c *call) pendingResult() *pending {
	entry, _ := c.pending.Load(c.lock.Object().RedisKey())
	p, _ := entry.(*pending)
	return p
}

// replay stores a pending result, and returns it, or another call's. The caller has the lock.
func (c *call) replay(ctx context.Context, p *pending) *Outcome {
	p.maybeStored.Store(true) // its own retries may run beside this attempt
	other, err := c.store(ctx, p)
	if err != nil { // those retries go on, and must not find this call's marker
		c.removeMarker(ctx)
	} else if other != nil {
		return other
	}
	return &Outcome{Value: []byte(p.value), Replayed: true}
}

// storeInBackground keeps trying to store a result after the error first, and releases the lock.
func (c *call) storeInBackground(ctx context.Context, p *pending, first error) {
	c.inBackground(first, func() error { return c.retryStore(ctx, p, first) }, func(err error) {
		c.pending.CompareAndDelete(c.lock.Object().RedisKey(), p)
		if err != nil && c.marker != nil {
			c.Marker.OnLeft(err)
		} else if err != nil {
			c.logUnstored(first, err)
		}
	})
}

// retryStore keeps the lock for one lease, or for longer if the hold has a longer lease. After that it goes on only while Redis
// doesn't refuse the write, and the result fits into maxPendingBytes. A call with a marker keeps the lock throughout, because
// a marker without a lock means an unknown outcome.
func (c *call) retryStore(ctx context.Context, p *pending, first error) (err error) {
	svc, size := c.lock.Object().Svc, int64(len(p.value)+pendingOverhead)
	releaseAt := time.Now().Add(max(svc.Lease, time.Until(c.hold.ExpiresAt())))
	isReleased, fits := false, true
	mayGoOn := func(err error) bool {
		if c.marker == nil && !isReleased && time.Now().After(releaseAt) {
			isReleased, fits = true, c.pendingBytes.Add(size) <= maxPendingBytes
			c.release(ctx)
		}
		return !isReleased || fits && !isRefusal(err)
	}
	err = c.retry(first, mayGoOn, func() error {
		_, err := c.store(ctx, p) // it logs the result of another call
		return err
	})
	if !isReleased {
		c.release(ctx)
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
func (c *call) logUnstored(first, last error) {
	mark := repeat.Admitted()
	if isRefusal(first) {
		mark = repeat.Usually()
	}
	c.lock.Object().Svc.Notify.Log.ErrorContext(mark, "holdfast: the result of an idempotent call may not be stored; a duplicate may run it again",
		"name", c.lock.Name(), "cause", last)
}
