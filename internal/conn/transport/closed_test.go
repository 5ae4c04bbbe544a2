package transport

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// transportOn returns a transport that ends with the test.
func transportOn(t *testing.T, rdb redis.UniversalClient, cfg Config) *Transport {
	cfg.Tasks, cfg.Timeouts.Overdue = task.NewGroup(), redistest.Hang
	t.Cleanup(func() {
		cfg.Tasks.Stop()
		cfg.Tasks.Wait()
	})
	return New(rdb, cfg)
}

var publishing = script.NewCall(script.New("publishing", "redis.call('PUBLISH', KEYS[1], ARGV[1]) return 1"), []string{"n"}, "1")

// senders has a call for each kind of command whose error can end a caller's loop.
var senders = map[string]func(context.Context, *Transport) error{
	"script": func(ctx context.Context, tr *Transport) error { return tr.Once(ctx, increment).Err },
	"script that needs the sharding probe": func(ctx context.Context, tr *Transport) error {
		return tr.Once(ctx, publishing).Err
	},
	"renewal": func(ctx context.Context, tr *Transport) error {
		return tr.Batch(ctx, []script.Call{increment, increment}, redistest.Hang)[1].Err
	},
	"query": func(ctx context.Context, tr *Transport) error {
		_, err := tr.Read(ctx, script.NewQuery(script.Get, "n"))
		return err
	},
	"listing": func(ctx context.Context, tr *Transport) error {
		nodes, err := tr.Primaries(ctx)
		if err == nil {
			_, err = nodes[0].Scan(ctx, 0, "*", 10)
		}
		return err
	},
}

// withProvider gives a client a connection for each command, and no pipeline pool, which would hide one failed handshake.
func withProvider(p *redistest.FailingProvider) func(*redis.Options) {
	return func(o *redis.Options) {
		o.StreamingCredentialsProvider, o.PipelinePoolSize, o.ConnMaxLifetime = p, -1, time.Nanosecond
	}
}

func TestConnectionClosedInItsHandshakeIsNoClosedClient(t *testing.T) {
	t.Parallel()
	var provider redistest.FailingProvider
	single, cluster := redistest.Start(t), redistest.StartCluster(t, 1)
	newClusterClient := func() redis.UniversalClient {
		return cluster.Client(t, func(o *redis.ClusterOptions) {
			o.StreamingCredentialsProvider, o.PipelinePoolSize, o.ConnMaxLifetime = &provider, -1, time.Nanosecond
			o.MaxRedirects = -1 // or it would retry by itself
		})
	}
	for topology, connect := range map[string]func() redis.UniversalClient{
		"single":             func() redis.UniversalClient { return single.Client(t, withProvider(&provider)) },
		"new cluster client": newClusterClient,
		"cluster": func() redis.UniversalClient {
			rdb := newClusterClient()
			require.NoError(t, rdb.Exists(t.Context(), "n").Err())
			return rdb
		},
	} {
		for name, send := range senders {
			tr := transportOn(t, connect(), Config{})
			provider.Fail(maxResendsAfterClosed)
			require.NoError(t, send(t.Context(), tr), "%s, %s", topology, name)
			require.True(t, provider.HasFailed(), "%s, %s", topology, name)
		}
	}

	provider.Fail(maxResendsAfterClosed)
	_, err := transportOn(t, newClusterClient(), Config{}).masterFor(t.Context(), "n")
	require.NoError(t, err, "the first slot map, which WAIT needs")
	require.True(t, provider.HasFailed())
}

func TestErrClosedOfWaitAfterAReplyIsALostReply(t *testing.T) {
	t.Parallel()
	tr := transportOn(t, redistest.Start(t).Client(t), Config{})
	cmd := tr.commandOf(t.Context(), &increment, increment.Script.Text(false), bySource)
	cmd.SetVal(int64(1))
	wait := redis.NewIntCmd(t.Context(), "wait")
	wait.SetErr(redis.ErrClosed)
	b := &batch{replication: &replication{}}
	b.replication.recordWait(wait)
	require.ErrorIs(t, b.outcomeOf(cmd).err, io.ErrUnexpectedEOF)
}

func TestScriptRunsOnceAfterItsConnectionsWereClosed(t *testing.T) {
	t.Parallel()
	var provider redistest.FailingProvider
	tr := transportOn(t, redistest.Start(t).Client(t, withProvider(&provider)), Config{})

	provider.Fail(maxResendsAfterClosed + 1)
	reply := tr.Once(t.Context(), increment)
	require.ErrorIs(t, reply.Err, script.ErrTransportClosed)
	require.False(t, reply.MaybeRan)

	provider.Fail(maxResendsAfterClosed)
	reply = tr.Once(t.Context(), increment)
	require.NoError(t, reply.Err)
	require.False(t, reply.Resent, "a missing lock would count as released")
	require.EqualValues(t, 1, reply.Val)
}

// contextFirstHook looks at the context before go-redis can say that it is closed. It counts the calls that it gets.
type contextFirstHook struct{ calls *atomic.Int32 }

func (contextFirstHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h contextFirstHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		h.calls.Add(1)
		if err := ctx.Err(); err != nil {
			return err
		}
		return next(ctx, cmd)
	}
}

func (h contextFirstHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		h.calls.Add(1)
		if err := ctx.Err(); err != nil {
			return err
		}
		return next(ctx, cmds)
	}
}

func TestClosedClientIsReportedByTheFirstAttempt(t *testing.T) {
	t.Parallel()
	type wrapper struct{ redis.UniversalClient }
	single, sentinel, cluster := redistest.Start(t), redistest.StartSentinel(t), redistest.StartCluster(t, 2)
	for topology, connect := range map[string]func() redis.UniversalClient{
		"single":   func() redis.UniversalClient { return single.Client(t) },
		"wrapper":  func() redis.UniversalClient { return wrapper{single.Client(t)} },
		"sentinel": func() redis.UniversalClient { return sentinel.Client(t) },
		"cluster":  func() redis.UniversalClient { return cluster.Client(t) },
	} {
		for name, send := range senders {
			for _, wasUsed := range []bool{false, true} {
				rdb, hook := connect(), contextFirstHook{new(atomic.Int32)}
				tr := transportOn(t, rdb, Config{})
				if wasUsed {
					require.NoError(t, send(t.Context(), tr))
				}
				rdb.AddHook(hook)
				require.NoError(t, rdb.Close())
				require.ErrorIs(t, send(t.Context(), tr), script.ErrTransportClosed, "%s, %s, used: %v", topology, name, wasUsed)
				if topology == "cluster" && wasUsed {
					require.LessOrEqual(t, hook.calls.Load(), int32(1), "%s: a cluster client sleeps between its own retries", name)
				}
			}
		}
	}
}

// The first attempt of the pipeline leaves its error with the commands, and the second attempt breaks after they have run.
func TestErrClosedThatIsLeftOverInAClusterPipelineIsALostReply(t *testing.T) {
	t.Parallel()
	var provider redistest.FailingProvider
	cluster := redistest.StartCluster(t, 1)
	proxy := faultproxy.New(t, cluster.Addrs()[0])
	rdb := cluster.Client(t, func(o *redis.ClusterOptions) {
		o.StreamingCredentialsProvider, o.PipelinePoolSize, o.ConnMaxLifetime = &provider, -1, time.Nanosecond
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, proxy.Addr())
		}
	})
	tr := transportOn(t, rdb, Config{})
	require.NoError(t, tr.Once(t.Context(), increment).Err)

	provider.Fail(1)
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 2, Do: faultproxy.DropReply})
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
	for _, reply := range tr.Batch(t.Context(), []script.Call{increment, increment, increment}, redistest.Hang) {
		require.ErrorIs(t, reply.Err, errs.ErrUnavailable)
		require.True(t, reply.MaybeRan)
		require.False(t, reply.IsRejected)
	}
	require.Equal(t, "4", rdb.Get(t.Context(), "n").Val(), "none was sent again")
}

func TestScriptThatAHookHasWrittenIsNotSentAgainAfterErrClosed(t *testing.T) {
	t.Parallel()
	var provider redistest.FailingProvider
	srv := redistest.Start(t)
	proxy := faultproxy.New(t, srv.Addr())
	rdb := srv.Client(t, func(o *redis.Options) {
		o.Addr, o.StreamingCredentialsProvider, o.PipelinePoolSize = proxy.Addr(), &provider, -1
	})
	tr := transportOn(t, rdb, Config{})
	require.NoError(t, tr.Once(t.Context(), increment).Err)

	rdb.AddHook(redistest.RetryHook{BeforeRetry: func() { provider.Fail(1) }})
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
	reply := tr.Once(t.Context(), increment)
	require.ErrorIs(t, reply.Err, errs.ErrUnavailable)
	require.True(t, reply.MaybeRan)
	require.Equal(t, "2", srv.Client(t).Get(t.Context(), "n").Val())
}

// A minute after a node has left the slot map, go-redis closes that node's client. Here the test closes it.
func TestCollectedNodeIsNoClosedClient(t *testing.T) {
	t.Parallel()
	ctx, left, successor := t.Context(), redistest.Start(t), redistest.Start(t)
	var owner atomic.Pointer[redistest.Server]
	owner.Store(left)
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		ReadTimeout: redistest.Hang,
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: owner.Load().Addr()}}}}, nil
		},
	})
	t.Cleanup(func() { _ = rdb.Close() }) // it reports the node that is closed already
	tr := transportOn(t, rdb, Config{})
	scanned, err := tr.Primaries(ctx)
	require.NoError(t, err)
	collected := tr.serverOf("n")

	owner.Store(successor)
	require.Contains(t, tr.loadPrimaries(ctx), successor.Addr())
	require.NoError(t, collected.node.Close())

	cmd := tr.commandOf(ctx, &increment, increment.Script.Text(false), bySource)
	require.NoError(t, tr.sendBatch(ctx, collected, "n", &batch{needsNode: true, cmds: []redis.Cmder{cmd}}).outcomeOf(cmd).err)
	require.Equal(t, "1", successor.Client(t).Get(ctx, "n").Val())

	_, err = scanned[0].Scan(ctx, 0, "*", 10)
	require.ErrorIs(t, err, errs.ErrUnavailable)
	require.NotErrorIs(t, err, errs.ErrClosed)
}
