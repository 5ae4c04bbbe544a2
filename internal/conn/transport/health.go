package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// health is what recent commands have shown about the connection to Redis.
type health struct {
	failures     atomic.Int32 // failure bits of all commands since the last reply
	timing       script.Timing
	createdAt    time.Time
	lastAnswered atomic.Int64 // a time.Duration since createdAt: when the last successful command was sent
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
		return failDisconnect
	case isSocketTimeout(err): // before the next case: it may match DeadlineExceeded
		return failTimeout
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
func (t *Transport) failed(err error) { t.failures.Or(failureOf(err)) }

// recovered records a successful command, and calls Recovered if it is the first after a failure.
func (t *Transport) recovered() {
	t.timing.RecordReply()
	t.hasSucceeded.Store(true)
	t.workedSinceProbe.Store(true)
	if kinds := t.failures.Swap(failNone); kinds != failNone && t.cfg.Recovered != nil {
		t.cfg.Recovered(kinds&failDisconnect != 0)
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

// Err implements script.Server.
func (s *server) Err() error {
	if err := s.lastErr.Load(); err != nil {
		return fmt.Errorf("%w: the latest command to the server failed: %v", errs.ErrUnavailable, Redact(*err)) //nolint:errorlint // the cause belongs to another call
	}
	if s.isStalled() {
		return script.ErrStalled
	}
	if err := s.Pause(); err != nil {
		return err
	}
	return s.slowWaitErr()
}

// Pause implements script.Server.
func (s *server) Pause() error {
	switch {
	case s.restarts.IsPaused(time.Now()):
		return script.ErrRestarted
	case s.replicas != nil && s.replicas.Need() > 0 && s.replicas.Status().IsSilent:
		return fmt.Errorf("%w: %s", script.ErrSilentReplica, whenGivenUp)
	}
	return nil
}

// repliedLocked records a reply to b. A WAIT that has timed out is no progress, however many calls wait.
func (s *server) repliedLocked(now time.Time, b *batch) {
	callsWait := s.isBackloggedLocked(now, plain) || s.isBackloggedLocked(now, replicated) || s.isBackloggedLocked(now, readOnly)
	for _, gate := range s.gates {
		callsWait = gate.Replied(now, now.Sub(b.sentAt)) || callsWait
	}
	if callsWait && !b.replication.hasTimedOut() {
		s.movedAt = now
	}
}

// recordPause records that the server has answered a grant that doesn't count because of a pause.
func (s *server) recordPause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pausedAt = time.Now()
	s.unservedLocked(s.pausedAt)
}

// PausedAt implements script.Server.
func (s *server) PausedAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pausedAt
}

// unservedLocked keeps the gates from taking an outage for an overload.
func (s *server) unservedLocked(now time.Time) {
	for _, gate := range s.gates {
		gate.Unserved(now)
	}
}

func (s *server) lastMoved() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.movedAt
}

// MovedAt implements script.Transport.
func (t *Transport) MovedAt(key string) time.Time {
	at := t.defaultServer.lastMoved() // the call may be older than a cluster's topology
	if key != "" {
		return task.Later(at, t.serverOf(key).lastMoved())
	}
	t.nodesMu.Lock()
	defer t.nodesMu.Unlock()
	for _, s := range t.nodes {
		at = task.Later(at, s.lastMoved())
	}
	return at
}
