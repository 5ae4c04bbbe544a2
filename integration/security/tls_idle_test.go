package security

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// With TLS go-redis doesn't notice that an idle connection was closed, and it tries only four.
func TestTLSReadsSurviveClosedIdleConnections(t *testing.T) {
	t.Parallel()
	const idle = 10
	server := redistest.Start(t)
	addr, cfg := server.ListenTLS(t)
	for name, read := range map[string]func(context.Context, *holdfast.Client) error{
		"IsLocked":  func(ctx context.Context, c *holdfast.Client) error { return errOf(c.Lock("n").IsLocked(ctx)) },
		"Count":     func(ctx context.Context, c *holdfast.Client) error { return errOf(c.Latch("n").Count(ctx)) },
		"Available": func(ctx context.Context, c *holdfast.Client) error { return errOf(c.Semaphore("n").Available(ctx)) },
		"Inspect":   func(ctx context.Context, c *holdfast.Client) error { return errOf(c.Inspect(ctx, "n")) },
		"Locks": func(ctx context.Context, c *holdfast.Client) (err error) {
			for _, failure := range c.Locks(ctx, "*") {
				err = errors.Join(err, failure)
			}
			return err
		},
	} {
		rdb := redis.NewClient(&redis.Options{Addr: addr, TLSConfig: cfg, ReadTimeout: redistest.Hang, PoolSize: idle})
		c, err := holdfast.New(rdb, holdfast.WithCommandTimeout(redistest.Hang))
		require.NoError(t, err)
		fillPools(t, server, rdb, idle)
		require.NoError(t, server.Client(t).ClientKillByFilter(t.Context(), "skipme", "yes").Err())
		require.NoError(t, read(t.Context(), c), name)
		require.NoError(t, errors.Join(c.Close(), rdb.Close()))
	}
}

func errOf[T any](_ T, err error) error { return err }

// fillPools leaves n idle connections in both pools of rdb.
func fillPools(t *testing.T, server *redistest.Server, rdb *redis.Client, n int) {
	ctx, done := t.Context(), make(chan error)
	for range n {
		go func() { done <- rdb.BLPop(ctx, 0, "list").Err() }()
		go func() {
			done <- errOf(rdb.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.BLPop(ctx, 0, "list").Err() }))
		}()
	}
	admin := server.Client(t)
	redistest.Eventually(t, func() bool {
		return admin.InfoMap(ctx, "clients").Item("Clients", "blocked_clients") == strconv.Itoa(2*n)
	}, "all connections are in use")
	for range 2 * n {
		require.NoError(t, admin.RPush(ctx, "list", 1).Err())
		require.NoError(t, <-done)
	}
}
