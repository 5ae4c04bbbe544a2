package primitives

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
)

// go-redis returns redis.ErrClosed for a connection that it closes during its handshake, although its client is open.

// handshakeFault is a go-redis client that opens a connection for each command. It has no pipeline pool, which would hide one
// failed handshake.
type handshakeFault struct {
	rdb, healthy redis.UniversalClient
	options      []holdfast.Option
	// strike makes go-redis close its next connection during the handshake. The result reports whether that has happened.
	strike func() (hasHit func() bool)
}

func providerFault(t *testing.T, srv *redistest.Server, mod func(*redis.Options)) handshakeFault {
	var provider redistest.FailingProvider
	rdb := srv.Client(t, mod, func(o *redis.Options) {
		o.StreamingCredentialsProvider = &provider
		o.PoolSize, o.PipelinePoolSize, o.ConnMaxLifetime = 1, -1, time.Nanosecond
	})
	return handshakeFault{rdb: rdb, healthy: srv.Client(t), strike: func() func() bool {
		provider.Fail(1)
		return provider.HasFailed
	}}
}

// sentinelFault moves the primary to another address of the same server, while a reply of a handshake is held back.
func sentinelFault(t *testing.T) handshakeFault {
	var relay redistest.HandshakeRelay
	s := redistest.StartSentinel(t)
	rdb := s.Client(t, func(o *redis.FailoverOptions) {
		o.Dialer = relay.Dial
		o.PoolSize, o.PipelinePoolSize, o.ConnMaxLifetime = 1, -1, time.Nanosecond
	})
	sentinel := s.Server().Client(t)
	host, port, err := net.SplitHostPort(faultproxy.New(t, s.Master().Addr()).Addr())
	require.NoError(t, err)
	move := func(ctx context.Context) error {
		return errors.Join(
			redistest.Retry(ctx, func() error {
				if relay.Held() == 0 {
					return errors.New("no handshake is held back")
				}
				return nil
			}),
			sentinel.Do(ctx, "sentinel", "remove", s.MasterName()).Err(),
			sentinel.Do(ctx, "sentinel", "monitor", s.MasterName(), host, port, 1).Err(),
			rdb.Subscribe(ctx, "its dial asks the sentinel").Close(),
		)
	}
	return handshakeFault{rdb: rdb, healthy: s.Master().Client(t), strike: func() func() bool {
		t.Cleanup(relay.Hold(s.Master().Addr()))
		moved := make(chan error, 1)
		go func() { moved <- move(t.Context()) }()
		return func() bool {
			return assert.NoError(t, redistest.Receive(t, moved, "the primary moves")) && relay.Closed() > 0
		}
	}}
}

var handshakeFaults = map[string]func(*testing.T) handshakeFault{
	"sentinel": sentinelFault,
	"provider": func(t *testing.T) handshakeFault {
		return providerFault(t, redistest.Start(t), func(*redis.Options) {})
	},
	"TLS": func(t *testing.T) handshakeFault {
		srv := redistest.Start(t)
		addr, cfg := srv.ListenTLS(t)
		return providerFault(t, srv, func(o *redis.Options) { o.Addr, o.TLSConfig = addr, cfg })
	},
	"WithReplicas": func(t *testing.T) handshakeFault {
		srv := redistest.Start(t)
		srv.StartReplica(t)
		f := providerFault(t, srv, func(*redis.Options) {})
		f.options = append(f.options, holdfast.WithReplicas(1, longAckTime))
		return f
	},
}

// errWorked ends a loop of a test.
var errWorked = errors.New("the function was called")

func TestConnectionClosedInItsHandshakeEndsNoCall(t *testing.T) {
	t.Parallel()
	// Each call runs strike once, before the command that is to meet the fault.
	calls := map[string]func(t *testing.T, c, other *holdfast.Client, strike func()){
		"Do": func(t *testing.T, c, _ *holdfast.Client, strike func()) {
			strike()
			require.NoError(t, c.Lock("n").Do(t.Context(), func(context.Context) error { return nil }, holdfast.Wait(redistest.Hang)))
		},
		"Unlock": func(t *testing.T, c, other *holdfast.Client, strike func()) {
			h, err := c.Lock("n").Lock(t.Context())
			require.NoError(t, err)
			strike()
			require.NoError(t, h.Unlock(t.Context()))
			require.NoError(t, errOf(other.Lock("n").TryLock(t.Context())))
		},
		"Release": func(t *testing.T, c, other *holdfast.Client, strike func()) {
			require.NoError(t, errOf(c.Semaphore("n").TrySetPermits(t.Context(), 2)))
			require.NoError(t, c.Semaphore("n").Acquire(t.Context(), 2))
			strike()
			require.NoError(t, c.Semaphore("n").Release(t.Context(), 1))
			free, err := other.Semaphore("n").Available(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 1, free)
			require.NoError(t, c.Semaphore("n").Release(t.Context(), 1)) // or Shutdown would wait for it
		},
		"Election.Run": func(t *testing.T, c, _ *holdfast.Client, strike func()) {
			strike()
			require.ErrorIs(t, c.Election("n").Run(t.Context(), func(context.Context, relection.Term) error { return errWorked }), errWorked)
		},
		"RunJob": func(t *testing.T, c, _ *holdfast.Client, strike func()) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			const period = 50 * time.Millisecond
			strike()
			require.ErrorIs(t, c.RunJob(ctx, "n", holdfast.Job{
				Next: func(after time.Time) time.Time { return after.Truncate(period).Add(period) },
				Func: func(context.Context, time.Time) error { cancel(errWorked); return nil },
			}), errWorked)
		},
		"Watch": func(t *testing.T, c, other *holdfast.Client, strike func()) {
			h, err := other.Lock("n").Lock(t.Context())
			require.NoError(t, err)
			next, stop := iter.Pull2(c.Watch(t.Context(), "n"))
			defer stop()
			info, err, _ := next()
			require.NoError(t, err)
			require.True(t, info.Held())
			eventually(t, "the subscription has its connection", func() bool {
				info, err := other.Inspect(t.Context(), "n")
				return err == nil && info.Listeners > 0
			})
			strike()
			require.NoError(t, h.Unlock(t.Context()))
			info, err, _ = next()
			require.NoError(t, err)
			require.False(t, info.Held())
		},
	}
	for cause, newFault := range handshakeFaults {
		for name, call := range calls {
			t.Run(cause+"/"+name, func(t *testing.T) {
				t.Parallel()
				var log redistest.Diary
				f := newFault(t)
				c := newClient(t, f.rdb, append(f.options, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))...)
				var hasHit func() bool
				call(t, c, newClient(t, f.healthy), func() { hasHit = f.strike() })
				require.True(t, hasHit())
				require.NoError(t, c.Shutdown(t.Context()))
				require.NotContains(t, log.String(), "closed")
			})
		}
	}
}

// closedHook fails a number of scripts with redis.ErrClosed, if their first key contains a text. A real fault can't choose its command.
type closedHook struct {
	keyPart  string
	failures *atomic.Int32
}

func (h closedHook) fails(cmd redis.Cmder) bool {
	args := cmd.Args()
	return cmd.Name() == "evalsha" && strings.Contains(fmt.Sprint(args[3]), h.keyPart) && h.failures.Add(-1) >= 0
}

func (closedHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h closedHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if h.fails(cmd) {
			return redis.ErrClosed
		}
		return next(ctx, cmd)
	}
}

func (h closedHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		others := slices.DeleteFunc(slices.Clone(cmds), func(cmd redis.Cmder) bool {
			fails := h.fails(cmd)
			if fails {
				cmd.SetErr(redis.ErrClosed)
			}
			return fails
		})
		if len(others) == 0 {
			return redis.ErrClosed
		}
		return next(ctx, others)
	}
}

func TestShardRunsAfterErrClosedOrElseItsMemberLeaves(t *testing.T) {
	t.Parallel()
	for failures, want := range map[int32]error{1: errWorked, 3: errWorked, 4: holdfast.ErrClosed} {
		t.Run(fmt.Sprint(failures, " in a row"), func(t *testing.T) {
			t.Parallel()
			hook := closedHook{"the-shard", new(atomic.Int32)}
			hook.failures.Store(failures)
			rdb := redistest.Start(t).Client(t)
			rdb.AddHook(hook)
			group := newClient(t, rdb).Group("g")
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			served := make(chan error, 1)
			go func() {
				served <- group.Serve(ctx, []string{hook.keyPart}, func(context.Context, rgroup.Shard) error { cancel(errWorked); return nil })
			}()
			require.ErrorIs(t, redistest.Receive(t, served, "the shard runs, or Serve returns"), want)
			if errors.Is(want, holdfast.ErrClosed) { // after a cancellation, Serve doesn't wait for a slow reply
				members, err := group.Members(t.Context())
				require.NoError(t, err)
				require.Empty(t, members)
			}
		})
	}
}

func TestOtherShardsHaveNotFailedWhenOneEndsTheMembership(t *testing.T) {
	t.Parallel()
	hook := closedHook{"the-shard", new(atomic.Int32)}
	hook.failures.Store(4)
	rdb := redistest.Start(t).Client(t)
	rdb.AddHook(hook)
	var log redistest.Diary
	c := newClient(t, rdb, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	err := c.Group("g").Serve(ctx, []string{"another", hook.keyPart}, func(ctx context.Context, _ rgroup.Shard) error {
		<-ctx.Done()
		return nil
	})
	require.ErrorIs(t, err, holdfast.ErrClosed)
	require.NoError(t, c.Close())
	require.NotContains(t, log.String(), "a shard failed")
}

// commandCounter counts the commands with one name that are sent alone.
type commandCounter struct {
	name  string
	count *atomic.Int32
}

func (commandCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h commandCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.FullName() == h.name {
			h.count.Add(1)
		}
		return next(ctx, cmd)
	}
}

func (commandCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// A cluster client sleeps between its own retries.
func TestPingAsksAClosedClusterClientForItsSlotsOnce(t *testing.T) {
	t.Parallel()
	rdb := redistest.StartCluster(t, 1).Client(t)
	c := newClient(t, rdb)
	require.NoError(t, c.Ping(t.Context()))
	hook := commandCounter{name: "cluster slots", count: new(atomic.Int32)}
	rdb.AddHook(hook)
	require.NoError(t, rdb.Close())
	require.ErrorIs(t, c.Ping(t.Context()), holdfast.ErrClosed)
	require.EqualValues(t, 1, hook.count.Load())
}
