package primitives

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlatch"
	"github.com/holdfast-go/holdfast/rquota"
)

// In these tests go-redis or a hook sends a command again, so that its error describes only one of its attempts.

// readTimeout is the one that holdfast.Open sets.
const readTimeout = 1500 * time.Millisecond

// withQuota adds a quota to kinds. Its Release refunds a grant.
func withQuota(kinds []permittest.Kind) []permittest.Kind {
	return append(slices.Clip(kinds), permittest.Kind{Name: "quota", HasPermits: true, New: func(c *holdfast.Client, name string, size int64) permittest.Gate {
		q := c.Quota(name, rquota.Window("w", size, permittest.Interval))
		var last *rquota.Grant
		acquire := func(ctx context.Context) (err error) {
			last, err = q.Acquire(ctx)
			return err
		}
		return permittest.Gate{
			Create:  func(ctx context.Context) error { return q.Pause(ctx, time.Microsecond) },
			Wait:    acquire,
			Try:     func(ctx context.Context, _ ...rlatch.Option) error { return acquire(ctx) },
			Release: func(ctx context.Context) error { return last.Settle(ctx, rquota.Cost("w", 0)) },
			Taken: func(ctx context.Context) (int64, error) {
				d, err := q.Usage(ctx)
				if err != nil {
					return 0, err
				}
				return d.Limits[0].Used, nil
			},
		}
	}})
}

func TestReleaseRunsOnceIfAHookRetriesInAStall(t *testing.T) {
	eachPermitKind(t, withQuota(permittest.Kinds), func(s scene, k permittest.Kind) {
		rdb := s.Dial(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = readTimeout })
		rdb.AddHook(redistest.RetryHook{BeforeRetry: func() { time.Sleep(time.Millisecond) }})
		g := k.Full(s, s.Client(rdb), name, 3)
		s.Servers[0].Stall(2 * time.Second)
		require.NoError(s, g.Release(s.Ctx))
		require.Equal(s, 2, g.Count(s))
	})
}

// The release runs, its reply is lost, and then the hook's retry and all later ones are refused for a while.
func TestReleaseIsUncertainIfOnlyItsRetryIsRefused(t *testing.T) {
	t.Parallel()
	refusing := func(match faultproxy.Match, text string) refusal {
		return func(_ scene, p *faultproxy.Proxy, _ *holdfast.Client) func() {
			return p.Add(faultproxy.Rule{Match: match, Do: faultproxy.Refusal(text)}).Remove
		}
	}
	for how, refuse := range map[string]refusal{
		"connection": refuseConnections,
		"handshake":  refusing(faultproxy.Cmd("client"), "BUSY Redis is busy running a script"),
		"command":    refusing(anyScript, "LOADING Redis is loading the dataset in memory"),
	} {
		t.Run(how, func(t *testing.T) {
			eachPermitKind(t, withQuota(permittest.Kinds), func(s scene, k permittest.Kind) {
				p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ClientName, o.DialerRetries = "app", 1 })
				c := s.Client(rdb, holdfast.WithoutReports())
				rdb.AddHook(redistest.RetryHook{BeforeRetry: sync.OnceFunc(func() { time.AfterFunc(2*commandTimeout, refuse(s, p, c)) })})
				g := k.Full(s, c, name, 3)
				p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.CloseAfterForward})
				require.ErrorIs(s, g.Release(s.Ctx), holdfast.ErrUncertain)
				time.Sleep(2 * commandTimeout)
				require.Equal(s, 2, g.Count(s))
			})
		})
	}
}

// refusal makes the server refuse a client until end is called.
type refusal func(s scene, p *faultproxy.Proxy, c *holdfast.Client) (end func())

func refuseConnections(s scene, _ *faultproxy.Proxy, c *holdfast.Client) func() {
	s.Link(c).Refuse(true)
	return func() { s.Link(c).Refuse(false) }
}

func TestRefusedConnectionIsNotUncertain(t *testing.T) {
	eachPermitKind(t, withQuota(permittest.Kinds), func(s scene, k permittest.Kind) {
		rdb := s.Dial(0, bubble.Instant, func(o *redis.Options) { o.DialerRetries = 1 })
		rdb.AddHook(redistest.RetryHook{})
		c := s.Client(rdb)
		s.Link(c).Refuse(true)
		err := k.New(c, name, 3).Create(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.NotErrorIs(s, err, holdfast.ErrUncertain)
	})
}

func TestDenialThatAHookRetriesFailsAtOnce(t *testing.T) {
	eachPermitKind(t, withQuota(permittest.Kinds), func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia()
		g := k.Full(s, c, name, 3)
		s.Redis(c).AddHook(redistest.RetryHook{AfterAnyError: true})
		denials := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("NOPERM no permission")})
		require.ErrorIs(s, g.Release(s.Ctx), holdfast.ErrDenied)
		time.Sleep(settle)
		require.Equal(s, 2, denials.Hits())
	})
}

// A cluster client gets no connection for a pipeline, sends it again, and then gets no reply in time.
func TestReleasesRunOnceIfAClusterClientResendsTheirPipeline(t *testing.T) {
	eachPermitKind(t, withQuota(permittest.Kinds), func(s scene, k permittest.Kind) {
		pool := &fullPool{}
		node := s.Dial(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout, o.MaxRetries, o.Limiter = readTimeout, -1, pool })
		pool.onPipeline = sync.OnceFunc(func() {
			pool.isFull.Store(true)
			s.Servers[0].Stall(2 * time.Second)
		})
		_, err := node.Pipelined(s.Ctx, func(p redis.Pipeliner) error { return p.Ping(s.Ctx).Err() }) // connects
		require.NoError(s, err)
		node.AddHook(pool)
		rdb := redis.NewClusterClient(&redis.ClusterOptions{
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
				return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: ":7000"}}}}, nil
			},
			NewClient:                func(*redis.Options) *redis.Client { return node },
			ReadTimeout:              readTimeout,
			Protocol:                 2,
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		})
		c, err := holdfast.New(rdb, holdfast.WithoutReports())
		require.NoError(s, err)
		defer func() {
			assert.NoError(s, c.Close())
			assert.NoError(s, rdb.Close())
		}()
		gates := make([]permittest.Gate, 10)
		for i := range gates {
			gates[i] = k.Full(s, c, fmt.Sprint(name, i), 3)
		}

		var all sync.WaitGroup
		for _, g := range gates {
			all.Go(func() { assert.NoError(s, g.Release(s.Ctx)) })
		}
		all.Wait()

		require.EqualValues(s, 1, pool.timeouts.Load())
		for _, g := range gates {
			require.Equal(s, 2, g.Count(s))
		}
	})
}

// fullPool is a hook and a redis.Limiter that can make a pipeline fail as if the pool had no free connection. A real
// timeout of the pool would use a timer that bubbles share.
type fullPool struct {
	onPipeline func()
	isFull     atomic.Bool
	timeouts   atomic.Int32
}

func (p *fullPool) Allow() error {
	if p.isFull.Swap(false) {
		p.timeouts.Add(1)
		return redis.ErrPoolTimeout
	}
	return nil
}

func (*fullPool) ReportResult(error)                                   {}
func (*fullPool) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*fullPool) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (p *fullPool) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if len(cmds) > 1 {
			p.onPipeline()
		}
		return next(ctx, cmds)
	}
}
