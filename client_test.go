package holdfast_test

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// New returns ErrInvalid for a Ring and for every kind of nil client.
func TestNewRejectsUnsupportedClients(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": redistest.For(t).Addr()}})
	defer ring.Close()
	_, err := holdfast.New(ring)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.ErrorContains(t, err, "Ring")
	_, err = holdfast.New(struct{ redis.UniversalClient }{ring})
	require.ErrorContains(t, err, "Ring")
	var (
		none       redis.UniversalClient
		client     *redis.Client
		cluster    *redis.ClusterClient
		noRing     *redis.Ring
		nilClients = map[string]redis.UniversalClient{"nil": none, "client": client, "cluster": cluster, "ring": noRing}
	)
	for desc, rdb := range nilClients {
		t.Run(desc, func(t *testing.T) {
			_, err := holdfast.New(rdb)
			require.ErrorIs(t, err, holdfast.ErrInvalid)
		})
	}
}

// This is the recipe of ExampleNew_rotatingCredentials.
func TestHoldSurvivesRotatedCredentials(t *testing.T) {
	t.Parallel()
	ctx, admin := t.Context(), redistest.For(t).Client(t)
	var token atomic.Int64
	current := func() string { return "token" + strconv.FormatInt(token.Load(), 10) }
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "app", "on", ">"+current(), "~*", "&*", "+@all").Err())
	c := clienttest.New(t, redistest.For(t).Client(t, func(o *redis.Options) {
		o.CredentialsProviderContext = func(context.Context) (string, string, error) { return "app", current(), nil }
	}))
	h, err := c.Lock("name").Lock(ctx)
	require.NoError(t, err)

	old := current()
	token.Add(1)
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "app", ">"+current(), "<"+old).Err())
	require.NoError(t, admin.ClientKillByFilter(ctx, "user", "app").Err())
	require.NoError(t, h.Unlock(ctx))
}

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
