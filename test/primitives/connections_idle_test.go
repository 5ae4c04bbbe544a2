package primitives

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// nat dials connections that it can drop silently, after which writes go nowhere.
type nat struct {
	epoch atomic.Int64 // an increment drops all connections
	lost  atomic.Int64 // scripts that were written to dropped connections
}

func (n *nat) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &natConn{Conn: conn, nat: n, made: n.epoch.Load()}, nil
}

type natConn struct {
	net.Conn
	nat  *nat
	made int64
}

func (c *natConn) Write(b []byte) (int, error) {
	if c.nat.epoch.Load() == c.made {
		return c.Conn.Write(b)
	}
	if bytes.Contains(b, []byte("eval")) {
		c.nat.lost.Add(1)
	}
	return len(b), nil
}

// SetReadDeadline applies only to a connection that was dropped, so that no reply is too slow.
func (c *natConn) SetReadDeadline(t time.Time) error {
	if c.nat.epoch.Load() == c.made {
		return nil
	}
	return c.Conn.SetReadDeadline(t)
}

// SetWriteDeadline does nothing, for the same reason.
func (*natConn) SetWriteDeadline(time.Time) error { return nil }

// fillPools leaves several idle connections in both pools of a client, as a busy time does.
func fillPools(t *testing.T, rdb *redis.Client) {
	t.Helper()
	const idle = 6
	ctx, admin := t.Context(), redis.NewClient(&redis.Options{Addr: rdb.Options().Addr})
	defer admin.Close()
	done := make(chan error, 2*idle)
	for range idle {
		go func() { done <- rdb.BLPop(ctx, 0, "gate").Err() }()
		go func() {
			_, err := rdb.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.BLPop(ctx, 0, "gate").Err() })
			done <- err
		}()
	}
	eventually(t, "all commands block", func() bool {
		return admin.InfoMap(ctx, "clients").Item("Clients", "blocked_clients") == "12"
	})
	require.NoError(t, admin.RPush(ctx, "gate", make([]any, 2*idle)...).Err())
	for range 2 * idle {
		require.NoError(t, redistest.Receive(t, done, "a blocked command returns"))
	}
}

// Each dead connection costs a read timeout, so a call must not try a second one.
func TestOneTimeoutDiscardsDeadIdleConnectionsOfANode(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	n := new(nat)
	rdb := redistest.StartCluster(t, 1).Client(t, func(o *redis.ClusterOptions) {
		o.Dialer, o.ReadTimeout, o.Protocol, o.PoolSize = n.dial, 300*time.Millisecond, 2, 20
	})
	node, err := rdb.MasterForKey(t.Context(), "n")
	require.NoError(t, err)
	l := newClient(t, rdb, holdfast.WithoutReports()).Lock("n")
	nothing := func(context.Context) error { return nil }
	require.NoError(t, l.Do(t.Context(), nothing))
	fillPools(t, node)
	n.epoch.Add(1)
	require.NoError(t, l.Do(t.Context(), nothing, holdfast.Wait(redistest.Hang)))
	require.EqualValues(t, 1, n.lost.Load())
}
