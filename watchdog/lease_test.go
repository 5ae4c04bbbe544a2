package watchdog

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

type holder struct{ ended []error }

func (h *holder) LeaseEnded(_ *Lease, cause error) { h.ended = append(h.ended, cause) }

func TestLeaseEndsOnceAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &holder{}
		l := &Lease{Holder: h}
		sentAt := time.Now()
		require.True(t, l.Extend(sentAt, time.Second))
		end := sentAt.Add(time.Second - lease.Margin(time.Second))
		require.Equal(t, end, l.Deadline())
		require.True(t, l.Extend(sentAt, time.Millisecond))
		require.Equal(t, end, l.Deadline(), "a deadline never moves back")

		require.False(t, l.Passed(end.Add(-1)))
		require.True(t, l.Passed(end))
		require.False(t, l.Expire(end.Add(-1), errs.ErrLost))
		require.True(t, l.Expire(end, errs.ErrLost))
		require.True(t, l.Expire(end, errs.ErrLost))
		l.Lose(errs.ErrLost)
		require.Len(t, h.ended, 1, "notified once")
		require.False(t, l.Extend(end, time.Hour), "an ended lease can't be extended")
	})
}

// A closed lease has ended, but reports no loss.
func TestClosedLeaseIsNoLoss(t *testing.T) {
	h := &holder{}
	l := &Lease{Holder: h}
	l.Extend(time.Now(), time.Millisecond)
	l.Close()
	require.True(t, l.Over())
	require.True(t, l.Expire(time.Now().Add(time.Hour), errs.ErrLost))
	require.Empty(t, h.ended)
}

// With only the required fields set, the watchdog neither spins nor panics at the first failure.
func TestMinimalConfigWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks, verdicts := task.NewGroup(), make(chan Verdict, 2)
		defer tasks.Wait()
		defer tasks.Stop()
		verdicts <- Renewed
		verdicts <- Renewed
		close(verdicts) // Unknown from then on
		w := New(Config{Tasks: tasks, Renew: func(context.Context, []*Lease) []Result {
			return []Result{{Verdict: <-verdicts, Err: errs.ErrUnavailable}}
		}})
		l := &Lease{Renew: true}
		l.Extend(time.Now(), leaseTime)
		w.Keep(l)
		sleep(45 * time.Second)
		require.False(t, l.Over())
		sleep(10 * time.Second)
		require.True(t, l.Over())
	})
}
