package core

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/drain"
)

// LeaveQueues blocks until the tickets of canceled waiters are removed and all offers are followed up, because other
// clients rely on both. It gives up when ctx is canceled or at the deadline, and waits only a few round trips for a reply,
// unless permits could be lost.
func (s *Services) LeaveQueues(ctx context.Context, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for ctx.Err() == nil {
		wasFollowingUp := s.Scheduler.FollowingUp() != nil
		patience := s.Runner.GraceTime()
		if s.Numbered.IsSending() { // an undo may have to wait for a WAIT and its connection, and a new one may not be had
			patience = drain.LeaveTimeout
		}
		s.Drain.WaitIdle(ctx, patience)
		finished := s.Scheduler.FollowingUp()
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
