package primitives

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// natConn is a connection that a NAT may drop without notice, after which writes go nowhere.
type natConn struct {
	net.Conn
	dropped func() bool
}

func (c natConn) Write(b []byte) (int, error) {
	if c.dropped() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Read reports a timeout as a socket does.
func (c natConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = &net.OpError{Op: "read", Net: "tcp", Err: err}
	}
	return n, err
}

// Each dead connection costs a timeout, so a call must not try a second one.
func TestOneTimeoutDiscardsDeadIdleConnections(t *testing.T) {
	type call struct {
		inline bool
		run    func(context.Context, holdfast.Locker) error
	}
	try := func(ctx context.Context, l holdfast.Locker) error { return bubble.ErrOf(l.TryLock(ctx)) }
	playEach(t, 1, map[string]call{
		"lock": {false, try}, "inline lock": {true, try},
		"query": {false, func(ctx context.Context, l holdfast.Locker) error { return bubble.ErrOf(l.IsLocked(ctx)) }},
	}, func(s scene, call call) {
		const timeout = commandTimeout / 2 // as Open sets it
		var epoch, lost atomic.Int32
		rdb := s.Dial(0, bubble.RoundTrip, func(o *redis.Options) {
			dial := o.Dialer
			o.ReadTimeout, o.ContextTimeoutEnabled = timeout, call.inline
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				made := epoch.Load()
				conn, err := dial(ctx, network, addr)
				return natConn{conn, func() bool { return epoch.Load() != made && lost.Add(1) > 0 }}, err
			}
		})
		l := s.Client(rdb).Lock("n")
		s.pairs(l, 2)
		var busy sync.WaitGroup // leaves idle connections in both pools
		for range 6 {
			busy.Go(func() { assert.NoError(s, rdb.Ping(s.Ctx).Err()) })
			busy.Go(func() {
				assert.NoError(s, bubble.ErrOf(rdb.Pipelined(s.Ctx, func(pipe redis.Pipeliner) error { return pipe.Ping(s.Ctx).Err() })))
			})
		}
		busy.Wait()
		time.Sleep(time.Minute)
		epoch.Add(1)

		start, want := time.Now(), timeout
		if call.inline {
			want = inlineTimeout
		}
		require.NoError(s, call.run(s.Context(), l))
		s.RequireElapsed(start, want, 4, "the call returned")
		require.EqualValues(s, 1, lost.Load())
	})
}
