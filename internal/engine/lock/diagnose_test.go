package lock

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The time counts from the start of the wait, not from the start of the hold.
func TestWaitForLocalHoldIsLoggedAfterTenSeconds(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		log := &redistest.Diary{}
		s.Notify.Log = slog.New(slog.NewTextHandler(log, nil))
		l := s.lock(s.plain)
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(report.Stuck / 2)
		start(func() (hold.Impl, error) { return l.Lock(t.Context()) })
		_, err = l.Lock(h.Context()) // makes the timer fire earlier as well
		require.NoError(t, err)
		synctest.Sleep(report.Stuck - time.Millisecond)
		require.Empty(t, log.String())
		synctest.Sleep(time.Millisecond)
		require.Contains(t, log.String(), "waiting for another hold of this process")
	})
}

// The warning about an ordinary wait must not suppress the one about a call that waits for itself.
func TestEachDeadlockWarningHasItsOwnRateLimit(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		log := &redistest.Diary{}
		s.Notify.Log = slog.New(slog.NewTextHandler(log, nil))
		l := s.lock(s.plain)
		outer, err := l.Lock(t.Context())
		require.NoError(t, err)
		_, err = l.Lock(outer.Context())
		require.NoError(t, err)
		for _, ctx := range []context.Context{t.Context(), outer.Context(), t.Context(), outer.Context()} {
			start(func() (hold.Impl, error) { return l.Lock(ctx) })
			synctest.Sleep(report.Stuck)
		}
		require.Equal(t, 1, strings.Count(log.String(), "waiting for another hold of this process"))
		require.Equal(t, 1, strings.Count(log.String(), "waiting for itself?"))
	})
}
