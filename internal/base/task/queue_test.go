package task

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestQueueContinuesAfterGoexit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		hasRun := false
		q.Add(runtime.Goexit)
		q.Add(func() { hasRun = true })
		q.Flush(time.Minute)
		synctest.Wait()
		require.True(t, hasRun)
	})
}
