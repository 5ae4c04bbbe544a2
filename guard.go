package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/rlock"
)

// Guard returns a function that calls fn while holding the lock named key(request). Calls with the same key
// therefore run one at a time, across all processes.
//
// The returned function blocks until it has the lock, its context is canceled, or the [Wait] option times out.
// The [Lease] option sets a fixed lease. fn receives Hold.Context, which is canceled if the lock is lost. The lock
// is released after fn returns or panics, so a transaction that fn commits is covered by it.
//
// If the lock can't be acquired, the function returns that error without calling fn. Otherwise it returns the
// results of fn. It adds these errors, as [rlock.Locker.Do] does:
//
//   - [ErrLost] if the lock was lost before fn returned.
//   - The error of a failed release, unless the client has [WithoutReleaseErrors]. If fn has succeeded, that error
//     matches [ErrReleaseFailed], and the result of fn is valid.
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
		err = l.Do(ctx, func(ctx context.Context) (err error) {
			resp, err = fn(ctx, req)
			return err
		}, hold.CallSiteAt(1).AddTo(opts)...)
		return resp, err
	}
}
