package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/ensure"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/rlock"
)

// Ensure loads a value, or creates it if it is missing, with only one caller across all processes creating it at a
// time. Use it for values such as a cache entry or a refreshed token. load returns the value and true if it exists.
// create makes the value and stores it where load finds it. To have Redis store the result of a request, use
// [Client.Idempotent] instead.
//
// Ensure calls load, and returns without contacting Redis if the value exists. Otherwise it acquires the lock with the
// given name, calls load again, and then create. Meanwhile other callers block. When the lock is released, they all
// load the value at once. If create fails or its process dies, one of the waiting callers takes over.
//
// Concurrent calls with the same client, name and type are combined, as with singleflight: after its first load, a call
// may use the load and create of another caller, and get the same value. So the name must identify the value, and
// callers must not modify the value.
//
// Canceling ctx ends the wait, but not the creation, because others may be waiting for it. The context of create has
// the values of ctx and is canceled only when the hold ends. Limit the time of a creation with the option [AtMost].
// [Wait] limits the wait for another caller's creation, and [Lease] sets a fixed lease. Since load and create may
// outlive the call, they must not capture memory that is reused after it, such as the strings of a fiber request. For
// the same reason ctx must not be a pooled context such as a *gin.Context, or the functions would read the values of a
// later request.
//
// While Redis is unavailable, a value that exists is returned as usual. Nothing is created: Ensure keeps retrying as
// Lock does.
//
// A creation that takes over a second is reported as a slow wait, even for the caller that started it. See
// [Client.Waits].
//
// Errors:
//
//   - The error of load.
//   - The error of create, or [ErrLost] if the hold ends first. Only the caller whose create ran gets these errors. If
//     create panics, Ensure panics in that caller.
//   - [ErrNotAcquired] or [ErrUnavailable] if the time set by Wait has elapsed.
//   - [ErrDeadlock] if the wait is the victim of a deadlock; see [WithDeadlockBreaking].
//   - [ErrInvalid] for a nil argument or the option AtLeast.
//   - The other errors of Lock.
func Ensure[T any](ctx context.Context, c *Client, name string,
	load func(context.Context) (T, bool, error), create func(context.Context) (T, error), opts ...rlock.Option,
) (T, error) {
	var none T
	if c == nil || load == nil || create == nil {
		return none, errs.Invalid("Ensure was given a nil client or function")
	}
	options, err := hold.ParseOptions(opts)
	if err != nil {
		return none, err
	}
	if options.MinHold > 0 {
		return none, errs.Invalid("ensure %s: a minimum hold time would keep others from taking over; omit the AtLeast option", errs.Quote(name))
	}
	l := rlock.PlainLock(c.services, name)
	if err := l.Object().Validate(ctx, "ensure"); err != nil {
		return none, err
	}
	c.services.Setup.CheckOptions(&options)
	value, found, err := load(ctx)
	if err != nil {
		return none, errs.NotDone(err)
	}
	if found {
		return value, nil
	}
	options.CallSite = hold.CallSiteAt(1)
	value, err = ensure.Await(ctx, &c.flights, l, options, load, create)
	return value, errs.NotDone(err)
}
