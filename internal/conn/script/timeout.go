package script

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// ShortTimeout is the timeout of an inline command, and the least timeout of WithShortTimeout.
const ShortTimeout = 50 * time.Millisecond

// WithShortTimeout returns c with a short timeout, for a caller that prefers a retry to a long wait. The timeout is
// the longest of waited, 50 ms and twice the last round trip. It returns c unchanged once the caller has waited
// 250 ms, or if commands wait for replicas.
func (r *Runner) WithShortTimeout(c Call, waited time.Duration) Call {
	if waited < 5*ShortTimeout && r.Server(c.Keys[0]).Need() == 0 {
		c.Timeout = max(ShortTimeout, waited, 2*time.Duration(r.lastRoundTrip.Load()))
	}
	return c
}

// A timeout is for a server that doesn't reply. A call that only waits for its turn behind others doesn't time out.

// Postpone returns the deadline of a call on key that has the given timeout. The timeout starts again with each reply
// that arrives while calls wait for their turn. lastErr is that of the last command on key. Unless it is nil or a
// timeout, which a busy server causes too, the call doesn't just wait for its turn, and keeps its deadline.
func (r *Runner) Postpone(key string, deadline time.Time, timeout time.Duration, lastErr error) time.Time {
	if lastErr != nil && !IsTimeout(lastErr) {
		return deadline
	}
	return task.Later(deadline, r.MovedAt(key).Add(timeout))
}

// callTimeout is the timer of a deadline that Postpone moves.
type callTimeout struct {
	mu      sync.Mutex
	timer   *time.Timer // nil once it is stopped
	lastErr error
}

// startTimeout calls cancel with ErrCommandTimeout at the deadline of c.
func (r *Runner) startTimeout(c *Call, deadline time.Time, cancel context.CancelCauseFunc) *callTimeout {
	t, timeout := &callTimeout{}, time.Until(deadline)
	key, extend := c.Keys[0], (*Runner).Postpone
	if c.OutlastsPause {
		extend = (*Runner).GrantDeadline
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(timeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if left := time.Until(extend(r, key, deadline, timeout, t.lastErr)); left > 0 && t.timer != nil {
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
