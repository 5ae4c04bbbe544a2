package lock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Each inner hold has its own 10 ms: one that began just before those of another are over isn't
// told to Redis for that, and one that stays is told in time.
func TestOnlyAnInnerHoldThatStaysIsTold(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		l := s.lock(s.plain)
		outer, err := l.Lock(t.Context())
		require.NoError(t, err)
		before := s.sent()
		for range 100 {
			inner, err := l.Lock(outer.Context())
			require.NoError(t, err)
			time.Sleep(700 * time.Microsecond)
			require.NoError(t, inner.Unlock(t.Context()))
		}
		require.Equal(t, before, s.sent())

		stays, err := l.Lock(outer.Context())
		require.NoError(t, err)
		time.Sleep(shortStay - time.Microsecond)
		_, err = l.Lock(stays.Context()) // a younger one doesn't put it off
		require.NoError(t, err)
		require.Equal(t, before, s.sent())
		time.Sleep(time.Microsecond)
		synctest.Wait()
		require.Equal(t, before+1, s.sent())
		require.Equal(t, 3, s.calls[before].Writes)
	})
}
