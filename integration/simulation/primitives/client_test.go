package primitives

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
	"github.com/holdfast-go/holdfast/relection"
)

// Unlock after a fixed lease has expired names that lease.
func TestUnlockNamesExpiredLease(t *testing.T) {
	play(t, func(s scene) {
		h, err := s.Connect().Lock(watchedName).Lock(s.Ctx, holdfast.Lease(2*time.Second))
		require.NoError(s, err)
		<-h.Context().Done()
		err = h.Unlock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrLost)
		require.ErrorContains(s, err, "fixed lease of 2s expired")
	})
}

// Users' tests share one client, and check each test for leaks. This test is serial because it lists all goroutines.
func TestIdleClientHasNoGoroutines(t *testing.T) {
	playSerially(t, func(s scene) {
		const ofTheLibrary = `holdfast/(internal/(base|conn|engine|feature)/[a-z]+|pubsub|watchdog)\.`
		goroutines := func() string {
			synctest.Wait()
			var stacks strings.Builder
			require.NoError(s, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
			return stacks.String()
		}
		c := s.Connect(holdfast.WithPubSubIdleTimeout(time.Millisecond))
		h, err := s.Connect().Lock(watchedName).Lock(s.Ctx)
		require.NoError(s, err)
		_, err = c.Lock(watchedName).TryLock(s.Ctx, holdfast.Wait(50*time.Millisecond))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Regexp(s, ofTheLibrary, goroutines())
		require.NoError(s, h.Unlock(s.Ctx))
		require.NoError(s, c.Semaphore("s").AddPermits(s.Ctx, 1))
		require.NoError(s, c.Lock(watchedName).Do(s.Ctx, nothing))
		time.Sleep(linger + 5*bubble.RoundTrip)
		require.NotRegexp(s, ofTheLibrary, goroutines())
	})
}

// A replica may become the primary, so Ping retries until the command timeout. It then names the server's reply.
func TestPingOfAReplicaNamesItsReply(t *testing.T) {
	play(t, func(s scene) {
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

// toReplica makes all connections of a client replicaConns.
func toReplica(protocol int) func(*redis.Options) {
	return func(o *redis.Options) {
		dial := o.Dialer
		o.Protocol, o.Dialer = protocol, func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			return replicaConn{conn, protocol}, err
		}
	}
}

// A replica grants nothing, even if it accepts writes. After the command timeout, a client concludes that it stays one.
func TestReplicaGrantsNothing(t *testing.T) {
	t.Parallel()
	const commandTimeout = 3 * time.Second
	lock := func(s scene, c *holdfast.Client) error { return bubble.ErrOf(c.Lock(watchedName).Lock(s.Ctx)) }
	for what, call := range map[string]func(scene, *holdfast.Client) error{
		"Lock": lock,
		"Lock after a query": func(s scene, c *holdfast.Client) error {
			require.NoError(s, bubble.ErrOf(c.Inspect(s.Ctx, watchedName)))
			return lock(s, c)
		},
		"Run": func(s scene, c *holdfast.Client) error {
			return c.Election(watchedName).Run(s.Ctx, func(context.Context, relection.Term) error { return errDone })
		},
	} {
		for _, readOnly := range []bool{true, false} {
			t.Run(fmt.Sprint(what, ", read-only ", readOnly), func(t *testing.T) {
				playSerially(t, func(s scene) {
					p, rdb := s.DialVia(0, bubble.RoundTrip, toReplica(2))
					if readOnly {
						refusal := faultproxy.Refusal("READONLY You can't write against a read only replica.")
						p.Add(faultproxy.Rule{Match: scripttest.Sends(s, "acquire.lua"), Do: refusal})
						p.Add(faultproxy.Rule{Match: scripttest.Sends(s, "acquire_fenced.lua"), Do: refusal})
					}
					start := time.Now()
					err := call(s, s.Client(rdb))
					require.ErrorIs(s, err, holdfast.ErrDenied)
					require.ErrorContains(s, err, "use the address of its primary")
					require.WithinRange(s, time.Now(), start.Add(commandTimeout), start.Add(commandTimeout+script.MaxBackoff+bubble.Moment))
				})
			})
		}
	}
}

// The first call finds the replica while the scripts of later calls are in flight.
func TestWritableReplicaGrantsNothingToConcurrentFirstCalls(t *testing.T) {
	play(t, func(s scene) {
		c := s.Client(s.Dial(0, bubble.RoundTrip, toReplica(2)))
		var calls sync.WaitGroup
		for i := range 50 {
			calls.Go(func() { assert.ErrorContains(s, bubble.ErrOf(c.Lock(fmt.Sprint(i)).TryLock(s.Ctx)), "replica") })
			time.Sleep(bubble.RoundTrip / 4)
		}
		calls.Wait()
	})
}

// A writable replica would grant a lock that is held on its primary. If INFO doesn't tell the role, HELLO does.
func TestPingRejectsAWritableReplica(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{2, 3} {
		playSerially(t, func(s scene) {
			c := s.Client(s.Dial(0, bubble.RoundTrip, toReplica(protocol)))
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
