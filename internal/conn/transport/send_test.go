package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// closableConn accepts no command once isClosed is set, like a TLS connection of package dial.
type closableConn struct {
	net.Conn
	isClosed *atomic.Bool
}

func (c closableConn) SetWriteDeadline(t time.Time) error {
	if c.isClosed.Load() {
		return ErrClosedIdle
	}
	return c.Conn.SetWriteDeadline(t)
}

// withClosedConns returns a transport whose pool is full of connections that the server has closed.
func withClosedConns(t *testing.T, cfg Config) *Transport {
	t.Helper()
	const size = 8
	var isClosed atomic.Bool
	rdb := redistest.Start(t).Client(t, func(o *redis.Options) {
		o.PoolSize, o.PipelinePoolSize = size, -1
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil || isClosed.Load() {
				return conn, err
			}
			return closableConn{conn, &isClosed}, nil
		}
	})
	conns := make([]*redis.Conn, size)
	for i := range conns {
		conns[i] = rdb.Conn()
		require.NoError(t, conns[i].Ping(t.Context()).Err())
	}
	for _, conn := range conns {
		require.NoError(t, conn.Close())
	}
	require.EqualValues(t, size, rdb.PoolStats().IdleConns)
	isClosed.Store(true)
	return transportOn(t, rdb, cfg)
}

var increment = script.NewCall(script.New("increment", "return redis.call('INCRBY', KEYS[1], ARGV[1])"), []string{"n"}, "1")

// With an attempt and a backoff for each, they would outlast the timeout of a quorum's member, and much of a lease.
func TestClosedIdleConnectionsCostNoAttempt(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(context.Context, *Transport) []script.Reply{
		"one call": func(ctx context.Context, tr *Transport) []script.Reply {
			return []script.Reply{tr.Once(ctx, increment)}
		},
		"renewals": func(ctx context.Context, tr *Transport) []script.Reply {
			return tr.Batch(ctx, []script.Call{increment, increment}, redistest.Hang)
		},
		"many calls": func(ctx context.Context, tr *Transport) []script.Reply {
			replies := make([]script.Reply, 100)
			task.Each(len(replies), len(replies), func(i int) error {
				replies[i] = tr.Once(ctx, increment)
				return nil
			})
			return replies
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			replies := send(t.Context(), withClosedConns(t, Config{}))
			var want, got []int64
			for i, r := range replies {
				require.NoError(t, r.Err)
				require.False(t, r.Resent, "a missing lock would count as released")
				want, got = append(want, int64(i+1)), append(got, r.Val.(int64))
			}
			require.ElementsMatch(t, want, got, "each has run once")
		})
	}
}

func TestRenewalAfterClosedIdleConnectionsHasItsOwnWaitAndReportsTheDisconnect(t *testing.T) {
	t.Parallel()
	var wasDisconnected atomic.Bool
	cfg := Config{Recovered: wasDisconnected.Store}
	cfg.Replicas = Replicas{Mode: FixedReplicas, N: 1, Timeout: time.Millisecond}
	renewal := increment.Replicated(func(any) bool { return true })
	replies := withClosedConns(t, cfg).Batch(t.Context(), []script.Call{renewal}, redistest.Hang)
	require.ErrorIs(t, replies[0].Err, errs.ErrNotReplicated, "the server has no replica")
	require.True(t, wasDisconnected.Load(), "the subscription may lead to an old primary")
}

func TestCanceledReadIsNotQueuedAgain(t *testing.T) {
	t.Parallel()
	tr := withClosedConns(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	get := redis.NewStringCmd(ctx, "get", "n")
	tr.sendRead(ctx, tr.serverOf("n"), "n", false, get)
	require.ErrorIs(t, get.Err(), ErrClosedIdle)
}
