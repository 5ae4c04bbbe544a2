package holdfast_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestMultiDBClientWorksButIsReportedAsUnsafe(t *testing.T) {
	t.Parallel()
	multi, err := redis.NewMultiDBClient(t.Context(), &redis.MultiDBOptions{Clients: []redis.MultiDBClientConfig{
		{Options: &redis.Options{Addr: redistest.Start(t).Addr()}},
		{Options: &redis.Options{Addr: redistest.Start(t).Addr()}},
	}})
	require.NoError(t, err)
	defer multi.Close()
	type wrapper struct{ redis.UniversalClient }
	for _, rdb := range []redis.UniversalClient{multi, wrapper{multi}} {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
		client, err := holdfast.New(rdb, holdfast.WithLogger(logger), holdfast.WithCommandTimeout(redistest.Hang))
		require.NoError(t, err)
		require.NoError(t, client.Lock("n").Do(t.Context(), func(context.Context) error { return nil }))
		require.NoError(t, client.Ping(t.Context()))
		checks, err := client.Diagnose(t.Context())
		require.NoError(t, err)
		topology := checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "topology" })]
		require.Equal(t, holdfast.CheckWarning, topology.Status)
		require.Contains(t, topology.Detail, "MultiDBClient")
		require.NoError(t, client.Close())
		require.Contains(t, log.String(), "MultiDBClient")
	}
}
