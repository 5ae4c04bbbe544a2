package script

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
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
