package holdfast

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/result"
	"github.com/holdfast-go/holdfast/rlock"
)

func init() {
	result.ServicesOf = func(client any) *core.Services { return client.(*Client).services }
}

// Result is what [Client.Idempotent] returns.
type Result struct {
	// Value is what the function returned, in this call or an earlier one.
	Value []byte
	// Replayed reports that Value comes from an earlier call.
	Replayed bool
}

// Idempotent calls fn and stores its result. If an earlier call with the same name has already stored a result,
// Idempotent returns that result without calling fn. Use it for messages and requests that may arrive more than once.
// For HTTP requests, use the middleware holdfasthttp.Idempotency, which is built on it. For a value that you keep in
// your own store, such as a cache entry, use [Ensure].
//
// fn runs under the lock with the given name, and gets the hold's context. Its result is stored for the duration keep
// before the lock is released, and only if the lock is still held. If fn returns an error, panics or calls
// runtime.Goexit, nothing is stored, and the next call runs fn again. The same is true after a crash or a lost lock.
// All keys that Idempotent creates expire.
//
// By default Idempotent doesn't wait for a call that is still running. The options are those of Locker.TryLock. With
// [Wait], all waiting calls return the result as soon as it is stored. If fn fails, one of the waiting calls takes
// over.
//
// While Redis is unavailable, fn is not called. If Redis fails after fn has returned, the client keeps the lock and
// retries storing the result in the background, for up to one lease or until the lock is lost. The retries use the
// values of ctx, so ctx must not be a pooled context such as a *gin.Context.
//
// [Client.Shutdown] cancels the context of fn, and waits up to the command timeout for its result. After that it leaves
// the lock to expire.
//
// Errors:
//
//   - [ErrNotAcquired] if another call is running, or if the caller holds the lock with that name.
//   - The error of fn. That can be the ErrNotAcquired of another lock; NotAcquiredError.Name tells which lock was busy.
//   - [ErrLost], [ErrUncertain] or another error if storing the result failed. Result.Value is then still the value
//     that fn returned.
//   - [ErrNotReplicated] if too few replicas acknowledge a stored result within the command timeout. The result is then
//     not replayed.
//   - [ErrInvalid] if fn is nil, or keep is less than a millisecond.
//   - The other errors of TryLock.
func (c *Client) Idempotent(ctx context.Context, name string, keep time.Duration,
	fn func(context.Context) ([]byte, error), opts ...rlock.Option,
) (Result, error) {
	if fn == nil {
		return Result{}, errs.Invalid("Idempotent %s: the function is nil", errs.Quote(name))
	}
	if err := lease.Check(keep, "time to keep the result"); err != nil {
		return Result{}, err
	}
	c.services.Setup.CheckUnit(core.KeepTime, keep)
	l := rlock.PlainLock(c.services, name)
	out, err := result.Do(ctx, l, &c.results, lease.Round(keep), fn, hold.CallSiteAt(1), opts)
	return Result(out), errs.NotDone(err)
}
