package notify

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// gatedWriter blocks until its gate is closed.
type gatedWriter struct {
	strings.Builder
	entered, gate chan struct{}
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		close(w.entered)
		<-w.gate
	}
	return w.Builder.Write(p)
}

func TestRecordsBeyondTheBacklogAreDroppedAndCounted(t *testing.T) {
	w := &gatedWriter{entered: make(chan struct{}), gate: make(chan struct{})}
	s := New(Config{Log: slog.New(slog.NewTextHandler(w, nil))}, nil)
	s.Log.With("name", "a").Warn("first")
	<-w.entered
	for range 1<<16 + 3 {
		s.Log.Debug("below the handler's level")
	}
	close(w.gate)
	s.Flush(time.Now().Add(time.Minute))

	lines := strings.Split(strings.TrimSpace(w.String()), "\n")
	require.Len(t, lines, 2)
	require.Contains(t, lines[0], "msg=first name=a")
	require.Contains(t, lines[1], `log records were dropped because the handler is too slow"`)
	require.Contains(t, lines[1], "records=3")
}
