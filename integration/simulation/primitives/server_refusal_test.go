package primitives

import (
	"context"
	"maps"
	"net"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

const readOnly = "READONLY You can't write against a read only replica."

// One refusal closes every idle connection to the old primary, however the refusal is worded.
func TestAddressMovesToANewPrimary(t *testing.T) {
	playEach(t, 1, map[string]string{
		"Redis": readOnly, "proxy": "ERR READONLY You can't write against a read only instance",
	}, func(s scene, text string) {
		var moved atomic.Bool
		dialNew := s.Dial(0, bubble.RoundTrip).Options().Dialer
		old, viaOld := s.DialVia(0, bubble.RoundTrip)
		rdb := s.Dial(0, bubble.RoundTrip, func(o *redis.Options) {
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if moved.Load() {
					return dialNew(ctx, network, addr)
				}
				return viaOld.Options().Dialer(ctx, network, addr)
			}
		})
		conns := make([]*redis.Conn, 80)
		for i := range conns {
			conns[i] = rdb.Conn()
			require.NoError(s, conns[i].Ping(s.Ctx).Err())
		}
		for _, conn := range conns {
			require.NoError(s, conn.Close())
		}
		require.NoError(s, bubble.ErrOf(rdb.Pipelined(s.Ctx, func(pipe redis.Pipeliner) error { return pipe.Ping(s.Ctx).Err() })))
		c, err := holdfast.New(struct{ redis.UniversalClient }{rdb})
		require.NoError(s, err)
		defer func() { require.NoError(s, c.Close()) }()
		h := s.lock(c.Lock("n"))

		refusals := old.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal(text)})
		moved.Store(true)
		require.NoError(s, h.Extend(s.Ctx, time.Hour))
		s.unlock(h)
		require.Equal(s, 1, refusals.Hits())
		time.Sleep(bubble.Moment)
		require.Zero(s, old.Conns())
	})
}

// Once a client has worked, READONLY and the MOVED of a cluster with one shard mean a failover, however long it takes.
func TestFailoverIsNoWrongAddress(t *testing.T) {
	playEach(t, 1, map[string]string{"READONLY": readOnly, "MOVED": "MOVED 1 127.0.0.1:1"}, func(s scene, text string) {
		c := s.party()
		s.lock(c.Lock("first"))
		failover := c.proxy.Add(faultproxy.Rule{Match: s.acquiring("n"), Do: faultproxy.Refusal(text)})
		time.AfterFunc(3*commandTimeout, failover.Remove)
		s.lock(c.Lock("n"))
		require.Positive(s, failover.Hits())
	})
}

// A user that may not ask for the cluster's size has worked on a slot of its node, and is redirected for another.
func TestLastingRedirectionFailsWithoutClusterInfo(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		s.lock(c.Lock("local"))
		c.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("cluster"), Do: faultproxy.Refusal("NOPERM this user has no permissions to run the 'cluster|info' command")})
		c.proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("MOVED 1 127.0.0.1:1")})
		start := time.Now()
		require.ErrorContains(s, bubble.ErrOf(c.Lock("n").Lock(s.Ctx)), "redis+cluster://")
		require.WithinRange(s, time.Now(), start.Add(commandTimeout), start.Add(commandTimeout+script.MaxBackoff+bubble.Moment))
	})
}

func TestRefusedCommandIsNamed(t *testing.T) {
	playEach(t, 1, map[string]func(context.Context, *party) error{
		"EVALSHA": func(ctx context.Context, c *party) error { return bubble.ErrOf(c.Inspect(ctx, "n")) },
		"WAIT":    func(ctx context.Context, c *party) error { return bubble.ErrOf(c.Lock("n").Lock(ctx)) },
		"HLEN":    func(ctx context.Context, c *party) error { return bubble.ErrOf(c.Lock("n").IsLocked(ctx)) },
		"SCAN": func(ctx context.Context, c *party) error {
			for _, err := range c.Locks(ctx, "*") {
				return err
			}
			return nil
		},
	}, func(s scene, call func(context.Context, *party) error) {
		c, command := s.party(holdfast.WithReplicas(1, time.Millisecond)), path.Base(s.Name())
		c.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd(command), Do: faultproxy.Refusal("ERR unknown command")})
		err := call(s.Ctx, c)
		require.ErrorIs(s, err, holdfast.ErrDenied)
		require.ErrorContains(s, err, "("+command+")")
	})
}

// If an unknown error persists, the call fails, and anything it may have acquired is released in the background.
func TestPersistentUnknownErrorFailsTheCall(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		permits := c.Semaphore("permits")
		require.NoError(s, bubble.ErrOf(permits.TrySetPermits(s.Ctx, 3)))
		failure := c.proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Misreport("ERR internal error")})
		for _, call := range []func() error{
			func() error { return permits.TryAcquire(s.Ctx, 2) },
			func() error { return bubble.ErrOf(c.Lock("lock").TryLock(s.Ctx)) },
			func() error { return bubble.ErrOf(c.Lock("lock").Lock(s.Ctx)) },
		} {
			start := time.Now()
			err := call()
			require.LessOrEqual(s, time.Since(start), commandTimeout+script.MaxBackoff)
			require.ErrorIs(s, err, holdfast.ErrDenied)
			require.ErrorContains(s, err, "ERR internal error")
			for _, other := range []error{holdfast.ErrNotAcquired, holdfast.ErrUnavailable, holdfast.ErrUncertain, context.DeadlineExceeded} {
				require.NotErrorIs(s, err, other)
			}
		}
		failure.Remove()
		time.Sleep(commandTimeout)
		require.Equal(s, "3", bubble.Val(s, s.Admin.Get(s.Ctx, "permits")))
		require.Empty(s, s.keys("lock"))
	})
}

// A proxy that checks scripts replies with this before it forwards one.
const badScript = "ERR bad lua script for redis cluster, all the keys that the script uses should be passed using the KEYS array"

func TestEveryKindFailsAtOnceIfAProxyRejectsItsScript(t *testing.T) {
	calls := maps.Clone(blockingCalls)
	calls["read"] = holding(func(c *holdfast.Client) holdfast.Locker { return c.RWLock(lockName).Read() })
	calls["semaphore"] = func(ctx context.Context, c *holdfast.Client, _ func()) error {
		return c.Semaphore(lockName).Acquire(ctx, 1)
	}
	calls["latch"] = func(ctx context.Context, c *holdfast.Client, _ func()) error { return c.Latch(lockName).Await(ctx) }
	playEach(t, 1, calls, func(s scene, call blockingCall) {
		p, c := s.ConnectVia()
		p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal(badScript)})
		began := time.Now()
		err := call(s.timeout(time.Minute), c, func() {})
		require.ErrorIs(s, err, holdfast.ErrDenied)
		require.ErrorContains(s, err, "bad lua script")
		require.NotErrorIs(s, err, holdfast.ErrUncertain)
		require.Less(s, time.Since(began), bubble.Moment)
	})
}
