package lock

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Callers share the name's alarm, and each is told at its own time: also if the alarm rings for
// something else in between.
func TestEachChangeWithoutAnAnswerEndsAtItsOwnTime(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		l := s.lock(s.plain)
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		s.setFault(silent)
		took := make(chan time.Duration, 2)
		timed := func(what func() error) {
			began := time.Now()
			if err := what(); !errors.Is(err, errs.ErrUncertain) {
				t.Error(err)
			}
			took <- time.Since(began)
		}
		go timed(func() error { return h.Extend(t.Context(), time.Minute) })
		time.Sleep(700 * time.Millisecond)
		inner, err := l.Lock(h.Context())
		require.NoError(t, err)
		time.Sleep(700 * time.Millisecond)
		go timed(func() error { return inner.Unlock(t.Context()) })
		require.Equal(t, s.CommandTimeout, <-took)
		require.Equal(t, s.CommandTimeout, <-took)
	})
}
