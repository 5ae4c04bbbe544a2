package holdfasttest_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rquota"
)

// go-redis checks no idle connection on Windows, so a call meets each one that a load balancer has reset.
func TestWindowsCallsSucceedAfterIdleConnectionsWereReset(t *testing.T) {
	const idle = 20
	ctx := t.Context()
	proxy := faultproxy.New(t, holdfasttest.NewServer(t).Addr())
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), PoolSize: 2 * idle})
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	c, err := holdfast.New(rdb, holdfast.WithoutReports())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })

	var hold *holdfast.Hold
	for i, call := range []func(context.Context) error{
		func(ctx context.Context) (err error) { hold, err = c.Lock("a").TryLock(ctx); return err },
		func(ctx context.Context) error { return hold.Unlock(ctx) },
		func(ctx context.Context) error { return c.Semaphore("b").WithDefault(1).TryAcquire(ctx, 1) },
		func(ctx context.Context) error {
			_, err := c.Quota("c", rquota.Rate("calls", 100, time.Hour)).Allow(ctx)
			return err
		},
		c.Ping,
	} {
		conns := make([]*redis.Conn, idle)
		for i := range conns {
			conns[i] = rdb.Conn()
			require.NoError(t, conns[i].Ping(ctx).Err())
		}
		for _, conn := range conns {
			require.NoError(t, conn.Close()) // returns it to the pool
		}
		proxy.Reset()
		require.NoError(t, call(ctx), "call %d", i)
	}
}
