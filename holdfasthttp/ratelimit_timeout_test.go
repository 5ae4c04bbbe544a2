package holdfasthttp

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// In a flood, the timer runs as late as the goroutine that reads the reply. That delay must not count against Redis.
func TestLateStepCountsAsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		timer := silenceTimer{timeout: timeout, watches: make(map[*silenceWatch]struct{}), isRunning: true} // the test runs the first step
		ctx, stop := timer.watch(t.Context(), new(signsOfLife))
		defer stop()
		time.Sleep(10 * timeout)
		start := time.Now()
		timer.step()
		<-ctx.Done()
		require.Equal(t, timeout-timeout/silenceSteps, time.Since(start))
	})
}
