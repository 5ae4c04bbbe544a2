package fence

import (
	"log"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// It isn't parallel, because it redirects the default logger.
func TestKeepFenceWarnsOnceOfAMissingUnit(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warnOfUnit = sync.Once{}
	for _, d := range []time.Duration{0, time.Second, 30 * 24 * time.Hour, 30 * dayInMillis, 30 * dayInMillis} {
		require.NoError(t, KeepFence(d)(&Values{}))
	}
	require.ErrorContains(t, KeepFence(14*dayInMillis)(&Values{}), "lacks its unit")
	require.Equal(t, 1, strings.Count(logged.String(), "may lack its unit"))
	require.Contains(t, logged.String(), "KeepFence is 2.592s")
}
