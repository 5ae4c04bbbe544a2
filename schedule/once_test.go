package schedule_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/reused"
	"github.com/holdfast-go/holdfast/schedule"
)

func TestOnceKeepsReusedName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := holdfasttest.NewServer(t)
		once := reused.Pass("n", func(name string) func(context.Context) error {
			return schedule.Once(server.Client(), name, func(context.Context) error { return nil })
		})
		require.NoError(t, once(t.Context()))
		require.EqualValues(t, 1, server.Redis().Exists(t.Context(), "n").Val())
	})
}

func TestOnceSucceedsIfOnlyItsReleaseFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		run := func(outage time.Duration) error {
			server := holdfasttest.NewServer(t)
			return schedule.Once(server.Client(), "n", func(context.Context) error {
				server.Down()
				time.Sleep(outage)
				return nil
			}, logTo(new(strings.Builder)))(t.Context())
		}
		require.NoError(t, run(0))
		require.ErrorIs(t, run(time.Minute), holdfast.ErrLost)
	})
}
