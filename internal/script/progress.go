package script

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

// A timeout is for a server that doesn't reply. A call that only waits for its turn behind others doesn't time out.

// repliedLocked records a reply to a batch that was sent at sentAt.
func (s *server) repliedLocked(now, sentAt time.Time) {
	callsWait := s.isJammedLocked(now, plain) || s.isJammedLocked(now, replicated) || s.isJammedLocked(now, query)
	for _, gate := range s.gates {
		callsWait = gate.Replied(now, now.Sub(sentAt)) || callsWait
	}
	if callsWait {
		s.movedAt = now
	}
}

func (s *server) lastMoved() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.movedAt
}

// Postpone returns the deadline of a call on key that has the given timeout. The timeout starts again with each reply
// that arrives while calls wait for their turn. lastErr is that of the last command on key. Unless it is nil or a
// timeout, which a busy server causes too, the call doesn't just wait for its turn, and keeps its deadline.
func (r *Runner) Postpone(key string, deadline time.Time, timeout time.Duration, lastErr error) time.Time {
	if lastErr != nil && !isTimeout(lastErr) {
		return deadline
	}
	for _, s := range [...]*server{r.serverOf(key), r.fallback} { // the call may be older than a cluster's topology
		deadline = later(deadline, s.lastMoved().Add(timeout))
	}
	return deadline
}

// callTimeout is the timer of a deadline that Postpone moves.
type callTimeout struct {
	mu      sync.Mutex
	timer   *time.Timer // nil once it is stopped
	lastErr error
}

// startTimeout calls cancel with ErrCommandTimeout at the deadline of a call on key.
func (r *Runner) startTimeout(key string, deadline time.Time, cancel context.CancelCauseFunc) *callTimeout {
	t, timeout := &callTimeout{}, time.Until(deadline)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(timeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if left := time.Until(r.Postpone(key, deadline, timeout, t.lastErr)); left > 0 && t.timer != nil {
			t.timer.Reset(left)
		} else {
			cancel(ErrCommandTimeout)
		}
	})
	return t
}

func (t *callTimeout) setLastErr(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastErr = err
}

func (t *callTimeout) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
	t.timer = nil
}

// MovedSince reports whether any server has replied since t while calls waited for their turn.
func (r *Runner) MovedSince(t time.Time) bool {
	r.nodesMu.Lock()
	defer r.nodesMu.Unlock()
	for _, s := range r.nodes {
		if s.lastMoved().After(t) {
			return true
		}
	}
	return r.fallback.lastMoved().After(t)
}

func isTimeout(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
