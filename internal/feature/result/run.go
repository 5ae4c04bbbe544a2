package result

import (
	"cmp"
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// run calls fn under the lock, stores its result and releases the lock. ctx is never canceled.
func (c *call) run(ctx context.Context) (_ Outcome, err error) {
	svc := c.lock.Object().Svc
	c.function, err = svc.Drain.Protect(c.caller, c.hold, lease.WithGrace)
	defer func() {
		svc.Drain.EndGrace(c.function)
		if !c.isRetrying {
			c.release(ctx)
		}
	}()
	if err != nil {
		return Outcome{}, err
	}
	if earlier, err := c.prepare(ctx); earlier != nil || err != nil {
		return *cmp.Or(earlier, &Outcome{}), err
	}
	fnCtx := c.hold.Context()
	if c.OutlastsCaller {
		outlasting, stop, err := c.function.OutlastCaller()
		if err != nil {
			return Outcome{}, hold.Explain(fnCtx, errs.Failed("run", c.lock.Name(), err, false), c.hold.EndedError())
		}
		defer stop()
		fnCtx = outlasting
	}
	value, err := c.callFn(fnCtx)
	if errors.Is(err, ErrNoResult) && c.marker != nil {
		c.Marker.OnLeft(err)
		return Outcome{}, err
	}
	if err != nil {
		err = hold.Explain(fnCtx, err, c.hold.EndedError())
		c.removeMarker(ctx)
		return Outcome{}, err
	}
	return c.storeOwn(ctx, value)
}

// release releases the lock. Shutdown then no longer waits for the call, but it does for a retry.
func (c *call) release(ctx context.Context) {
	svc := c.lock.Object().Svc
	defer svc.Drain.EndFunction(c.function)
	svc.ReleaseOrLog(ctx, c.hold)
}

// prepare returns the outcome of an earlier call, or an error if fn must not run. If it returns neither, it has stored the call's
// Marker, if there is one.
func (c *call) prepare(ctx context.Context) (earlier *Outcome, err error) {
	refusal := c.checkEviction()
	unstored := c.pendingResult() // its write may arrive just after the read, and it is then no longer pending
	var value []byte
	var found bool
	if c.Marker != nil && refusal == nil && unstored == nil {
		value, found, err = c.mark(ctx)
	} else {
		value, found, err = Load(c.hold.Context(), c.lock.Object(), c.hold.Owner())
	}
	switch {
	case err != nil:
		return nil, err
	case found:
		c.watches.Announce(c.lock.Object(), value)
		return &Outcome{Value: value, Replayed: true}, nil
	}
	if p := cmp.Or(unstored, c.pendingResult()); p != nil {
		return c.replay(ctx, p), nil
	}
	return nil, refusal
}

// checkEviction returns ErrEvicts if no new work may start.
func (c *call) checkEviction() error {
	if c.reading == nil {
		return nil
	}
	return c.evictions.check(c.hold.Context(), c.lock.Object(), c.reading)
}

// callFn calls fn. If fn doesn't return, callFn reports the marker that stays.
func (c *call) callFn(ctx context.Context) ([]byte, error) {
	hasReturned := false
	defer func() {
		if !hasReturned && c.marker != nil {
			c.Marker.OnLeft(errPanicked)
		}
	}()
	value, err := c.Func(ctx)
	hasReturned = true
	return value, err
}

// storeOwn stores the result of fn, also if the hold has ended, and returns the call's outcome.
func (c *call) storeOwn(ctx context.Context, value []byte) (Outcome, error) {
	key, own := c.lock.Object().RedisKey(), &pending{value: string(value)} // a copy: the command may outlive the call
	c.pending.Store(key, own)
	other, err := c.store(ctx, own)
	if err == nil {
		c.pending.CompareAndDelete(key, own)
		return *cmp.Or(other, &Outcome{Value: value}), nil
	}
	c.storeInBackground(ctx, own, err) // releasing now would let the next call run fn again
	switch {
	case c.marker == nil && isRefusal(err):
		return Outcome{Value: value}, err
	case c.isRetrying && isRefusal(err): // the retries may take all of keep
		c.Marker.OnLeft(err)
	}
	return Outcome{Value: value}, nil // an error would invite a retry of work that has succeeded
}
