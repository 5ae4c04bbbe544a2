package dial

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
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

func TestOnlyASingleServerIsRedialed(t *testing.T) {
	addr := fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	for url, takes := range map[string]time.Duration{
		"redis://" + addr:                      500 * time.Millisecond,
		"unix://" + t.TempDir() + "/gone.sock": 500 * time.Millisecond,
		"redis+cluster://" + addr:              0,
	} {
		rdb, err := NewClient(url, Defaults{Redials: RestartRedials})
		require.NoError(t, err)
		var dial func(context.Context, string, string) (net.Conn, error)
		network, target := "tcp", addr
		if single, ok := rdb.(*redis.Client); ok {
			dial, network, target = single.Options().Dialer, single.Options().Network, single.Options().Addr
		} else {
			dial = rdb.(*redis.ClusterClient).Options().Dialer
		}
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := dial(t.Context(), network, target)
			require.True(t, isRefused(err), err)
			require.Equal(t, takes, time.Since(began), url)
		})
		require.NoError(t, rdb.Close())
	}
}
