package primitives

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/pubsub"
)

// These tests use a transport alone, with the stall timeout that only Open gives a client.

const stallTimeout = timeouts.DefaultStall

var trivialCall = script.NewCall(script.New("trivial.lua", "return 1"), []string{"n"})

// stallTransport returns a transport that has one connection, with the timeouts that Open sets with TLS.
func (s scene) stallTransport() (*transport.Transport, *redis.Client) {
	rdb := s.Dial(0, bubble.RoundTrip, bubble.WithTLS, func(o *redis.Options) { o.ReadTimeout = stallTimeout })
	return s.stallTransportOn(rdb), rdb
}

func (s scene) stallTransportOn(rdb *redis.Client) *transport.Transport {
	tasks := task.NewGroup()
	s.Cleanup(tasks.Stop)
	wire := transport.New(rdb, transport.Config{Timeouts: timeouts.Set{Overdue: commandTimeout / 2, Stall: stallTimeout}, Tasks: tasks})
	for range 2 {
		require.NoError(s, wire.Once(s.Ctx, trivialCall).Err)
	}
	return wire
}

func dialsOf(rdb *redis.Client) int {
	stats := rdb.PoolStats()
	return int(stats.Misses + stats.PipelineStats.Misses)
}

// A client adds a connection at a random time while replies are slow, so the test counts over many stalls.
func TestStallOpensHardlyAnyConnection(t *testing.T) {
	lengths := map[string]time.Duration{"within the read timeout": 1400 * time.Millisecond, "beyond it": 4 * time.Second}
	playEach(t, 1, lengths, func(s scene, length time.Duration) {
		const clients, stalls = 20, 3
		opened := 0
		for range clients {
			wire, rdb := s.stallTransport()
			for range stalls {
				end := s.Servers[0].Stall(length)
				var calls sync.WaitGroup
				for _, pause := range []time.Duration{0, length * 2 / 5, length / 5} {
					time.Sleep(pause)
					calls.Go(func() { assert.NoError(s, wire.Once(s.Ctx, trivialCall).Err) })
				}
				time.Sleep(time.Until(end) + bubble.RoundTrip) // the first reply has arrived, and the connection is in use again
				require.NoError(s, wire.Once(s.Ctx, trivialCall).Err)
				calls.Wait()
				s.RequireElapsed(end, 0, 3, "all calls had their replies")
				time.Sleep(time.Minute)
			}
			opened += dialsOf(rdb) - 1
		}
		require.Less(s, opened, clients/4)
	})
}

// A query normally gets a connection at once if writes use all others, because writes may be paused.
func TestQueryWaitsBrieflyForAConnectionAfterAStall(t *testing.T) {
	const settling = 500 * time.Millisecond
	playEach(t, 1, map[string]time.Duration{"busy": settling - bubble.Moment, "paused": 4 * time.Second}, func(s scene, delay time.Duration) {
		proxy, rdb := s.DialVia(0, bubble.RoundTrip, bubble.WithTLS, func(o *redis.Options) { o.ReadTimeout = stallTimeout })
		wire := s.stallTransportOn(rdb)
		s.Servers[0].Stall(2 * time.Second)
		require.NoError(s, wire.Once(s.Ctx, trivialCall).Err)
		end := time.Now()

		proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Delay(delay)})
		var write sync.WaitGroup
		defer write.Wait()
		write.Go(func() { assert.NoError(s, wire.Once(s.Ctx, trivialCall).Err) })
		time.Sleep(bubble.RoundTrip)
		require.NoError(s, bubble.ErrOf(wire.Read(s.Ctx, script.NewQuery(script.Exists, "n"))))
		require.Equal(s, delay > settling, dialsOf(rdb) > 1, "a connection was opened")
		s.RequireElapsed(end, min(delay, settling), 8, "the query had its reply")
	})
}

func TestRenewalGetsAConnectionRightAfterAStall(t *testing.T) {
	play(t, func(s scene) {
		proxy, rdb := s.DialVia(0, bubble.RoundTrip, bubble.WithTLS, func(o *redis.Options) { o.ReadTimeout = stallTimeout })
		wire := s.stallTransportOn(rdb)
		s.Servers[0].Stall(2 * time.Second)
		require.NoError(s, wire.Once(s.Ctx, trivialCall).Err)

		proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("exists"), Do: faultproxy.Delay(time.Second)})
		var query sync.WaitGroup
		defer query.Wait()
		query.Go(func() { assert.NoError(s, bubble.ErrOf(wire.Read(s.Ctx, script.NewQuery(script.Exists, "n")))) })
		time.Sleep(bubble.RoundTrip)
		start := time.Now()
		require.NoError(s, wire.Batch(s.Ctx, []script.Call{trivialCall}, 2*time.Second)[0].Err)
		s.RequireElapsed(start, 0, 8, "the renewal had its reply")
	})
}

func TestStalledServerIsUnavailableAfterTheReadTimeout(t *testing.T) {
	play(t, func(s scene) {
		wire, _ := s.stallTransport()
		s.Servers[0].Stall(4 * time.Second)
		var call sync.WaitGroup
		call.Go(func() { assert.NoError(s, wire.Once(s.Ctx, trivialCall).Err) })
		time.Sleep(commandTimeout/2 - time.Nanosecond)
		require.NoError(s, wire.Server("n").Err())
		time.Sleep(time.Nanosecond)
		require.ErrorIs(s, wire.Server("n").Err(), holdfast.ErrUnavailable)
		call.Wait()
		require.NoError(s, wire.Server("n").Err())
	})
}

func TestRenewalKeepsItsTimeoutInAStall(t *testing.T) {
	const timeout = 2 * time.Second
	playEach(t, 1, map[string]bool{"sent": false, "queued": true}, func(s scene, isQueued bool) {
		wire, _ := s.stallTransport()
		s.Servers[0].Stall(20 * time.Second)
		var call sync.WaitGroup
		defer call.Wait()
		if isQueued {
			call.Go(func() { assert.True(s, script.IsTimeout(wire.Once(s.Ctx, trivialCall).Err)) })
			time.Sleep(bubble.RoundTrip)
		}
		start := time.Now()
		for _, reply := range wire.Batch(s.Ctx, []script.Call{trivialCall, trivialCall}, timeout) {
			require.True(s, script.IsTimeout(reply.Err), reply.Err)
			require.Equal(s, !isQueued, reply.MaybeRan)
		}
		s.RequireElapsed(start, timeout, 0, "the renewal ended")
	})
}

type fakeSocket struct{ hasUnacked atomic.Bool }

func (*fakeSocket) StopAckTimer() {}

func (f *fakeSocket) StallTimeout() time.Duration {
	if f.hasUnacked.Load() {
		return 0
	}
	return stallTimeout
}

// hubOn returns a hub whose connections all report socket.
func (s scene) hubOn(socket transport.Socket) (*hub, *faultproxy.Proxy, *redis.Client) {
	proxy, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) {
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			transport.ReportDial(ctx, socket)
			return dial(ctx, network, addr)
		}
	})
	h := &hub{scene: s, tasks: task.NewGroup()}
	h.Hub = pubsub.New(rdb, nil, h.tasks, nil)
	return h, proxy, rdb
}

func TestLaterWriteHidesNoAcknowledgedPing(t *testing.T) {
	play(t, func(s scene) {
		socket := &fakeSocket{}
		h, _, rdb := s.hubOn(socket)
		defer h.stop()
		defer h.ready("n").Close()
		s.Servers[0].Stall(4 * time.Second)
		h.Doubt(false)
		time.Sleep(bubble.Moment)
		defer h.Subscribe("later").Close()
		time.Sleep(bubble.Moment)
		socket.hasUnacked.Store(true)
		time.Sleep(stallTimeout)
		require.EqualValues(s, 1, rdb.PoolStats().PubSubStats.Created)
	})
}

func TestOnlyAnAcknowledgedPingGetsTheStallTimeout(t *testing.T) {
	type ping struct {
		isProbe, isLost bool
		timeout         time.Duration
	}
	playEach(t, 1, map[string]ping{
		"ping in a stall":  {timeout: stallTimeout},
		"probe in a stall": {isProbe: true, timeout: stallTimeout},
		"lost ping":        {isLost: true, timeout: pingAfter},
		"lost probe":       {isProbe: true, isLost: true, timeout: 500 * time.Millisecond},
	}, func(s scene, p ping) {
		socket := &fakeSocket{}
		socket.hasUnacked.Store(p.isLost)
		h, proxy, rdb := s.hubOn(socket)
		defer h.stop()
		defer h.ready("n").Close()
		connectionsAfter := func(delay time.Duration) int {
			proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("ping"), Times: 1, Do: faultproxy.Delay(delay)})
			if p.isProbe {
				h.Doubt(false)
			}
			time.Sleep(2 * (pingAfter + stallTimeout))
			return int(rdb.PoolStats().PubSubStats.Created)
		}
		for range 2 {
			require.Equal(s, 1, connectionsAfter(p.timeout-bubble.Moment))
		}
		require.Equal(s, 2, connectionsAfter(p.timeout+bubble.Moment))
	})
}

func TestRepliesToQueriesHideNoWritePause(t *testing.T) {
	play(t, func(s scene) {
		proxy, rdb := s.DialVia(0, bubble.RoundTrip)
		wire := s.stallTransportOn(rdb)
		proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Delay(4 * time.Second)})
		var call sync.WaitGroup
		defer call.Wait()
		call.Go(func() { assert.NoError(s, wire.Once(s.Ctx, trivialCall).Err) })
		time.Sleep(2 * time.Second)
		require.NoError(s, bubble.ErrOf(wire.Read(s.Ctx, script.NewQuery(script.Exists, "n"))))
		require.ErrorIs(s, wire.Server("n").Err(), holdfast.ErrUnavailable)
	})
}

func TestQueuedRenewalGetsHalfOfTheLeaseThatIsLeft(t *testing.T) {
	play(t, func(s scene) {
		const left = 10 * time.Second
		proxy, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) {
			o.PoolSize = 1
			o.PipelinePoolSize = -1
		})
		wire := s.stallTransportOn(rdb)
		proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.DropRequest})
		start := time.Now()
		var call sync.WaitGroup
		defer call.Wait()
		call.Go(func() { assert.Error(s, wire.Once(s.Ctx, trivialCall).Err) })
		time.Sleep(bubble.RoundTrip)
		require.Error(s, wire.Batch(s.Ctx, []script.Call{trivialCall}, left/2)[0].Err)
		s.RequireElapsed(start, stallTimeout+(left-stallTimeout)/2, 4, "the renewal ended")
	})
}
