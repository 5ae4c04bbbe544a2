package holdfast

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/feature/ensure"
	"github.com/holdfast-go/holdfast/internal/feature/result"
	"github.com/holdfast-go/holdfast/rlock"
)

// DoValue is the method Do of a lock or an expirable semaphore, for a function that returns a value. It blocks as Do does, and returns
// the same errors. If fn has run, DoValue returns its value, also together with [ErrLost].
func DoValue[T any](ctx context.Context, l interface {
	Do(ctx context.Context, fn func(context.Context) error, opts ...LockOption) error
}, fn func(context.Context) (T, error), opts ...LockOption,
) (value T, err error) {
	if errs.IsNil(l) || fn == nil {
		return value, errs.Invalid("DoValue was given a nil lock or function")
	}
	err = l.Do(ctx, func(ctx context.Context) (err error) {
		value, err = fn(ctx)
		return err
	}, hold.CallSiteAt(1).AddTo(opts)...)
	return value, err
}

// Guard returns a function that calls fn while holding the lock named key(request). Calls with the same key
// therefore run one at a time, across all processes.
//
// The returned function blocks until it has the lock, its context is canceled, or the [Wait] option times out.
// The [Lease] option sets a fixed lease. fn receives Hold.Context, which is canceled if the lock is lost. The lock
// is released after fn returns or panics, so a transaction that fn commits is covered by it.
//
// If the lock can't be acquired, the function returns that error without calling fn. Otherwise it returns the
// results of fn. As [rlock.Locker.Do] does, it adds [ErrLost] if the lock was lost before fn returned, and only logs a
// release that fails. [Client.Shutdown] cancels fn, and waits for it.
func Guard[Req, Resp any](c *Client, key func(Req) string, fn func(context.Context, Req) (Resp, error), opts ...rlock.Option) func(context.Context, Req) (Resp, error) {
	if c == nil || key == nil {
		return GuardWith[Req, Resp](nil, fn, opts...)
	}
	return GuardWith(func(req Req) rlock.Locker { return c.Lock(key(req)) }, fn, opts...)
}

// GuardWith is like [Guard] but works with any kind of lock. It calls lock to get the lock for each request, and
// returns [ErrInvalid] if the result is nil. With a FencedLock, fn gets its hold and token from [rlock.FromContext].
//
//	holdfast.GuardWith(func(r Transfer) rlock.Locker { return client.FencedLock("account:" + r.From) }, transfer)
func GuardWith[Req, Resp any](lock func(Req) rlock.Locker, fn func(context.Context, Req) (Resp, error), opts ...rlock.Option) func(context.Context, Req) (Resp, error) {
	return func(ctx context.Context, req Req) (resp Resp, err error) {
		if lock == nil || fn == nil {
			return resp, errs.Invalid("Guard or GuardWith was given a nil client or function")
		}
		if err := checkContext(ctx, "Guard"); err != nil {
			return resp, err
		}
		l := lock(req)
		if errs.IsNil(l) {
			return resp, errs.Invalid("the lock function of GuardWith returned nil; return a lock for every request")
		}
		return DoValue(ctx, l, func(ctx context.Context) (Resp, error) { return fn(ctx, req) }, hold.CallSiteAt(1).AddTo(opts)...)
	}
}

// Ensure loads a value, or creates it if it is missing, with only one caller across all processes creating it at a
// time. Use it for a cache entry or a refreshed token. load returns the value and true if it exists. create makes the
// value and stores it where load finds it.
//
// Ensure contacts Redis only if the value is missing. It then acquires the named lock, calls load again, and calls
// create if necessary. Other callers block, and one of them takes over if create fails or its process dies. While Redis
// is unavailable, nothing is created, and Ensure keeps retrying. [Wait] limits the retries and the wait for another
// caller's creation, but not the caller's own creation.
//
// Concurrent calls with the same client, name and type are combined, as with singleflight. So the name must identify
// the value, and callers must not modify the value.
//
// Canceling ctx ends the call, but the creation goes on for ten minutes, or until [AtMost]. So ctx must not be pooled, as
// a *gin.Context is, and the functions must not capture reused memory. Shutdown and a lost lock can [interrupt a creation].
//
// Errors:
//
//   - The error of load. Combined calls share that error, unless the caller whose load failed has left. Then the next
//     caller loads.
//   - The error of create, or [ErrLost] if the hold ends before create returns. Only the caller whose create ran gets
//     these errors, or its panic.
//   - [ErrNotAcquired] or [ErrUnavailable] when Wait ends.
//   - [ErrInvalid] for a nil argument or the option AtLeast.
//   - The errors of Lock.
//
// [interrupt a creation]: https://github.com/holdfast-go/holdfast/blob/main/docs/guide/patterns.md#compute-a-value-once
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
	l := c.locks().PlainLock(name)
	if err := l.Object().Validate(ctx, "ensure"); err != nil {
		return none, err
	}
	c.services.Notify.Setup.CheckOptions(&options)
	value, found, err := load(ctx)
	if err != nil {
		return none, err
	}
	if found {
		return value, nil
	}
	options.CallSite = hold.CallSiteAt(1)
	value, err = ensure.Await(ctx, &c.flights, l, options, load, create)
	return value, err
}

// Result is what [Client.Idempotent] returns.
//
// # How a result is stored
//
// Every success of the function is stored, even if the hold has ended meanwhile. Idempotent waits for that for up to
// the command timeout, even if its context ends sooner. If Redis or its replicas don't confirm the write, Idempotent
// still returns the result and nil.
//
// The client then keeps the lock for up to one lease, and retries until the time to keep the result has passed or the
// client is closed. So call [Client.Shutdown] before the process exits: it retries at once, and returns [ErrUncertain]
// if the result isn't stored within about the command timeout. The retries use the values of the call's context, which
// therefore must not be a pooled context such as a *gin.Context.
//
// Once it no longer has the lock, the client gives up if Redis refuses the write, or if over 64 MiB of results are
// waiting. It logs an error for each result that it gives up, and a duplicate runs the function again.
//
// # If the work runs twice
//
// If an outage outlasts the lease, a duplicate in another process can start before the result is stored. A result is
// never replaced. If the lock was lost and another call has stored a different result, Idempotent returns that result,
// and logs that the work has run twice. It logs an equal result too, unless its own command got no reply and may have
// stored that result.
type Result struct {
	// Value is what the function returned, in this call or an earlier one.
	Value []byte
	// Replayed reports that Value comes from an earlier call.
	Replayed bool
}

// Idempotent calls fn and stores its result for the duration keep. A later call with the same name returns that result
// instead. Use it for messages that may arrive more than once. If senders choose their keys, put the sender's account
// into the name, or accounts can get each other's results.
//
// Idempotent acquires the named lock as TryLock does, so it waits for a running call only with [Wait]. While Redis is
// unavailable, fn isn't called.
//
// The context of fn ends 10 s after ctx, and nested calls add up their 10 s. It also ends when [Client.Shutdown] stops
// waiting, or when its own or an enclosing hold or permit ends. If that interrupts the work, fn must return an error.
// After an error, a panic or a crash, the next call runs fn again.
//
// After a success, Idempotent waits up to the command timeout to store the result, and continues in the background. So
// pass no pooled context such as a *gin.Context, and call Shutdown before exiting. [Result] says how fn can run twice.
//
// Errors:
//
//   - [ErrNotAcquired] if another call is running. Its Name tells which lock was busy.
//   - The error of fn, with [ErrLost] or [ErrClosed] if the hold had ended or Shutdown had canceled fn.
//   - [ErrDenied] if Redis refuses to store the result. Result.Value is still set.
//   - [ErrNotReplicated] instead of a stored result that too few replicas acknowledge.
//   - [ErrEvicts] if there is no result, and the server [evicts keys].
//   - [ErrInvalid] if fn is nil, keep is below a millisecond or lacks its unit, or the caller is inside a lock or an
//     Idempotent of that name.
//   - The other errors of TryLock.
//
// [evicts keys]: https://github.com/holdfast-go/holdfast/blob/main/docs/setup.md#if-redis-evicts-keys
func (c *Client) Idempotent(ctx context.Context, name string, keep time.Duration,
	fn func(context.Context) ([]byte, error), opts ...rlock.Option,
) (Result, error) {
	if fn == nil {
		return Result{}, errs.Invalid("Idempotent %s: the function is nil", errs.Quote(name))
	}
	if err := lease.CheckKept(keep, "time to keep the result"); err != nil {
		return Result{}, err
	}
	c.services.Notify.Setup.CheckUnit(notify.KeepTime, keep)
	out, err := result.Do(ctx, c, c.locks().PlainLock(name), result.Request{Func: fn, Keep: keep, Site: hold.CallSiteAt(1), Options: opts, OutlastsCaller: true})
	return Result(out), err
}
