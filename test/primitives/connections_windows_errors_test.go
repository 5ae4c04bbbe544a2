package primitives

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// resetConn fails as a socket of Windows does, once the number of resets has changed. go-redis can't check it while it is idle.
type resetConn struct {
	net.Conn
	errno        syscall.Errno
	resets       *atomic.Int64
	resetsAtDial int64
}

func (c resetConn) Write(p []byte) (int, error) {
	if c.resets.Load() != c.resetsAtDial {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: os.NewSyscallError("wsasend", c.errno)}
	}
	return c.Conn.Write(p)
}

func TestSocketErrorsOfWindowsAreBrokenConnections(t *testing.T) {
	t.Parallel()
	for _, errno := range []syscall.Errno{10052, 10053, 10054} {
		var resets atomic.Int64
		const idle = 20
		rdb := redistest.For(t).Client(t, func(o *redis.Options) {
			o.PoolSize, o.MaxRetries = 2*idle, -1
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				return resetConn{conn, errno, &resets, resets.Load()}, err
			}
		})
		c := clienttest.New(t, rdb)
		conns := make([]*redis.Conn, idle)
		for i := range conns {
			conns[i] = rdb.Conn()
			require.NoError(t, conns[i].Ping(t.Context()).Err())
		}
		for _, conn := range conns {
			require.NoError(t, conn.Close()) // returns it to the pool
		}
		resets.Add(1)
		require.NoError(t, c.Ping(t.Context()), "error %d", errno)
		require.True(t, script.IsBrokenConn(os.NewSyscallError("wsarecv", errno)))
	}
	require.True(t, script.IsTimeout(os.NewSyscallError("wsarecv", syscall.Errno(10060))))
}
