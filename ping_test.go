package holdfast_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Ping names each problem that would keep locks from working.
func TestPingReportsProblems(t *testing.T) {
	s := redistest.Start(t, "--requirepass", "secret", "--maxmemory", "100mb")
	admin := s.Client(t, func(o *redis.Options) { o.Password = "secret" })
	as := func(user, password string) *holdfast.Client {
		return newClient(t, s.Client(t, func(o *redis.Options) { o.Username, o.Password = user, password }), holdfast.WithCommandTimeout(time.Second))
	}
	good := as("", "secret")
	require.NoError(t, good.Ping(t.Context()))
	keys, err := admin.Keys(t.Context(), "*").Result()
	require.NoError(t, err)
	require.Empty(t, keys, "nothing is left")

	require.ErrorIs(t, as("", "wrong").Ping(t.Context()), holdfast.ErrDenied)
	acl := func(rules ...any) {
		require.NoError(t, admin.Do(t.Context(), append([]any{"acl", "setuser", "u", "reset", "on", ">p", "~*"}, rules...)...).Err())
	}
	acl("+@all", "&other")
	require.ErrorContains(t, as("u", "p").Ping(t.Context()), "may not PUBLISH")
	acl("+@all", "-subscribe", "&*")
	err = as("u", "p").Ping(t.Context())
	require.ErrorIs(t, err, holdfast.ErrDenied)
	require.ErrorContains(t, err, "subscribe")
	acl("+@all", "-hset", "&*")
	require.ErrorContains(t, as("u", "p").Ping(t.Context()), "HSET")
	acl("+@all", "-info", "&*")
	require.NoError(t, as("u", "p").Ping(t.Context()))

	require.NoError(t, admin.ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru").Err())
	require.ErrorIs(t, good.Ping(t.Context()), holdfast.ErrEvicts)
	require.NoError(t, admin.Do(t.Context(), "replicaof", "127.0.0.1", "1").Err())
	err = good.Ping(t.Context())
	require.ErrorIs(t, err, holdfast.ErrUnavailable)
	require.ErrorContains(t, err, "READONLY")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, good.Ping(ended), context.Canceled)
}
