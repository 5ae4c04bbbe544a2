package watchdog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
)

type holder struct{ ended []error }

func (h *holder) LeaseEnded(_ *Lease, why error) { h.ended = append(h.ended, why) }

func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &holder{}
		l := &Lease{Holder: h}
		asked := time.Now()
		require.True(t, l.Extend(asked, time.Second))
		end := asked.Add(time.Second - lease.Margin(time.Second))
		require.Equal(t, end, l.Deadline())
		require.True(t, l.Extend(asked, time.Millisecond))
		require.Equal(t, end, l.Deadline(), "a deadline never moves back")

		require.False(t, l.Passed(end.Add(-1)))
		require.True(t, l.Passed(end))
		require.False(t, l.Expire(end.Add(-1), errs.ErrLost))
		require.True(t, l.Expire(end, errs.ErrLost))
		require.True(t, l.Expire(end, errs.ErrLost))
		l.Lose(errs.ErrLost)
		require.Len(t, h.ended, 1, "told once")
		require.False(t, l.Extend(end, time.Hour), "what is over stays over")
	})
}

// A lease that was released is over without a loss.
func TestClosedLeaseIsNoLoss(t *testing.T) {
	h := &holder{}
	l := &Lease{Holder: h}
	l.Extend(time.Now(), time.Millisecond)
	l.Close()
	require.True(t, l.Over())
	require.True(t, l.Expire(time.Now().Add(time.Hour), errs.ErrLost))
	require.Empty(t, h.ended)
}
