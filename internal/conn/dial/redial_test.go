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

func TestRedialsOutlastAShortRestart(t *testing.T) {
	addr := fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	synctest.Test(t, func(t *testing.T) {
		for redials, takes := range map[int]time.Duration{0: 0, RestartRedials: 500 * time.Millisecond} {
			began := time.Now()
			_, err := (&dialer{redials: redials}).dial(t.Context(), "tcp", addr)
			require.ErrorIs(t, err, syscall.ECONNREFUSED)
			require.Equal(t, takes, time.Since(began))
		}

		began := time.Now()
		_, err := (&dialer{redials: RestartRedials}).dial(t.Context(), "unix", "gone.sock")
		require.ErrorIs(t, err, syscall.ENOENT)
		require.Equal(t, 500*time.Millisecond, time.Since(began))

		time.AfterFunc(420*time.Millisecond, func() {
			if back, err := net.Listen("tcp4", addr); assert.NoError(t, err) {
				t.Cleanup(func() { assert.NoError(t, back.Close()) })
			}
		})
		conn, err := (&dialer{redials: RestartRedials}).dial(t.Context(), "tcp", addr)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	})
}
