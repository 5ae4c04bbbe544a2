package rlimiter

import (
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Release returns n permits by removing the oldest grants from the window, whichever client acquired
// them. With [PerClient], it uses this client's window. If the window holds fewer than n permits, Release
// removes them all. It sends the release even if ctx is already done.
//
// Release permits only within the interval after acquiring them. After that they have already become
// available again, so Release would remove the grants of other callers, and the rate could be exceeded.
// The same holds for a release that an outage delays for that long.
//
// If Release removes the grant of a canceled Acquire that is being undone at that moment, a permit
// stays unavailable for one interval.
//
// Errors:
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first
//   - ErrUnavailable: the release has not been sent yet
//   - ErrInvalid: n is below 1 or above 2^32-1; no rate is set; the name is invalid; or the key holds
//     another kind of value
//   - ErrDenied, ErrClosed
//
// After ErrUncertain or ErrUnavailable, the release continues in the background, where it removes at most 200
// grants. The release is dropped if Redis denies a retry, or if the client is closed first. It is also dropped if an
// attempt may have reached Redis, and no reply follows within ten minutes. The client then [logs]
// "a release may not have reached Redis".
//
// [logs]: https://github.com/holdfast-go/holdfast/blob/main/docs/logs.md#other-errors
func (l *Limiter) Release(ctx context.Context, n int64) error {
	const opName = "release permits of limiter"
	if err := l.validatePermits(opName, n); err != nil {
		return err
	}
	subject := l.subject(ctx, n)
	for {
		op := numbered.Operation{Verb: "release", Args: script.ArgsOf(n), OnCancel: numbered.Deliver}
		reply, err := l.obj.Mutate(ctx, opName, l.passOn(op))
		switch {
		case errors.Is(err, errs.ErrUncertain), errors.Is(err, errs.ErrUnavailable):
			l.obj.Svc.Notify.Emit(hold.Released{Subject: subject, Err: err})
			return err
		case err != nil:
			return err
		case reply.N == codeNoRate:
			return l.noRateError(opName)
		}
		if reply.N <= codeRemainingBase {
			l.obj.Svc.Notify.Emit(hold.Released{Subject: subject})
			return nil
		}
		n = reply.N - codeRemainingBase
	}
}
