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

func TestOnceReportsOnlyItsOwnReleaseFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		run := func(job func(*holdfasttest.Server) error) error {
			server := holdfasttest.NewServer(t)
			return schedule.Once(server.Client(), "n", func(context.Context) error { return job(server) }, logTo(new(strings.Builder)))(t.Context())
		}
		own := run(func(s *holdfasttest.Server) error { s.Down(); return nil })
		require.ErrorIs(t, own, holdfast.ErrReleaseFailed)

		lost := run(func(s *holdfasttest.Server) error { s.Down(); time.Sleep(time.Minute); return nil })
		require.ErrorIs(t, lost, holdfast.ErrLost)
		require.NotErrorIs(t, lost, holdfast.ErrReleaseFailed)

		down := holdfasttest.NewServer(t)
		down.Down()
		for _, nested := range []error{
			run(func(*holdfasttest.Server) error { return own }),
			run(func(s *holdfasttest.Server) error { s.Down(); return own }),
			schedule.Once(down.Client(), "n", func(context.Context) error { return own }, schedule.RunAnyway(), logTo(new(strings.Builder)))(t.Context()),
		} {
			require.ErrorIs(t, nested, holdfast.ErrUnavailable)
			require.NotErrorIs(t, nested, holdfast.ErrReleaseFailed)
		}
	})
}
