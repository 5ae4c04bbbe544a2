package script

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"time"
)

// maxInFlight is how many commands of callers a client has in flight to one server; renewals don't count.
// Redis runs them in about 100 ms. Without a limit, those at the end of a burst would time out on a healthy server, and be sent again.
const maxInFlight = 1000

// Backlog makes the commands for one server wait in order while maxInFlight others await their replies.
type Backlog struct {
	inFlight chan struct{}             // a semaphore
	movedAt  atomic.Pointer[time.Time] // of the last reply that arrived while inFlight was full
}

func (r *Runner) backlog(key string) *Backlog {
	server := r.Server(key)
	b, ok := r.backlogs.Load(server)
	if !ok {
		b, _ = r.backlogs.LoadOrStore(server, &Backlog{inFlight: make(chan struct{}, maxInFlight)})
	}
	return b.(*Backlog)
}

// Admit blocks until a command for key may be sent. The caller then builds the command, so that its deadlines count from
// now, makes one attempt, and calls Done on the result. Once the client is closed, Admit doesn't block and may return nil.
func (r *Runner) Admit(key string) *Backlog {
	b := r.backlog(key)
	select {
	case b.inFlight <- struct{}{}:
		return b
	default:
	}
	select {
	case b.inFlight <- struct{}{}:
		return b
	case <-r.cfg.Tasks.Done():
		return nil
	}
}

// admitBy is Admit for a caller that gives up when ctx is canceled, or if the backlog stands still for as long as it
// has until the deadline. The new deadline leaves an admitted caller all of that time.
func (r *Runner) admitBy(ctx context.Context, key string, deadline time.Time) (*Backlog, time.Time) {
	b := r.backlog(key)
	select {
	case b.inFlight <- struct{}{}:
		return b, deadline
	default:
	}
	for timeout := time.Until(deadline); time.Now().Before(deadline); deadline = r.Postpone(key, deadline, timeout, nil) {
		select {
		case b.inFlight <- struct{}{}:
			return b, r.Postpone(key, deadline, timeout, nil)
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
			return nil, deadline
		case <-r.cfg.Tasks.Done():
			return nil, deadline
		}
	}
	return nil, deadline
}

// Done records the end of an attempt, and admits the next command. b may be nil.
func (b *Backlog) Done(reply Reply) {
	if b == nil {
		return
	}
	if reply.Err == nil && len(b.inFlight) == maxInFlight {
		b.movedAt.Store(new(time.Now()))
	}
	<-b.inFlight
}

// Postpone returns the deadline of a call on key that has the given timeout. The timeout is for a server that doesn't
// reply, so it starts again whenever the backlog moves. lastErr is that of the last command on key. Unless it is nil or a
// timeout, which a busy server causes too, the call doesn't just wait for its turn, and keeps its deadline.
func (r *Runner) Postpone(key string, deadline time.Time, timeout time.Duration, lastErr error) time.Time {
	if lastErr != nil && !errors.Is(lastErr, os.ErrDeadlineExceeded) && !errors.Is(lastErr, context.DeadlineExceeded) {
		return deadline
	}
	if at := r.backlog(key).movedAt.Load(); at != nil && at.Add(timeout).After(deadline) {
		return at.Add(timeout)
	}
	return deadline
}

// BacklogMovedSince reports whether the backlog of any server has moved since t.
func (r *Runner) BacklogMovedSince(t time.Time) bool {
	for _, b := range r.backlogs.Range {
		if at := b.(*Backlog).movedAt.Load(); at != nil && at.After(t) {
			return true
		}
	}
	return false
}
