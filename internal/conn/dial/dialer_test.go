package dial_test

import (
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/dial"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) { redistest.Main(m, nil) }

// Closing a connection resets it instead of flushing it, so a command whose packets were lost can't arrive later.
func TestClosedConnectionsSendNoMore(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, url := range []string{
		"redis://%s?", "rediss://%s?", "redis+cluster://%s?", "redis+sentinel://%s?master=m&",
	} {
		t.Run(url, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp4", "127.0.0.1:0")
			require.NoError(t, err)
			defer l.Close()
			end := make(chan error, 1)
			go func() {
				conn, err := l.Accept()
				if err == nil {
					_, err = io.Copy(io.Discard, conn) // until it is closed
					conn.Close()
				}
				l.Close()
				end <- err
			}()
			rdb, err := dial.NewClient(fmt.Sprintf(url, l.Addr())+"read_timeout=100ms&dial_timeout=100ms", dial.Defaults{})
			require.NoError(t, err)
			require.Error(t, rdb.Ping(t.Context()).Err())
			require.NoError(t, rdb.Close())
			require.ErrorIs(t, <-end, syscall.ECONNRESET)
		})
	}
}
