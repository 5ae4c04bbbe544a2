package dial

import (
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

func TestOnlyASingleServerIsRedialed(t *testing.T) {
	addr := fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	for url, takes := range map[string]time.Duration{
		"redis://" + addr:                      ShortRestart,
		"unix://" + t.TempDir() + "/gone.sock": ShortRestart,
		"redis+cluster://" + addr:              0,
	} {
		rdb, err := NewClient(url, Defaults{RedialFor: ShortRestart})
		require.NoError(t, err)
		o := &redis.Options{Network: "tcp", Addr: addr}
		if single, ok := rdb.(*redis.Client); ok {
			o = single.Options()
		} else {
			o.Dialer = rdb.(*redis.ClusterClient).Options().Dialer
		}
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := o.Dialer(t.Context(), o.Network, o.Addr)
			require.Error(t, err)
			require.Equal(t, takes, time.Since(began), url)
		})
		require.NoError(t, rdb.Close())
	}
}
