package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/rlock"
)

// Guard wraps fn so that it runs while holding the lock key(request): one at a time per
// key, over all processes. It waits as Lock does, or as long as Wait says; Lease gives
// a fixed lease. fn gets Hold.Context, which ends when the lock is lost. The lock is
// released after fn has returned, so after the commit of a transaction inside it, also
// if fn panics.
//
// An acquisition that fails is its error, with fn not called. Otherwise the
// answer is fn's, and so is the error, joined with that of the release if there
// is one: ErrLost if the lock didn't last as long as fn ran, ErrUncertain if only
// the release got no answer.
func Guard[Req, Resp any](c *Client, key func(Req) string, fn func(context.Context, Req) (Resp, error), opts ...rlock.Option) func(context.Context, Req) (Resp, error) {
	if c == nil || key == nil {
		return GuardWith[Req, Resp](nil, fn, opts...)
	}
	return GuardWith(func(req Req) rlock.Locker { return c.Lock(key(req)) }, fn, opts...)
}

// GuardWith is Guard for any kind of lock: the one that lock returns for a request. With a
// FencedLock fn finds its token by rlock.FromContext(ctx). A nil lock is ErrInvalid.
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
