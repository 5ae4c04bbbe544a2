package drain

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// LeaveTimeout is how long a client that closes spends on the queues of the names that it has used.
const LeaveTimeout = time.Second

// LeaveQueues blocks until the tickets of canceled waiters are removed and all offers are followed up, because other
// clients rely on both. It gives up when ctx is canceled or at the deadline, and waits only a few round trips for a reply,
// unless permits could be lost.
func (s *State) LeaveQueues(ctx context.Context, deadline time.Time, runner *script.Runner, scheduler *sched.Scheduler, operations *numbered.Client) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for ctx.Err() == nil {
		wasFollowingUp := scheduler.FollowingUp() != nil
		patience := runner.GraceTime()
		if operations.IsSending() { // an undo may have to wait for a WAIT and its connection, and a new one may not be had
			patience = LeaveTimeout
		}
		s.WaitIdle(ctx, patience)
		finished := scheduler.FollowingUp()
		if finished == nil && !wasFollowingUp {
			return
		} else if finished == nil { // its command may have been submitted only now
			continue
		}
		select {
		case <-finished:
		case <-ctx.Done():
		}
	}
}
