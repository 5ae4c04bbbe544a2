package notify

import (
	"log"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// It isn't parallel, because it replaces the default logger.
func TestDefaultLogDoesNotGrowWithTheNumberOfNames(t *testing.T) {
	s := New(Config{}, nil)
	var shown strings.Builder
	defer log.SetFlags(log.Flags())
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&shown, nil)))

	site := hold.CallSiteAt(0)
	for name := range 10_000 {
		s.Log.With("name", name).WithGroup("hold").Error("lost", "age", 1)
		s.Log.Warn("slow wait", "name", name)
		s.WarnAboutCode(site, "waiting for itself?", "name", name)
	}
	s.Flush(time.Now().Add(time.Minute))

	lines := strings.Split(strings.TrimSpace(shown.String()), "\n")
	require.Len(t, lines, 2)
	require.Contains(t, lines[0], "msg=lost name=0 hold.age=1")
	require.Contains(t, lines[1], `msg="waiting for itself?" name=0`)
}
