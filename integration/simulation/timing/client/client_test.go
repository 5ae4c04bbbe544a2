package client

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// Unlock after a fixed lease has expired names that lease.
func TestUnlockNamesExpiredLease(t *testing.T) {
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		h, err := s.Connect().Lock(name).Lock(s.Ctx, holdfast.Lease(2*time.Second))
		require.NoError(s, err)
		<-h.Context().Done()
		err = h.Unlock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrLost)
		require.ErrorContains(s, err, "fixed lease of 2s expired")
	})
}

// Users' tests share one client, and check each test for leaks. This test is serial because it lists all goroutines.
func TestIdleClientHasNoGoroutines(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		const ofTheLibrary = `holdfast/(internal/[a-z]+|pubsub|watchdog)\.`
		goroutines := func() string {
			synctest.Wait()
			var stacks strings.Builder
			require.NoError(s, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
			return stacks.String()
		}
		c := s.Connect(holdfast.WithPubSubIdleTimeout(time.Millisecond))
		h, err := s.Connect().Lock(name).Lock(s.Ctx)
		require.NoError(s, err)
		_, err = c.Lock(name).TryLock(s.Ctx, holdfast.Wait(50*time.Millisecond))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Regexp(s, ofTheLibrary, goroutines())
		require.NoError(s, h.Unlock(s.Ctx))
		require.NoError(s, c.Semaphore("s").AddPermits(s.Ctx, 1))
		require.NoError(s, c.Lock(name).Do(s.Ctx, nothing))
		time.Sleep(linger + 5*bubble.RoundTrip)
		require.NotRegexp(s, ofTheLibrary, goroutines())
	})
}

// A replica may become the primary, so Ping retries until the command timeout. It then names the server's reply.
func TestPingOfAReplicaNamesItsReply(t *testing.T) {
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		p, c := s.ConnectVia()
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("eval", "evalsha"), Do: faultproxy.Refusal("READONLY You can't write against a read only replica.")})
		err := c.Ping(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.ErrorContains(s, err, "READONLY")
	})
}

// replicaConn makes HELLO report the role of a replica.
type replicaConn struct {
	net.Conn
	protocol int
}

// Write adds the protocol to a bare HELLO, because the simulated server requires it.
func (c replicaConn) Write(p []byte) (int, error) {
	full := fmt.Appendf(nil, "*2\r\n$5\r\nhello\r\n$1\r\n%d\r\n", c.protocol)
	_, err := c.Conn.Write(bytes.Replace(p, []byte("*1\r\n$5\r\nhello\r\n"), full, 1))
	return len(p), err
}

func (c replicaConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:len(p)-1])
	return copy(p, bytes.Replace(p[:n], []byte("$6\r\nmaster"), []byte("$7\r\nreplica"), 1)), err
}

// A writable replica would grant a lock that is held on its primary. If INFO doesn't tell the role, HELLO does.
func TestPingRejectsAWritableReplica(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{2, 3} {
		bubble.Play(t, func(s *bubble.Scene) {
			c := s.Client(s.Dial(0, bubble.RoundTrip, func(o *redis.Options) {
				dial := o.Dialer
				o.Protocol, o.Dialer = protocol, func(ctx context.Context, network, addr string) (net.Conn, error) {
					conn, err := dial(ctx, network, addr)
					return replicaConn{conn, protocol}, err
				}
			}))
			err := c.Ping(s.Ctx)
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.ErrorContains(s, err, "is a replica")
			checks, err := c.Diagnose(s.Ctx)
			require.NoError(s, err)
			topology := checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "topology" })]
			require.Equal(s, holdfast.CheckFailed, topology.Status)
			require.NotEmpty(s, topology.Advice)
		})
	}
}
