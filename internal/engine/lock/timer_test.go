package lock

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// The operations share the entry's timer, which also fires for a re-entry in between.
func TestEachUnconfirmedOpTimesOutAtItsOwnTime(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		l := s.lock(s.plain)
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		s.setFault(dropCommand)
		took := make(chan time.Duration, 2)
		timed := func(call func() error) {
			startedAt := time.Now()
			if err := call(); !errors.Is(err, errs.ErrUncertain) {
				t.Error(err)
			}
			took <- time.Since(startedAt)
		}
		go timed(func() error { return h.Extend(t.Context(), time.Minute) })
		time.Sleep(700 * time.Millisecond)
		_, err = l.Lock(h.Context())
		require.NoError(t, err)
		time.Sleep(700 * time.Millisecond)
		go timed(func() error { return h.Unlock(t.Context()) })
		require.Equal(t, s.CommandTimeout, <-took)
		require.Equal(t, s.CommandTimeout, <-took)
	})
}
