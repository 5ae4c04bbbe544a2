package result

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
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

// errSuperseded means that a marker was lost, and another call has stored something in its place.
var errSuperseded = errors.New("the marker is gone, and another call has run")

// markerKey is the context key of the Marker for a name.
type markerKey string

// WithMarker returns a context in which a call of Idempotent with the given name uses m.
func WithMarker(ctx context.Context, name string, m *Marker) context.Context {
	return context.WithValue(ctx, markerKey(name), m)
}

// markedCall is a call with a Marker that holds its lock.
type markedCall struct {
	call
	onLeft func(error)
	marker string
	// isMarkUncertain means that a copy of the marker's write may still be on its way, or that it has run despite an error.
	isMarkUncertain bool
}

// replacement is what takes the place of a marker. The zero value removes the marker.
type replacement struct {
	value string
	keep  time.Duration
}

// runMarked is run for a call with a Marker.
func (c call) runMarked(ctx context.Context, m *Marker) (Outcome, error) {
	obj, isRetrying := c.lock.Object(), false
	defer func() {
		if !isRetrying {
			obj.Svc.ReleaseOrLog(ctx, c.hold)
		}
	}()
	marker, err := m.New()
	if err != nil {
		return Outcome{}, err
	}
	mc := &markedCall{call: c, onLeft: m.OnLeft, marker: string(marker)}
	mark := script.NewCall(markScript, scriptKeys(obj), c.hold.Owner(), mc.marker, c.keep.Milliseconds())
	mark.OutlastsPause = true
	reply, err := obj.ReadScript(c.hold.Context(), "mark", time.Now().Add(obj.Svc.CommandTimeout),
		mark.Replicated(func(val any) bool { return val != int64(0) }))
	mc.isMarkUncertain = reply.MaybeRan || reply.PartiallyRan || reply.Resent
	stored, isStored := reply.Val.(string)
	switch {
	case err != nil:
		isRetrying = mc.isMarkUncertain && mc.retryInBackground(ctx, replacement{}, err)
		return Outcome{}, err
	case isStored:
		return Outcome{Value: []byte(stored), Replayed: true}, nil
	case reply.Int() != 1:
		return Outcome{}, &errs.NotHeldError{Name: obj.Name(), Reason: errs.Lost}
	}

	value, err := mc.callFn()
	var next replacement
	switch {
	case errors.Is(err, ErrNoResult):
		m.OnLeft(err)
		return Outcome{}, err
	case err == nil:
		next = replacement{string(value), c.keep}
	}
	switch failure := mc.replace(ctx, next); {
	case errors.Is(failure, errSuperseded):
		return Outcome{Value: value}, failure
	case failure != nil || mc.needsSecondRemoval(next):
		isRetrying = mc.retryInBackground(ctx, next, failure)
		if isRetrying && isRefusal(failure) { // the retries may take all of keep
			m.OnLeft(failure)
		}
	}
	return Outcome{Value: value}, err
}

// callFn calls the function, and reports the marker if that doesn't return.
func (c *markedCall) callFn() ([]byte, error) {
	hasReturned := false
	defer func() {
		if !hasReturned {
			c.onLeft(errPanicked)
		}
	}()
	value, err := c.fn(c.hold.Context())
	hasReturned = true
	return value, err
}

// replace replaces the marker. It returns errSuperseded if another call has stored something.
func (c *markedCall) replace(ctx context.Context, next replacement) error {
	obj := c.lock.Object()
	call := script.NewCall(replaceScript, scriptKeys(obj), c.marker, next.value, next.keep.Milliseconds())
	reply := obj.Svc.Send(ctx, call.Replicated(func(val any) bool { return val == int64(1) }))
	switch {
	case reply.Err != nil:
		return errs.Failed("replace the marker of", obj.Name(), reply.Err, reply.MaybeRan)
	case reply.Int() == 0:
		return errSuperseded
	}
	return nil
}

// needsSecondRemoval reports whether a late write may bring the marker back before the lock is released.
func (c *markedCall) needsSecondRemoval(next replacement) bool {
	return c.isMarkUncertain && next == replacement{}
}

// retryInBackground replaces the marker unless failure, the error so far, is nil. It then releases the lock. Until then, other
// calls see that this one is running. It returns false if the client is closed.
func (c *markedCall) retryInBackground(ctx context.Context, next replacement, failure error) bool {
	work := func() error {
		err := c.retryReplace(ctx, next, failure)
		c.lock.Object().Svc.ReleaseOrLog(ctx, c.hold)
		if err == nil && c.needsSecondRemoval(next) {
			return c.retryReplace(ctx, next, c.replace(ctx, next))
		}
		return err
	}
	return c.inBackground(failure, work, func(err error) {
		if err != nil {
			c.onLeft(err)
		}
	})
}

// retryReplace repeats replace after the error err.
func (c *markedCall) retryReplace(ctx context.Context, next replacement, err error) error {
	return c.retry(err, func(err error) bool { return !errors.Is(err, errSuperseded) }, func() error { return c.replace(ctx, next) })
}
