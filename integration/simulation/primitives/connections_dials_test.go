package primitives

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// slowDials returns a go-redis client with the timeouts of holdfast.Open, and the time that each of its dials takes from
// now on.
func (s scene) slowDials(mod ...func(*redis.Options)) (*redis.Client, *atomic.Int64) {
	return s.slowDialsAt(bubble.RoundTrip, mod...)
}

func (s scene) slowDialsAt(roundTrip time.Duration, mod ...func(*redis.Options)) (*redis.Client, *atomic.Int64) {
	delay := new(atomic.Int64)
	return s.Dial(0, roundTrip, append([]func(*redis.Options){func(o *redis.Options) {
		dial := o.Dialer
		o.ReadTimeout, o.DialTimeout, o.DialerRetries = commandTimeout/2, commandTimeout, 1
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			select {
			case <-time.After(time.Duration(delay.Load())):
				return dial(ctx, network, addr)
			case <-ctx.Done():
				return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
			}
		}
	}}, mod...)...), delay
}

// go-redis has a pool for commands and a pool for pipelines. The client's one connection may be in either.
func TestOneConnectionServesEveryCallWhileDialsHang(t *testing.T) {
	type setup struct{ hasTLS, hasReplica, isInMainPool bool }
	cases := make(map[string]setup)
	for i := range 8 {
		c := setup{i&1 != 0, i&2 != 0, i&4 != 0}
		cases[fmt.Sprintf("%+v", c)] = c
	}
	playEach(t, 1, cases, func(s scene, c setup) {
		var opts []holdfast.Option
		if c.hasReplica {
			s.Servers[0].AddReplica(time.Millisecond)
			opts = append(opts, holdfast.WithReplicas(1, time.Second))
		}
		rdb, dialTime := s.slowDials(func(o *redis.Options) {
			if c.hasTLS {
				bubble.WithTLS(o)
			}
		})
		if c.isInMainPool {
			require.NoError(s, rdb.Ping(s.Ctx).Err())
		} else {
			require.NoError(s, bubble.ErrOf(rdb.Pipelined(s.Ctx, func(pipe redis.Pipeliner) error { return pipe.Ping(s.Ctx).Err() })))
		}
		dialTime.Store(int64(time.Hour))

		client := s.Client(rdb, opts...)
		holds := []*holdfast.Hold{s.lock(client.Lock("n")), s.lock(client.RWLock("rw").Read())} // one batch renews both
		time.Sleep(time.Second)
		for range 3 {
			start := time.Now()
			require.NoError(s, bubble.ErrOf(client.Lock("n").IsLocked(s.Ctx)))
			require.NoError(s, readUsage(s.Ctx, client, "q"))
			s.RequireElapsed(start, 0, 2, "both reads returned")
			time.Sleep(lease)
		}
		for _, h := range holds {
			require.NoError(s, context.Cause(h.Context()))
		}
	})
}

// The read finds the client's only connection in use.
func TestTimeoutOfADialClosesNoConnection(t *testing.T) {
	play(t, func(s scene) {
		rdb, dialTime := s.slowDials()
		l := s.Client(rdb, holdfast.WithoutReports()).Lock("n")
		h := s.lock(l)
		dialTime.Store(int64(time.Hour))
		go func() { assert.NoError(s, rdb.Ping(s.Ctx).Err()) }()
		synctest.Wait()

		start := time.Now()
		require.NoError(s, bubble.ErrOf(l.IsLocked(s.Ctx)))
		s.RequireElapsed(start, commandTimeout/2, 1, "the second attempt has borrowed that connection")
		time.Sleep(2 * lease)
		require.NoError(s, context.Cause(h.Context()))
	})
}

// The dial outlasts the first attempt, after which the client pauses for a random time.
func TestConnectionOfASlowHandshakeIsUsedAtOnce(t *testing.T) {
	const handshake, lookInterval = 2 * time.Second, 100 * time.Millisecond
	play(t, func(s scene) {
		s.LoadScripts()
		for i := range 20 {
			rdb, dialTime := s.slowDials(bubble.WithTLS)
			dialTime.Store(int64(handshake))
			start := time.Now()
			require.NoError(s, lockAndUnlock(s.Ctx, s.Client(rdb), fmt.Sprint(i)))
			require.Less(s, time.Since(start), handshake+lookInterval+bubble.Moment)
		}
	})
}

// The error of a socket matches context.DeadlineExceeded if a context has set its deadline.
func TestOnlyTheCallersDeadlineMatchesDeadlineExceeded(t *testing.T) {
	playEach(t, 1, map[string]bool{"a dial": false, "an inline command": true}, func(s scene, isConnected bool) {
		rdb, dialTime := s.slowDials(func(o *redis.Options) { o.DialTimeout = time.Second })
		c := s.Client(rdb)
		if isConnected {
			require.NoError(s, lockAndUnlock(s.Ctx, c, "first"))
			s.Servers[0].Stall(time.Minute)
		} else {
			dialTime.Store(int64(time.Hour))
		}
		ctx, l := context.WithoutCancel(s.Ctx), c.Lock("n")
		for _, err := range []error{bubble.ErrOf(l.Lock(ctx, holdfast.Wait(time.Second))), bubble.ErrOf(l.TryLock(ctx)), bubble.ErrOf(l.IsLocked(ctx))} {
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.NotErrorIs(s, err, context.DeadlineExceeded)
		}
	})
}

// The client has one connection, which its first call has left in the main pool of go-redis.
func TestQuietClientServesASteadyLoadWhileDialsHang(t *testing.T) {
	calls := map[string]func(context.Context, *holdfast.Client, string) error{
		"lock": lockAndUnlock,
		"lock and read": func(ctx context.Context, c *holdfast.Client, name string) error {
			return c.Lock(name).Do(ctx, func(ctx context.Context) error { return bubble.ErrOf(c.Lock(name).IsHeld(ctx)) })
		},
	}
	playEach(t, 1, calls, func(s scene, call func(context.Context, *holdfast.Client, string) error) {
		rdb, dialTime := s.slowDialsAt(20 * time.Millisecond)
		require.NoError(s, rdb.Ping(s.Ctx).Err())
		dialTime.Store(int64(time.Hour))
		c := s.Client(rdb)
		var all errgroup.Group
		for i := range 500 {
			ctx := s.timeout(time.Second)
			all.Go(func() error { return call(ctx, c, fmt.Sprint(i)) })
			time.Sleep(20 * time.Millisecond)
		}
		require.NoError(s, all.Wait())
	})
}

// A hook holds each command back for a moment, after the client has chosen its connection and before go-redis takes it.
func TestTwoBatchesDoNotCountOnOneConnection(t *testing.T) {
	play(t, func(s scene) {
		rdb, dialTime := s.slowDials()
		c := s.Client(rdb, holdfast.WithoutReports())
		require.NoError(s, lockAndUnlock(s.Ctx, c, "first"))
		time.Sleep(time.Second)
		dialTime.Store(int64(time.Hour))
		rdb.AddHook(slowHook{})

		start := time.Now()
		var all errgroup.Group
		for i := range 4 {
			all.Go(func() error { return bubble.ErrOf(c.Lock(fmt.Sprint(i)).IsLocked(s.Ctx)) })
			time.Sleep(slowHookTime / 5)
		}
		require.NoError(s, all.Wait())
		require.Less(s, time.Since(start), bubble.Moment)
	})
}

// Connections whose handshake hangs count as open, so the number of open connections doesn't show that the one is taken.
func TestTwoBatchesDoNotCountOnOneConnectionWhileHandshakesHang(t *testing.T) {
	play(t, func(s scene) {
		proxy, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = commandTimeout / 2 })
		c := s.Client(rdb, holdfast.WithoutReports())
		isLocked := func() error { return bubble.ErrOf(c.Lock("n").IsLocked(s.Ctx)) }
		require.NoError(s, isLocked())
		proxy.Add(faultproxy.Rule{Match: func(cmd []string) bool { return cmd[0] == "hello" && len(cmd) > 1 }, Do: faultproxy.DropRequest})
		rdb.AddHook(slowHook{})

		start := time.Now()
		var all errgroup.Group
		for range 200 {
			all.Go(isLocked)
			all.Go(func() error { return lockAndUnlock(s.Ctx, c, fmt.Sprint(time.Now().UnixNano())) })
			time.Sleep(slowHookTime * 7 / 10)
		}
		require.NoError(s, all.Wait())
		require.Less(s, time.Since(start), settle)
	})
}

const slowHookTime = 100 * time.Microsecond

type slowHook struct{}

func (slowHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (slowHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		time.Sleep(slowHookTime)
		return next(ctx, cmd)
	}
}

func (slowHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		time.Sleep(slowHookTime)
		return next(ctx, cmds)
	}
}
