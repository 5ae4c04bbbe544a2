package dial

import (
	"fmt"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestRedialsOutlastAShortRestartAndEndInALongOutage(t *testing.T) {
	addr := fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	synctest.Test(t, func(t *testing.T) {
		d := &dialer{redials: redials{limit: ShortRestart}}
		back := make(chan net.Listener, 1)
		time.AfterFunc(420*time.Millisecond, func() {
			l, err := net.Listen("tcp4", addr)
			assert.NoError(t, err)
			back <- l
		})
		conn, err := d.dial(t.Context(), "tcp", addr)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.NoError(t, (<-back).Close())

		for _, takes := range []time.Duration{ShortRestart, 0} {
			began := time.Now()
			_, err := d.dial(t.Context(), "tcp", addr)
			require.ErrorIs(t, err, syscall.ECONNREFUSED)
			require.Equal(t, takes, time.Since(began))
		}
	})
}

func TestRefusalOfWindowsIsRedialed(t *testing.T) {
	r := redials{limit: redistest.Never}
	require.True(t, r.isDue(&net.OpError{Op: "dial", Err: syscall.Errno(10061)}))
	require.False(t, r.isDue(&net.OpError{Op: "dial", Err: syscall.Errno(10060)}), "a timeout")
}
