package result

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Marker makes a call of Do run its function at most once. The call stores a marker before it calls the function, and other
// calls get that marker as if it were the result. The function's result replaces the marker, even after the lock was lost. An
// error of the function removes the marker, unless it is ErrNoResult. After a panic or a crash, the marker stays.
type Marker struct {
	// New returns the marker. No other call may store the same value.
	New func() ([]byte, error)
	// OnLeft is called if the marker may stay although the function has ended. It can run after Do has returned.
	OnLeft func(cause error)
}

// ErrNoResult is the error of a function that has no result, but may have had an effect.
var ErrNoResult = errors.New("the handler returned without a response")

var errPanicked = errors.New("the handler panicked")

// storedMarker is the marker of one call.
type storedMarker struct {
	value string
	// isUncertain means that a copy of its write may still be on its way, or that the write has run despite an error.
	isUncertain bool
}

// mark is Load for the holder of the lock, and stores a marker if there is no result.
func (c *call) mark(ctx context.Context) (value []byte, found bool, err error) {
	marker, err := c.Marker.New()
	if err != nil {
		return nil, false, err
	}
	obj := c.lock.Object()
	c.marker = &storedMarker{value: string(marker)}
	mark := script.NewCall(markScript, scriptKeys(obj), c.hold.Owner(), c.marker.value, c.Keep.Milliseconds())
	mark.OutlastsPause = true
	reply, err := obj.ReadScript(c.hold.Context(), "mark", time.Now().Add(obj.Svc.CommandTimeout),
		mark.Replicated(func(val any) bool { return val != int64(0) }))
	c.marker.isUncertain = reply.MaybeRan || reply.PartiallyRan || reply.Resent
	stored, isStored := reply.Val.(string)
	switch {
	case err != nil:
		if c.marker.isUncertain {
			c.removeMarkerInBackground(ctx, err)
		}
		return nil, false, err
	case isStored:
		return []byte(stored), true, nil
	case reply.Int() != 1:
		return nil, false, &errs.NotHeldError{Name: obj.Name(), Reason: errs.Lost}
	}
	return nil, false, nil
}

// removeMarker removes the call's marker, if it has one.
func (c *call) removeMarker(ctx context.Context) {
	if c.marker == nil {
		return
	}
	if err := c.unmark(ctx); err != nil || c.marker.isUncertain {
		c.removeMarkerInBackground(ctx, err)
		if c.isRetrying && isRefusal(err) { // the retries may take all of keep
			c.Marker.OnLeft(err)
		}
	}
}

// unmark runs unmark.lua, and retries for the command timeout.
func (c *call) unmark(ctx context.Context) error {
	obj := c.lock.Object()
	call := script.NewCall(unmarkScript, scriptKeys(obj), c.marker.value)
	if reply := obj.Svc.Send(ctx, call.Replicated(func(val any) bool { return val == int64(1) })); reply.Err != nil {
		return errs.Failed("remove the marker of", obj.Name(), reply.Err, reply.MaybeRan)
	}
	return nil
}

// removeMarkerInBackground removes the marker unless failure, the error so far, is nil. It then releases the lock. Until then, other
// calls see that this one is running.
func (c *call) removeMarkerInBackground(ctx context.Context, failure error) {
	retry := func(err error) error {
		return c.retry(err, func(error) bool { return true }, func() error { return c.unmark(ctx) })
	}
	work := func() error {
		err := retry(failure)
		c.release(ctx)
		if err == nil && c.marker.isUncertain { // a late write may have brought the marker back before the release
			return retry(c.unmark(ctx))
		}
		return err
	}
	c.inBackground(failure, work, func(err error) {
		if err != nil {
			c.Marker.OnLeft(err)
		}
	})
}
