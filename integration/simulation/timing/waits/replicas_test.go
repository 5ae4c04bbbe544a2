package waits

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

const (
	// ackTime is the timeout of WAIT.
	ackTime = 100 * time.Millisecond
	// replicaKey exists while the simulated replica acknowledges writes.
	replicaKey = "replica"
)

var waitCommand = regexp.MustCompile(`\*3\r\n\$4\r\nwait\r\n\$1\r\n1\r\n\$\d+\r\n\d+\r\n`)

// replicatedConn simulates one replica, which the server lacks. It replaces WAIT with a command that replies 1 if
// replicaKey exists, and 0 otherwise.
type replicatedConn struct{ net.Conn }

func (c replicatedConn) Write(p []byte) (int, error) {
	exists := fmt.Appendf(nil, "*2\r\n$6\r\nexists\r\n$%d\r\n%s\r\n", len(replicaKey), replicaKey)
	if _, err := c.Conn.Write(waitCommand.ReplaceAllLiteral(p, exists)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// replicated returns a client that waits for one replica, which is up.
func (s scene) replicated() (*faultproxy.Proxy, *holdfast.Client) {
	s.startReplica()
	p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) {
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			return replicatedConn{conn}, err
		}
	})
	return p, s.Client(rdb, holdfast.WithReplicas(1, ackTime))
}

func (s scene) startReplica() { require.NoError(s, s.Admin.Set(s.Ctx, replicaKey, 1, 0).Err()) }

func (s scene) stopReplica() { s.del(replicaKey) }

// An unreplicated renewal doesn't extend the lease. It is retried, and if that fails the holder is notified in
// time.
func TestUnreplicatedRenewal(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.replicated()
		h := s.lock(c.Lock("n"))
		first, renewals := h.ExpiresAt(), p.Add(faultproxy.Rule{Match: s.sending("renew.lua")})
		s.stopReplica()
		time.Sleep(2 * renewal)
		require.Greater(s, renewals.Hits(), 2)
		require.Equal(s, first, h.ExpiresAt())
		s.startReplica()
		time.Sleep(renewal / 2)
		ends := h.ExpiresAt()
		require.True(s, ends.After(first))

		s.stopReplica()
		<-h.Context().Done()
		s.RequireElapsed(ends, 0, 0, "lost")
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrNotReplicated)
		s.requireLost(h)
	})
}

// A key that is missing on the master is a loss, whether or not replicas acknowledge.
func TestMissingKeyIsALossWithoutReplicas(t *testing.T) {
	play(t, func(s scene) {
		_, c := s.replicated()
		start := time.Now()
		h := s.lock(c.Lock("n"))
		s.stopReplica()
		s.del("n")
		s.requireLost(h)
		s.RequireElapsed(start, renewal, 5, "lost")
		require.NotErrorIs(s, context.Cause(h.Context()), holdfast.ErrNotReplicated)
	})
}

// After the failure, the client stores its hold count again, without WAIT. That reply has the longer TTL.
func TestUnreplicatedExtensionDoesNotCount(t *testing.T) {
	play(t, func(s scene) {
		_, c := s.replicated()
		h := s.lock(c.Lock("n"))
		ends := h.ExpiresAt()
		s.stopReplica()
		err := h.Extend(s.Ctx, time.Hour)
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.ErrorIs(s, err, holdfast.ErrNotReplicated)
		time.Sleep(time.Second)
		require.Equal(s, ends, h.ExpiresAt())
	})
}

func TestWaitShorterThanTheReplicaTimeoutIsUndone(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.replicated()
		s.stopReplica()
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("exists"), Times: 1, Do: faultproxy.Delay(ackTime)})
		require.ErrorIs(s, bubble.ErrOf(c.Lock("n").TryLock(s.Ctx, holdfast.Wait(time.Millisecond))), holdfast.ErrNotReplicated)
		require.False(s, s.Servers[0].DB().Exists("n"))
	})
}
