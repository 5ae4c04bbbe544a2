package notify

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

func TestStoredLimitIsLoggedOnceAnHourPerLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := &Notifier{Log: slog.New(slog.NewTextHandler(&log, nil))}
		for i := range 1000 {
			s.WarnStoredLimit(StoredLimit{Kind: "limiter", Name: strconv.Itoa(i)})
		}
		s.WarnStoredLimit(StoredLimit{Kind: "semaphore", Site: hold.CallSiteAt(0)})
		require.Equal(t, 2, strings.Count(log.String(), "\n"))

		time.Sleep(time.Hour)
		s.WarnStoredLimit(StoredLimit{Kind: "limiter"})
		require.Contains(t, log.String(), "suppressed=999")
	})
}
