package script

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// Enter is throttle.Gate.Enter at the gate for new work on key.
func (r *Runner) Enter(t *throttle.Turn, key string, work throttle.Work, wake chan<- struct{}) bool {
	gate := t.Gate()
	if gate == nil {
		gate = r.Server(key).Gate(work.Grants)
	}
	return gate.Enter(t, work, wake)
}

// awaitTurn blocks until the turn of a call starts. It returns false if ctx ends or the client is closed first.
func (r *Runner) awaitTurn(ctx context.Context, t *throttle.Turn, c *Call) bool {
	work := throttle.WorkOf(ctx, time.Time{})
	work.Grants = c.IsGrant != nil
	if r.Enter(t, c.Keys[0], work, nil) {
		return true
	}
	wake := make(chan struct{}, 1)
	if r.Enter(t, c.Keys[0], work, wake) {
		return true
	}
	select {
	case <-wake:
		return true
	case <-ctx.Done():
	case <-r.Tasks.Done():
	}
	t.Cancel()
	return false
}

// Outcome returns the reply as throttle.Turn.Done takes it.
func (r *Reply) Outcome() throttle.Outcome {
	switch {
	case r.Err == nil:
		return throttle.Outcome{Result: throttle.Replied, SentAt: r.LeftAt}
	case IsTimeout(r.Err):
		return throttle.Outcome{Result: throttle.TimedOut, SentAt: r.LeftAt}
	}
	return throttle.Outcome{Result: throttle.Failed}
}
