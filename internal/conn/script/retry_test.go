package script

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffEndsWithTheRestartPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		delay := func(pauseEnd time.Time) time.Duration {
			b := Backoff(MaxBackoff)
			return b.Next(now, RestartError{PauseEnd: pauseEnd})
		}
		require.Equal(t, time.Millisecond, delay(now.Add(time.Millisecond)))
		require.Zero(t, delay(now.Add(-time.Millisecond)), "the pause has ended since the reply")
		for _, pauseEnd := range []time.Time{{}, now.Add(time.Second)} {
			require.InDelta(t, MaxBackoff*3/4, delay(pauseEnd), float64(MaxBackoff/4), "the usual backoff")
		}
	})
}
