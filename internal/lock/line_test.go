package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/watchdog"
)

// A waiter in a Queue whose time was over, and who stays for one more answer, is refused when
// another one of its client gets in. Its place in Redis goes, too.
func TestRefusedWaitersGiveUpTheirPlace(t *testing.T) {
	s := tell(t, "a write")
	s.holds["a"].lease = &watchdog.Lease{}
	s.holds["a"].lease.Extend(time.Now(), time.Minute)
	w := &waiter{kind: &Kind{Queue: &Queue{}}, once: true, spot: "c:o:1", queued: make(chan struct{}), done: make(chan struct{})}
	s.name.line = []*waiter{w}
	s.name.admit()
	<-w.done
	require.ErrorIs(t, w.err, errs.ErrNotAcquired)
	require.Empty(t, s.name.line)
	require.Equal(t, []*waiter{w}, s.name.departed)
}

// The lease of a hold is over, and whoever calls next sees it before the watchdog does: those
// who wait for the hold have to be told.
func TestWaitersHearOfAnEndThatACallerSawFirst(t *testing.T) {
	s := tell(t, "a write")
	n := s.name
	l := &watchdog.Lease{}
	l.Extend(time.Now().Add(-time.Minute), time.Second)
	s.holds["a"].lease = l
	n.ours, n.running, n.kick = true, true, make(chan struct{}, 1)
	n.expire(time.Now())
	require.Empty(t, n.in)
	select {
	case <-n.kick:
	default:
		t.Fatal("nobody looks who is next")
	}
}
