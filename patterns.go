package holdfast

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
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
// If the value exists, Ensure doesn't contact Redis. Otherwise it acquires the lock with the given name, calls load
// again, and calls create if the value is still missing. Other callers block meanwhile, and one of them takes over if
// create fails or its process dies. While Redis is unavailable, nothing is created, and Ensure keeps retrying as Lock
// does.
//
// Concurrent calls with the same client, name and type are combined, as with singleflight. So the name must identify
// the value, and callers must not modify the value.
//
// [Wait] limits the retries during an outage and the wait for another caller's creation, but not the caller's own
// creation. If a creation takes more than a second, it is reported as a slow wait, even for the caller that is creating
// the value.
//
// Canceling ctx ends the call, but not the creation. [AtMost] limits the creation; without that option, it is canceled ten
// minutes after its caller has left. Because the creation
// continues, load and create may outlive the call. They must not capture memory that is reused, such as the strings of
// a fiber request. Likewise, ctx must not be a pooled context such as a *gin.Context.
//
// [Client.Shutdown] lets the creation go on for up to 10 s, and then cancels it. A lost
// lock cancels it at once. Some steps must finish once they have begun, such as rotating a token and storing the new one. Inside
// create, give only such a step context.WithTimeout(context.WithoutCancel(ctx), d). Keep d well below AtMost and the lease, or two
// creations can run at once.
//
// Errors:
//
//   - The error of load. Combined calls share that error, unless the caller whose load failed has left. Then the next
//     caller loads.
//   - The error of create, or [ErrLost] if the hold ends before create returns. Only the caller whose create ran gets
//     these errors. If create panics, only that caller gets the panic.
//   - [ErrNotAcquired] or [ErrUnavailable] if the time set by Wait has elapsed.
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
	l := c.locks().PlainLock(name)
	if err := l.Object().Validate(ctx, "ensure"); err != nil {
		return none, err
	}
	c.services.Setup.CheckOptions(&options)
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
type Result struct {
	// Value is what the function returned, in this call or an earlier one.
	Value []byte
	// Replayed reports that Value comes from an earlier call.
	Replayed bool
}

// Idempotent calls fn and stores its result for the duration keep. If an earlier call with the same name has stored a
// result, Idempotent returns that instead. Use it for messages that may arrive more than once. For HTTP, use
// holdfasthttp.Idempotency. For a value in your own store, use [Ensure]. If senders choose their own keys, put the
// sender's account into the name too. Otherwise one account can get the result of another.
//
// fn runs under the lock with the given name. The options are those of Locker.TryLock. So if another
// call with the same name is running, Idempotent waits for it only if you pass [Wait].
//
// Every success of fn is stored, even if the hold has ended meanwhile. So if fn is interrupted before its work is done, it must
// return an error. If fn fails or panics, or the process crashes, nothing is stored, and the next call runs fn again.
//
// Once fn has begun, its context ends 10 s after ctx, so Idempotent can return that late. The context also ends after
// [Client.Shutdown] has waited for up to 10 s. It ends at once if the call's own hold, or a hold or permit around it, is lost or released.
// Take a permit or another lock around Idempotent, not inside fn, where its loss would turn finished work into an error.
//
// While Redis is unavailable, fn isn't called. Once fn has succeeded, Idempotent waits for the result to be stored, for up to
// the command timeout, even if ctx ends sooner. If Redis or its replicas don't confirm that, it still returns the result and
// nil. The client then keeps the lock for up to one lease, and keeps trying to store the result until keep has passed or the client
// is closed. So call [Client.Shutdown] before the process exits: it retries at once, and returns [ErrUncertain] if the result isn't
// stored within about the command timeout. Without the lock, the client gives up if Redis refuses the write, or if over 64 MiB of
// results are waiting. It logs an error for each result that it gives up, and a duplicate runs fn again. The retries use the values
// of ctx, so ctx must not be a pooled context such as a *gin.Context.
//
// If an outage outlasts the lease, a retry in another process can start before the result is stored. A result is never replaced.
// If the lock was lost and another call has stored a different result, Idempotent returns that
// result, and logs that the work has run twice. It logs an equal result too, unless its own command got no reply and may have stored it.
//
// Errors:
//
//   - [ErrNotAcquired] if another call is running.
//   - The error of fn. That can be the ErrNotAcquired of another lock; NotAcquiredError.Name tells which lock was busy.
//   - [ErrLost] or [ErrClosed], in addition to the error of fn, if the hold had ended or Shutdown had canceled fn.
//   - [ErrDenied] if Redis refuses to store the result. Result.Value is still the value of fn.
//   - [ErrNotReplicated] if the call finds a stored result, but too few replicas acknowledge that result. The call then
//     returns this error instead of the result.
//   - [ErrEvicts] if there is no result, and the server has evicted keys and may do so again. If the server doesn't
//     report its policy, that lasts from a rise of its count of evicted keys until ten minutes pass without a rise. See
//     [WithoutEvictionCheck].
//   - [ErrInvalid] if fn is nil, if keep is less than a millisecond or lacks its unit, or if the caller is inside a lock or an
//     Idempotent of that name.
//   - The other errors of TryLock.
func (c *Client) Idempotent(ctx context.Context, name string, keep time.Duration,
	fn func(context.Context) ([]byte, error), opts ...rlock.Option,
) (Result, error) {
	if fn == nil {
		return Result{}, errs.Invalid("Idempotent %s: the function is nil", errs.Quote(name))
	}
	if err := lease.CheckKept(keep, "time to keep the result"); err != nil {
		return Result{}, err
	}
	c.services.Setup.CheckUnit(core.KeepTime, keep)
	out, err := result.Do(ctx, c, c.locks().PlainLock(name), result.Request{Func: fn, Keep: keep, Site: hold.CallSiteAt(1), Options: opts, OutlastsCaller: true})
	return Result(out), err
}
