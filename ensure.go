package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/ensure"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/rlock"
)

// Ensure returns a value that only one of all callers in all processes should create, such as a cache entry or a
// refreshed token. load returns the value and true if it exists. create makes the value and stores it where load
// finds it.
//
// Ensure calls load, and returns without contacting Redis if the value exists. Otherwise it acquires the lock with the
// given name, calls load again, and then create. Meanwhile other callers block. When the lock is released, they all
// load the value at once. If create fails or its process dies, one of them takes over.
//
// Concurrent callers with the same client, name and type share the calls of one caller's functions, and get the same
// value. So the name must identify the value, and callers must not modify it.
//
// Canceling ctx ends the wait, but not the creation, because others may be waiting for it. The context of create has the
// values of ctx and is canceled only when the hold ends. Limit it with the option [AtMost]. [Wait] limits the wait for
// another caller's creation, and [Lease] sets a fixed lease. Since load and create may outlive the call, they must not
// capture memory that is reused after it, such as the strings of a fiber request. For the same reason ctx must not be a
// pooled context such as a *gin.Context, or they would read the values of a later request.
//
// While Redis is unavailable, a value that exists is returned as usual. Nothing is created: Ensure keeps retrying as
// Lock does.
//
// A creation that takes over a second is reported as a slow wait, also for the caller that began it. See [Client.Waits].
//
// Errors:
//
//   - The error of load.
//   - The error of create, or [ErrLost] if the hold ends first. Only the caller whose function ran gets that, or its panic.
//   - [ErrNotAcquired] or [ErrUnavailable] if Wait has passed.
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
