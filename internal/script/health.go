package script

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// health is what recent commands have shown about the connection to Redis.
type health struct {
	failures      atomic.Int32 // failure bits of all commands since the last reply
	stalled       atomic.Bool  // a grace period has expired since the last reply
	roundTrip     atomic.Int64 // a time.Duration; see nextRoundTrip
	lastRoundTrip atomic.Int64 // a time.Duration: that of the last successful command
	createdAt     time.Time
	lastAnswered  atomic.Int64 // a time.Duration since createdAt: when the last successful command was sent
}

// The bits of health.failures: what failed commands indicate about the connection to the server.
const (
	failNone int32 = iota
	// failTimeout means that a reply didn't arrive in time.
	failTimeout
	// failDisconnect means that a connection broke or couldn't be made, or that the server isn't a master.
	failDisconnect
)

// failureOf returns the failure bit for an error.
func failureOf(err error) int32 {
	timeout, ok := errors.AsType[net.Error](err)
	switch {
	case hasReplyPrefix(err, "READONLY", "MASTERDOWN"), isDial(err) && !errors.Is(err, context.Canceled):
		return failDisconnect // before the next case: a dial timeout matches DeadlineExceeded
	case replyText(err) != "",
		isAny(err, context.Canceled, context.DeadlineExceeded),
		isAny(err, redis.ErrClosed, redis.ErrPoolTimeout, redis.ErrPoolExhausted):
		return failNone // says nothing about the connection
	case ok && timeout.Timeout():
		return failTimeout
	}
	return failDisconnect
}

// failed records a command that got no reply or a temporary error.
func (r *Runner) failed(err error) { r.failures.Or(failureOf(err)) }

// recovered records a successful command, and calls Recovered if it is the first after a failure.
func (r *Runner) recovered() {
	r.stalled.Store(false)
	r.hasSucceeded.Store(true)
	r.workedSinceProbe.Store(true)
	if kinds := r.failures.Swap(failNone); kinds != failNone && r.cfg.Recovered != nil {
		r.cfg.Recovered(kinds&failDisconnect != 0)
	}
}

// recordError records the error of a command, or nil after a reply. A rejection is a reply too.
func (s *server) recordError(err error) {
	if err == nil || classify(err) == rejected {
		s.lastErr.Store(nil)
	} else {
		s.lastErr.Store(new(err))
	}
}

// ServerError returns an ErrUnavailable if the latest command to the server of key has failed or timed out, with no reply
// since. Otherwise it returns nil. It explains a call that ends before a command of its own has failed.
func (r *Runner) ServerError(key string) error {
	if err := r.serverOf(key).lastErr.Load(); err != nil {
		return fmt.Errorf("%w: the latest command to the server failed: %v", errs.ErrUnavailable, Redact(*err)) //nolint:errorlint // the cause belongs to another call
	}
	return nil
}
