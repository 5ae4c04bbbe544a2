package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/ensure"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/rlock"
)

// Ensure loads a value, or creates it if it is missing, with only one caller across all processes creating it at a
// time. Use it for a cache entry or a refreshed token. load returns the value and true if it exists. create makes the
// value and stores it where load finds it.
//
// If the value exists, Ensure doesn't contact Redis. Otherwise it acquires the lock with the given name, calls load
// again, and then create. Other callers block meanwhile, and one of them takes over if create fails or its process
// dies. While Redis is unavailable, nothing is created.
//
// Concurrent calls with the same client, name and type are combined, as with singleflight. So the name must identify
// the value, and callers must not modify the value.
//
// [Wait] limits only the wait for another caller's creation. Canceling ctx ends the call, but not the creation; limit
// that with [AtMost]. So load and create may outlive the call. They must not capture memory that is reused, such as the
// strings of a fiber request, and ctx must not be pooled, as a *gin.Context is.
//
// Errors:
//
//   - The error of load.
//   - The error of create, or [ErrLost] if the hold ends first. Only the caller whose create ran gets these errors, or
//     its panic.
//   - [ErrInvalid] for a nil argument or the option AtLeast.
//   - The errors of Lock.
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
