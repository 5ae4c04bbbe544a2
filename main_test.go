package holdfast_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// server is for the examples.
var server *redistest.Server

func TestMain(m *testing.M) {
	redistest.Main(m, func(s *redistest.Server) { server = s })
}

// newClient returns a client on rdb that is closed when the test ends.
func newClient(t testing.TB, rdb redis.UniversalClient, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// connect returns a client of the test's server.
func connect(t testing.TB, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return newClient(t, redistest.For(t).Client(t), opts...)
}

// exists reports whether a key exists.
func exists(t testing.TB, rdb *redis.Client, key string) bool {
	t.Helper()
	n, err := rdb.Exists(context.Background(), key).Result()
	require.NoError(t, err)
	return n == 1
}

const (
	// prompt is how long an immediate event may take on a busy machine.
	prompt = 5 * time.Second
	// never is a lease that outlasts any test.
	never = 10 * time.Minute
)

// eventually polls until cond is true.
func eventually(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	redistest.Eventually(t, cond, "%s", desc)
}
