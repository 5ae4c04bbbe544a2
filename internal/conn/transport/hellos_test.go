package transport

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/replicas"
)

// serveHello is a server that confirms a subscription, and publishes one hello after the given silence. It knows no other command.
func serveHello(ctx context.Context, conn net.Conn, silence time.Duration) {
	defer conn.Close()
	bulk := func(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }
	channel, command := bulk(replicas.HelloChannel), make([]byte, 4096)
	for {
		n, err := conn.Read(command)
		if err != nil {
			return
		}
		if !strings.Contains(string(command[:n]), "psubscribe") {
			fmt.Fprint(conn, "-ERR unknown command\r\n")
			continue
		}
		fmt.Fprint(conn, "*3\r\n", bulk("psubscribe"), channel, ":1\r\n")
		select {
		case <-time.After(silence):
			fmt.Fprint(conn, "*4\r\n", bulk("pmessage"), channel, channel, bulk("10.0.0.9,26379,a,9,mymaster,p,1,3"))
		case <-ctx.Done():
		}
	}
}

// A sentinel that switches restarts its period of 2 s. A new connection would miss its hello, or reach the other server.
func TestListenerKeepsItsConnectionThroughASilenceOfFourSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const silence = 4 * time.Second
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		var dials atomic.Int32
		rdb := redis.NewClient(&redis.Options{
			Addr: "127.0.0.1:7000", Protocol: 2, DisableIdentity: true, // the address is only a name
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
			Dialer: func(context.Context, string, string) (net.Conn, error) {
				dials.Add(1)
				ours, theirs := net.Pipe()
				running.Go(func() { serveHello(ctx, theirs, silence) })
				return ours, nil
			},
		})
		defer func() {
			cancel()
			require.NoError(t, rdb.Close())
			running.Wait()
		}()
		w := &helloWitnesses{server: &server{client: rdb}, heard: make(replicas.Hellos)}
		running.Go(func() { w.listen(ctx) })

		time.Sleep(silence + time.Millisecond)
		synctest.Wait()
		require.EqualValues(t, 3, w.heard["a"].Epoch)
		require.EqualValues(t, 1, dials.Load())
		time.Sleep(5*time.Second + followInterval)
		require.EqualValues(t, 2, dials.Load(), "the address may have moved")
	})
}
