package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/watchdog"
)

func TestFinalTryThatALocalHoldBlocksGivesUpItsTicket(t *testing.T) {
	s, now := newHoldTree(t, "a write"), time.Now()
	s.holds["a"].lease = &watchdog.Lease{}
	s.holds["a"].lease.Extend(now, time.Minute)
	w := &waiter{req: request{kind: &Kind{Queue: &Queue{}}}, mode: waitFinalTry, ticket: &ticket{id: "c:o:1"}, done: make(chan struct{})}
	s.entry.waiters = []*waiter{w}
	s.entry.admitLocked(now)
	<-w.done
	require.ErrorIs(t, w.err, errs.ErrNotAcquired)
	require.Empty(t, s.entry.waiters)
	require.Equal(t, []*waiter{w}, s.entry.active.tickets.toDequeue)
}
