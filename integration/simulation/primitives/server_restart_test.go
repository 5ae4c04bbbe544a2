package primitives

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	restartPause = 3 * time.Second
	hasRestarted = "the server has restarted"
)

// A taker acquires a name, and returns the context of what it holds.
type taker func(ctx context.Context, c *holdfast.Client, name string) (context.Context, error)

func takerOf(locker func(*holdfast.Client, string) holdfast.Locker, lease time.Duration) taker {
	return func(ctx context.Context, c *holdfast.Client, name string) (context.Context, error) {
		var opts []rlock.Option
		if lease > 0 {
			opts = append(opts, holdfast.Lease(lease))
		}
		h, err := locker(c, name).Lock(ctx, opts...)
		if err != nil {
			return nil, err
		}
		return h.Context(), nil
	}
}

func plainLock(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }

// takers has each kind of hold that is checked after a restart.
var takers = map[string]taker{
	"plain":  takerOf(plainLock, 0),
	"fixed":  takerOf(plainLock, time.Hour),
	"fair":   takerOf(func(c *holdfast.Client, n string) holdfast.Locker { return c.FairLock(n) }, 0),
	"fenced": takerOf(func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) }, 0),
	"write":  takerOf(func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }, 0),
	"multi":  takerOf(func(c *holdfast.Client, n string) holdfast.Locker { return c.MultiLock(c.Lock(n+"a"), c.Lock(n+"b")) }, 0),
	"permit": func(ctx context.Context, c *holdfast.Client, n string) (context.Context, error) {
		p, err := c.ExpirableSemaphore(n).WithLimit(1).Acquire(ctx)
		if err != nil {
			return nil, err
		}
		return p.Context(), nil
	},
}

// restart takes the server away from the clients for a while. change alters its data meanwhile.
func (s scene) restart(downtime time.Duration, change func(), clients ...*holdfast.Client) {
	for _, c := range clients {
		s.disconnect(c)
	}
	time.Sleep(downtime)
	change()
	s.Servers[0].Restart()
	for _, c := range clients {
		s.Link(c).Refuse(false)
	}
}

func (s scene) loseAll() { s.Servers[0].Run([]string{"FLUSHALL"}) }

func keepAll() {}

func TestHolderIsCanceledBeforeAnotherEntersAfterARestart(t *testing.T) {
	t.Parallel()
	kinds := slices.Sorted(maps.Keys(takers))
	for seed := range uint64(sized(210, 35)) {
		kind := kinds[seed%uint64(len(kinds))]
		playAs(t, fmt.Sprint(kind, "/", seed), func(s scene) {
			random := rand.New(rand.NewPCG(seed, 0))
			upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
			options := [][]holdfast.Option{nil, {holdfast.WithoutReplicas()}}[random.IntN(2)]
			holder := s.Client(s.Dial(0, bubble.Instant+upTo(100*time.Millisecond)), options...)
			rival := s.Client(s.Dial(0, bubble.Instant+upTo(10*time.Millisecond)), options...)
			held := must(takers[kind](s.Ctx, holder, "n"))
			require.Error(s, bubble.ErrOf(takers[kind](s.timeout(time.Second), rival, "n")))
			entered := make(chan error, 1)
			time.AfterFunc(upTo(20*time.Second), func() { // it waits already, or comes after the restart
				_, err := takers[kind](s.Ctx, rival, "n")
				if err == nil && held.Err() == nil {
					err = errors.New("two holders")
				}
				entered <- err
			})
			time.Sleep(upTo(10 * time.Second))
			s.restart(upTo([]time.Duration{50 * time.Millisecond, 8 * time.Second}[random.IntN(2)]), s.loseAll, holder, rival)
			require.NoError(s, <-entered)
			require.ErrorIs(s, context.Cause(held), holdfast.ErrLost)
		})
	}
}

func TestRestartThatLosesNothingCostsNoHold(t *testing.T) {
	playEach(t, 1, takers, func(s scene, acquire taker) {
		c := s.client("app")
		held := must(acquire(s.Ctx, c, "kept"))
		s.restart(time.Second, keepAll, c)
		require.ErrorContains(s, bubble.ErrOf(acquire(s.timeout(time.Second), c, "early")), hasRestarted)
		began := time.Now().Add(-time.Second)
		must(acquire(s.Ctx, c, "new"))
		require.WithinRange(s, time.Now(), began.Add(restartPause), began.Add(4*time.Second))
		time.Sleep(2 * lease)
		require.NoError(s, held.Err())
		require.Len(s, s.logged("holds are checked"), 1)
	})
}

func TestCallThatDoesNotWaitOutlastsTheRestartPause(t *testing.T) {
	playEach(t, 1, tries, func(s scene, try grantCall) {
		c := s.client("app")
		require.NoError(s, try(s.Ctx, c, "before"))
		s.restart(0, s.loseAll, c)
		began := time.Now()
		require.NoError(s, try(s.Ctx, c, "n"))
		require.WithinRange(s, time.Now(), began.Add(restartPause), began.Add(4*time.Second))
	})
}

func TestOnlyNewHoldsPauseAfterARestart(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		permits, rw := c.ExpirableSemaphore("permits").WithLimit(3), c.RWLock("rw")
		h, writer := s.lock(c.Lock("n")), s.lock(rw.Write())
		released, extended := must(permits.Acquire(s.Ctx)), must(permits.Acquire(s.Ctx))
		s.restart(0, keepAll, c)
		tried := make(chan error, 1)
		go func() { tried <- permits.Do(s.Ctx, nothing, holdfast.Wait(0)) }()
		time.Sleep(time.Second)

		began := time.Now()
		require.NoError(s, h.Extend(s.Ctx, time.Hour))
		require.NoError(s, c.Lock("n").Do(h.Context(), nothing, holdfast.Lease(time.Minute)))
		require.NoError(s, rw.Read().Do(writer.Context(), nothing))
		s.unlock(h, writer)
		require.Less(s, time.Since(began), bubble.Moment)
		require.NoError(s, permits.Extend(s.Ctx, extended.ID(), time.Hour))
		require.NoError(s, released.Release(s.Ctx))
		require.Less(s, time.Since(began), time.Second, "they have waited behind the paused acquire")

		require.NoError(s, <-tried)
		require.EqualValues(s, 2, must(permits.Available(s.Ctx)))
	})
}

func TestRestartPauseLeaksNoPermit(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(scene, *holdfast.Client){
		"closed":  func(s scene, c *holdfast.Client) { require.NoError(s, c.Close()) },
		"running": func(scene, *holdfast.Client) { time.Sleep(2 * restartPause) },
	} {
		playAs(t, name, func(s scene) {
			c := s.client("app")
			permits := c.Semaphore("n").WithDefault(3)
			require.NoError(s, permits.Acquire(s.Ctx, 1))
			s.restart(0, keepAll, c)
			require.Error(s, permits.Acquire(s.timeout(time.Second), 1))
			require.NoError(s, permits.Release(s.Ctx, 1))
			require.Error(s, permits.Acquire(s.timeout(100*time.Millisecond), 1))
			end(s, c)
			require.EqualValues(s, 3, must(s.Connect().Semaphore("n").Available(s.Ctx)))
		})
	}
}

// A snapshot may lack an Extend, or the latest renewal.
func TestRecheckRestoresTheExpiry(t *testing.T) {
	playEach(t, 1, map[string]taker{"plain": takers["plain"], "fixed": takers["fixed"]}, func(s scene, acquire taker) {
		c := s.client("app")
		held := must(acquire(s.Ctx, c, "n"))
		s.restart(0, func() { s.Servers[0].Run([]string{"PEXPIRE", "n", "2000"}) }, c)
		time.Sleep(5 * time.Second)
		require.NoError(s, held.Err())
		require.Greater(s, bubble.Val(s, s.Admin.PTTL(s.Ctx, "n")), lease-6*time.Second)
	})
}

func TestRechecksWaitForNoReplica(t *testing.T) {
	options := map[string][]holdfast.Option{"default": nil, "WithReplicas": {holdfast.WithReplicas(1, time.Second)}}
	playEach(t, 1, options, func(s scene, opts []holdfast.Option) {
		replica, c := s.Servers[0].AddReplica(bubble.Instant), s.client("app", opts...)
		var held []context.Context
		for i := range sized(1500, 300) {
			held = append(held, must(takers["fixed"](s.Ctx, c, fmt.Sprint(i))))
		}
		replica.CutOff()
		s.restart(0, s.loseAll, c)
		time.Sleep(1200*time.Millisecond + bubble.Moment) // the first question finds its connection broken
		require.False(s, slices.ContainsFunc(held, func(ctx context.Context) bool { return ctx.Err() == nil }))
	})
}

func TestEachServerOfAQuorumPausesAfterItsRestart(t *testing.T) {
	playOn(t, 3, func(s scene) {
		holders, rivals := s.Process(bubble.RoundTrip), s.Process(bubble.RoundTrip)
		quorumOf := func(c []*holdfast.Client) holdfast.Locker {
			return rlock.Quorum(c[0].Lock("n"), c[1].Lock("n"), c[2].Lock("n"))
		}
		h := s.lock(quorumOf(holders))
		require.ErrorIs(s, bubble.ErrOf(quorumOf(rivals).TryLock(s.Ctx)), holdfast.ErrNotAcquired)
		for i := range 2 {
			s.Link(holders[i]).Cut(false)
			s.Link(rivals[i]).Cut(false)
			s.Servers[i].Run([]string{"FLUSHALL"})
			s.Servers[i].Restart()
		}
		s.lock(quorumOf(rivals))
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrLost)
	})
}

func TestOnlyAHolderAsksAndOnlyOnceASecond(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia()
		questions := proxy.Add(faultproxy.Rule{Match: faultproxy.Subcommand("info", "server")})
		var holds []*holdfast.Hold
		for i := range 50 {
			holds = append(holds, s.lock(c.Lock(fmt.Sprint(i))))
		}
		time.Sleep(time.Minute)
		require.InDelta(s, 60, questions.Hits(), 2)
		s.unlock(holds...)
		before := questions.Hits()
		time.Sleep(time.Minute)
		require.Equal(s, before, questions.Hits())
	})
}

func TestOtherEventsCauseNoPause(t *testing.T) {
	var runID atomic.Int64
	playEach(t, 1, map[string]func(scene, *faultproxy.Proxy){
		"closed connections": func(_ scene, p *faultproxy.Proxy) { p.Cut() },
		"SCRIPT FLUSH":       func(s scene, _ *faultproxy.Proxy) { s.Servers[0].Run([]string{"SCRIPT", "FLUSH"}) },
		"a first replica":    func(s scene, _ *faultproxy.Proxy) { s.Servers[0].AddReplica(bubble.Instant) },
		"a run ID that keeps changing": func(_ scene, p *faultproxy.Proxy) {
			p.Add(faultproxy.Rule{Match: faultproxy.Subcommand("info", "server"), Do: faultproxy.RewriteText(func(info string) string {
				return strings.Replace(info, "run_id:", fmt.Sprint("run_id:", runID.Add(1)), 1)
			})})
			p.Cut()
		},
		"INFO is denied": func(_ scene, p *faultproxy.Proxy) {
			p.Add(faultproxy.Rule{Match: faultproxy.Subcommand("info", "server"), Do: faultproxy.Refusal("NOPERM no permissions to run the 'info' command")})
			p.Cut()
		},
	}, func(s scene, event func(scene, *faultproxy.Proxy)) {
		proxy, c := s.ConnectVia()
		kept := s.lock(c.Lock("kept"))
		event(s, proxy)
		for range 20 {
			require.NoError(s, c.Lock("n").Do(s.timeout(bubble.Moment), nothing))
			time.Sleep(time.Second)
		}
		require.NoError(s, kept.Context().Err())
	})
}

// twemproxy closes the connection at a command that it doesn't know.
func TestProxyThatHangsUpAtInfoWorksWithoutReplicas(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia(holdfast.WithoutReplicas())
		hangUps := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("info"), Do: faultproxy.CloseBeforeForward})
		kept := s.lock(c.Lock("kept"))
		for range 600 {
			require.NoError(s, c.Lock("n").Do(s.timeout(bubble.Moment), nothing))
			time.Sleep(time.Second)
		}
		require.NoError(s, kept.Context().Err())
		require.Less(s, hangUps.Hits(), 20)
	})
}

// The application's command gets the error, and go-redis replaces the connection.
func TestRestartThatOnlyTheApplicationHasNoticedPausesToo(t *testing.T) {
	play(t, func(s scene) {
		rdb := s.Dial(0, bubble.RoundTrip, func(o *redis.Options) { o.PipelinePoolSize = -1 })
		c := s.Client(rdb, holdfast.WithoutReplicas())
		require.NoError(s, c.Lock("n").Do(s.Ctx, nothing))
		s.restart(0, s.loseAll, c)
		redistest.Eventually(s, func() bool { return rdb.Ping(s.Ctx).Err() == nil }, "the application reconnects")
		began := time.Now()
		require.NoError(s, c.Lock("n").Do(s.Ctx, nothing))
		require.GreaterOrEqual(s, time.Since(began), restartPause)
	})
}
