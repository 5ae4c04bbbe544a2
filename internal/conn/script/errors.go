package script

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// The classes of a Transport's errors, besides those of package errs.
var (
	// ErrWrongType means that a key holds a value of another Redis type.
	ErrWrongType = errors.New("the key holds another type")
	// ErrMisconfigured means that a reply would be temporary, but that retries won't change it for this client.
	ErrMisconfigured = errors.New("the client's settings don't fit the server")
	// ErrUpstream means that a proxy or service has replied that it can't serve the command now. The error also matches
	// ErrUnavailable, and the command may have run.
	ErrUpstream = errors.New("a proxy or service reports an outage")
	// ErrTransportClosed means that somebody has closed the go-redis client.
	ErrTransportClosed = fmt.Errorf("%w: the underlying go-redis client was closed", errs.ErrClosed)
)

// IsWrongType reports whether err matches ErrWrongType.
func IsWrongType(err error) bool { return errors.Is(err, ErrWrongType) }

// Temporary reports whether a later retry may succeed.
func Temporary(err error) bool {
	return errors.Is(err, errs.ErrUnavailable) && !errors.Is(err, ErrMisconfigured)
}

// MayPass reports whether a loop that runs for the life of a process should keep retrying after err. A denial may
// pass if the loop has worked before, because its settings are then right.
func MayPass(err error, hasWorked bool) bool {
	return Temporary(err) || (hasWorked && errors.Is(err, errs.ErrDenied))
}

// A socket of Windows returns these errors instead of those of package syscall. No other system has such numbers.
const (
	wsaNetReset    syscall.Errno = 10052 // a keep-alive has failed
	wsaConnAborted syscall.Errno = 10053
	wsaConnReset   syscall.Errno = 10054
	wsaTimedOut    syscall.Errno = 10060
	wsaConnRefused syscall.Errno = 10061
)

// IsTimeout reports whether a command got no reply or no connection in time.
func IsTimeout(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) || IsKernelTimeout(err)
}

// IsKernelTimeout reports whether the kernel has given up on the connection.
func IsKernelTimeout(err error) bool {
	return errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, wsaTimedOut)
}

// IsRefusedDial reports whether nothing listened at the address. A server removes its Unix socket when it stops.
func IsRefusedDial(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, wsaConnRefused) || errors.Is(err, syscall.ENOENT)
}

// IsBrokenConn reports whether the other side had closed the connection.
func IsBrokenConn(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, wsaNetReset) || errors.Is(err, wsaConnAborted) || errors.Is(err, wsaConnReset)
}

// CanceledError returns the error of a call that stopped waiting because ctx ended or the client was closed.
// last is the error of the last attempt, or nil.
func (r *Runner) CanceledError(ctx context.Context, last error) error {
	return r.canceledError(ctx, last, ContextError)
}

// CanceledReleaseError is CanceledError for a release. See ReleaseContextError.
func (r *Runner) CanceledReleaseError(ctx context.Context, last error) error {
	return r.canceledError(ctx, last, ReleaseContextError)
}

func (r *Runner) canceledError(ctx context.Context, last error, errorOf func(context.Context) error) error {
	switch {
	case r.Tasks.Context().Err() != nil:
		return errs.WithLastError(errs.ErrClosed, last)
	case context.Cause(ctx) != ErrCommandTimeout: //nolint:errorlint // a cause that wraps it is the error of another call
		return errs.WithLastError(errorOf(ctx), last)
	}
	return cmp.Or(last, ErrNoReply)
}

// ErrCommandTimeout is the context cause of a deadline that this module set. Unlike the caller's deadline, it is
// not reported as context.DeadlineExceeded.
var ErrCommandTimeout = errors.New("timed out waiting for a reply")

// ErrNoReply is the error of a call that timed out without any other failure.
var ErrNoReply = fmt.Errorf("%w: %w", errs.ErrUnavailable, ErrCommandTimeout)

// ErrStalled is the Server.Err of a server whose replies are overdue, while the client keeps waiting to save their connections.
var ErrStalled = fmt.Errorf("%w: timed out waiting for the server, which has stopped replying", errs.ErrUnavailable)

// ContextError returns an error that matches both the error and the cause of a canceled context, except for a cause
// of ErrNotAcquired.
func ContextError(ctx context.Context) error {
	return withCause(ctx.Err(), errs.NotBusy(context.Cause(ctx)))
}

// ReleaseContextError is ContextError for a call that releases or extends something. Its caller reads the outcome from
// the sentinels that the error matches, so the cause of ctx contributes none.
func ReleaseContextError(ctx context.Context) error {
	return withCause(ctx.Err(), errs.NotOurs(context.Cause(ctx)))
}

func withCause(err, cause error) error {
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}
