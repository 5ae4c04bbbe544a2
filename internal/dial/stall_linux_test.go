package dial

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/transport"
)

func TestWhichURLsGetTheStallTimeout(t *testing.T) {
	t.Parallel()
	const usual, short = 30 * time.Second, 29 * time.Second
	for _, c := range []struct {
		url         string
		lease, want time.Duration
	}{
		{"rediss://h", short, stallTimeout},
		{"rediss+cluster://h?dial_timeout=1s", usual, stallTimeout},
		{"rediss+sentinel://h?master=m", usual, stallTimeout},
		{"rediss://h?max_active_conns=2", usual, stallTimeout},
		{"rediss://h?max_active_conns=2", short, 0},
		{"rediss://h?pool_size=1&pipeline_pool_size=1", short, 0},
		{"rediss://h?read_timeout=1500ms", usual, 0},
		{"rediss://h?read_timeout=0", usual, 0},
		{"redis://h", usual, 0},
	} {
		u, err := ParseURL(c.url)
		require.NoError(t, err)
		assert.Equal(t, c.want, StallTimeout(u, c.lease), "%s, %v", c.url, c.lease)
	}
}

func TestOnlyTheStallTimeoutSetsTheSocketOption(t *testing.T) {
	t.Parallel()
	for stall, want := range map[time.Duration]time.Duration{0: 0, stallTimeout: 1300 * time.Millisecond} {
		conn, _ := connectTLS(t, "rediss", "", Defaults{Private: true, ReadTimeout: 1500 * time.Millisecond, StallTimeout: stall})
		require.NoError(t, conn.(*checkedConn).socket.Control(func(fd uintptr) {
			got, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout)
			assert.NoError(t, err)
			assert.EqualValues(t, want.Milliseconds(), got)
		}))
	}
}

// endedConn is a connection that the kernel has given up on.
type endedConn struct {
	net.Conn
	hasReported bool
}

func (c *endedConn) Read([]byte) (int, error) {
	if c.hasReported {
		return 0, io.EOF
	}
	c.hasReported = true
	return 0, &net.OpError{Op: "read", Err: syscall.ETIMEDOUT}
}

func TestEveryReadReportsTheKernelsTimeout(t *testing.T) {
	t.Parallel()
	conn := &checkedConn{Conn: &endedConn{}}
	for range 2 {
		_, err := conn.Read(make([]byte, 1))
		require.True(t, script.IsTimeout(err), err)
	}
}

func TestSentinelsAndTheSlotMapDontGetTheStallTimeout(t *testing.T) {
	t.Parallel()
	hung := redistest.Start(t)
	require.NoError(t, hung.TryPause())
	for _, url := range []string{"redis+sentinel://" + hung.Addr() + "?master=m", "redis+cluster://" + hung.Addr()} {
		rdb, err := NewClient(url, Defaults{Private: true, ReadTimeout: time.Millisecond, DialTimeout: redistest.Never, StallTimeout: redistest.Never})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, rdb.Close()) })
		require.Equal(t, redistest.Never, transport.ReadTimeoutOf(rdb), "of a primary")

		ended := make(chan error, 1)
		go func() { ended <- rdb.Exists(t.Context(), "k").Err() }()
		err = redistest.Receive(t, ended, "the command's end")
		require.True(t, script.IsTimeout(err), err)
	}
}
