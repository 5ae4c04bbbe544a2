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

// Idempotent calls fn and stores its result for the duration keep. If an earlier call with the same name has stored a
// result, Idempotent returns that instead. Use it for messages that may arrive more than once. For HTTP, use
// holdfasthttp.Idempotency, and for a value in your own store, [Ensure].
//
// fn runs under the lock with the given name, and gets the hold's context. If fn fails or panics, the process crashes
// or the lock is lost, nothing is stored, and the next call runs fn again. The options are those of Locker.TryLock, so
// only with [Wait] does a call wait for one that is running.
//
// While Redis is unavailable, fn isn't called. If Redis fails after fn, the client retries storing the result for up to
// a lease, with the values of ctx. So ctx must not be pooled, as a *gin.Context is.
//
// Errors:
//
//   - [ErrNotAcquired] if another call is running, or if the caller holds the lock with that name.
//   - The error of fn. That can be the ErrNotAcquired of another lock; NotAcquiredError.Name tells which lock was busy.
//   - [ErrLost], [ErrUncertain] or another error if storing the result failed. Result.Value is still the value of fn.
//   - [ErrNotReplicated] if too few replicas acknowledge a stored result, which is then not replayed.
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
