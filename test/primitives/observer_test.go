package primitives

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A loss may be noticed only at the release, whose error is often thrown away.
func TestLossAtTheReleaseIsLogged(t *testing.T) {
	t.Parallel()
	var log logBuffer
	c := connect(t, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, redistest.For(t).Client(t).Del(t.Context(), t.Name()).Err())
	require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)
	eventually(t, "the loss is logged", func() bool { return log.count("hold lost") > 0 })
}

func TestNilObserverIsInvalid(t *testing.T) {
	t.Parallel()
	_, err := holdfast.New(redistest.For(t).Client(t), holdfast.WithObserver(nil))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}
