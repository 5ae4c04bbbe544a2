package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Without a channel nobody listens: the time that Redis names, or the poll, tells when to ask.
func TestWithoutChannelTTLAndPollScheduleAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		b := newBench(func(context.Context, string, time.Time) (Outcome, error) {
			n++
			return Outcome{TTL: []time.Duration{time.Hour, 30 * time.Millisecond, -1, 0}[n-1], Granted: n == 4}, nil
		})
		spec := b.blocking("a")
		spec.Channel = ""
		c := b.start(t.Context(), spec)
		time.Sleep(10 * poll)
		synctest.Wait()
		require.True(t, c.done())
		require.NoError(t, c.err)
		at := poll + 30*time.Millisecond + ttlRounding
		require.Equal(t, []time.Duration{0, poll, at, at + poll}, times(b.attempts()))
		_, made := b.subscriptions()
		require.Zero(t, made)
		b.requireIdle(t)
	})
}
