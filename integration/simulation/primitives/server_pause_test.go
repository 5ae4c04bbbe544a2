package primitives

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// The tests of this file are about the calls that a pause of the grants meets.

// tries has a call of each kind that doesn't wait.
var tries = map[string]grantCall{
	"plain": func(ctx context.Context, c *holdfast.Client, n string) error {
		return bubble.ErrOf(c.Lock(n).TryLock(ctx))
	},
	"fair": func(ctx context.Context, c *holdfast.Client, n string) error {
		return bubble.ErrOf(c.FairLock(n).TryLock(ctx))
	},
	"read": func(ctx context.Context, c *holdfast.Client, n string) error {
		return bubble.ErrOf(c.RWLock(n).Read().TryLock(ctx))
	},
	"multi": func(ctx context.Context, c *holdfast.Client, n string) error {
		return bubble.ErrOf(c.MultiLock(c.Lock(n+"a"), c.Lock(n+"b")).TryLock(ctx))
	},
	"semaphore": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.Semaphore(n).WithDefault(1).TryAcquire(ctx, 1)
	},
	"drain": func(ctx context.Context, c *holdfast.Client, n string) error {
		return bubble.ErrOf(c.Semaphore(n).WithDefault(1).Drain(ctx))
	},
	"expirable": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.ExpirableSemaphore(n).WithLimit(1).Do(ctx, nothing, holdfast.Wait(0))
	},
	"idempotent": grants["idempotent"],
}

// withSilentReplica returns a client that has counted a replica, which has then become silent.
func (s scene) withSilentReplica(opts ...holdfast.Option) *holdfast.Client {
	replica, c := s.Servers[0].AddReplica(bubble.Instant), s.client("app", opts...)
	require.NoError(s, grants["idempotent"](s.Ctx, c, "before"))
	replica.CutOff()
	return c
}

func TestCallThatDoesNotWaitOutlastsAPause(t *testing.T) {
	playEach(t, 1, tries, func(s scene, try grantCall) {
		c := s.withSilentReplica(holdfast.WithCommandTimeout(time.Second))
		require.NoError(s, try(s.Ctx, c, "n"))
	})
}

func TestReplayOutlastsAPause(t *testing.T) {
	playEach(t, 1, map[string]time.Duration{"no wait": 0, "a wait": time.Minute}, func(s scene, wait time.Duration) {
		c := s.withSilentReplica(holdfast.WithCommandTimeout(time.Second))
		require.True(s, must(c.Idempotent(s.Ctx, "before", time.Hour, func(context.Context) ([]byte, error) { return nil, nil }, holdfast.Wait(wait))).Replayed)
	})
}

func TestCallThatDoesNotWaitEndsAfterThreeCommandTimeouts(t *testing.T) {
	playEach(t, 1, tries, func(s scene, try grantCall) {
		const timeout = 600 * time.Millisecond
		c, began := s.withSilentReplica(holdfast.WithCommandTimeout(timeout)), time.Now()
		require.ErrorContains(s, try(s.Ctx, c, "n"), replicaIsSilent)
		s.RequireElapsed(began, 3*timeout, 2, "the call returned")
	})
}

func TestDeadlineEndsACallThatOutlastsAPause(t *testing.T) {
	playEach(t, 1, tries, func(s scene, try grantCall) {
		c := s.withSilentReplica(holdfast.WithCommandTimeout(time.Second))
		var calls sync.WaitGroup
		for i := range 10 { // the call's own timer must not race with the deadline
			ctx := s.timeout(1200 * time.Millisecond)
			calls.Go(func() { assert.ErrorIs(s, try(ctx, c, fmt.Sprint("n", i)), context.DeadlineExceeded) })
		}
		calls.Wait()
	})
}

func TestPauseProlongsACallOnlyWhileThePrimaryAnswers(t *testing.T) {
	playEach(t, 1, tries, func(s scene, try grantCall) {
		replica := s.Servers[0].AddReplica(bubble.Instant)
		proxy, c := s.ConnectVia()
		require.NoError(s, try(s.Ctx, c, "before"))
		replica.CutOff()
		began := time.Now()
		time.AfterFunc(700*time.Millisecond, func() { proxy.Blackhole(true) })
		require.ErrorIs(s, try(s.Ctx, c, "n"), holdfast.ErrUnavailable)
		require.Less(s, time.Since(began), commandTimeout+700*time.Millisecond)
		proxy.Blackhole(false)
	})
}

// Another process may have run the job on a promoted replica, where its reservation has ended by then.
func TestAtLeastAcceptsNoGrantAfterItsTime(t *testing.T) {
	lockers := map[string]func(*holdfast.Client) holdfast.Locker{
		"plain": func(c *holdfast.Client) holdfast.Locker { return c.Lock("job") },
		"multi": func(c *holdfast.Client) holdfast.Locker { return c.MultiLock(c.Lock("job-a"), c.Lock("job-b")) },
	}
	const timeout = time.Second
	t.Parallel()
	for kind, locker := range lockers {
		for _, atLeast := range []time.Duration{timeout / 2, 3 * timeout / 2} {
			playAs(t, fmt.Sprint(kind, atLeast), func(s scene) {
				c, began := s.withSilentReplica(holdfast.WithCommandTimeout(timeout)), time.Now()
				require.ErrorIs(s, bubble.ErrOf(locker(c).TryLock(s.Ctx, holdfast.AtLeast(atLeast))), holdfast.ErrUnavailable)
				s.RequireElapsed(began, max(timeout, atLeast), 2, "the call returned")
				time.Sleep(time.Second)
				require.Empty(s, s.keys("job"))
			})
		}
		playAs(t, kind+" in time", func(s scene) {
			c := s.withSilentReplica(holdfast.WithCommandTimeout(timeout))
			s.must(locker(c).TryLock(s.Ctx, holdfast.AtLeast(time.Minute)))
		})
	}
}

func TestAtLeastOfAMultiLockCountsFromItsFirstMember(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].AddReplica(400 * time.Millisecond)
		c := s.client("app", holdfast.WithCommandTimeout(time.Second))
		multi := c.MultiLock(c.Lock("job-a"), c.Lock("job-b"), c.Lock("job-c"))
		require.ErrorIs(s, bubble.ErrOf(multi.TryLock(s.Ctx, holdfast.AtLeast(time.Second))), holdfast.ErrUnavailable)
	})
}

func TestClosingDuringAPauseReturnsThePermits(t *testing.T) {
	closers := map[string]func(scene, *holdfast.Client) error{
		"Close":    func(_ scene, c *holdfast.Client) error { return c.Close() },
		"Shutdown": func(s scene, c *holdfast.Client) error { return c.Shutdown(s.timeout(600 * time.Millisecond)) },
	}
	t.Parallel()
	for name, closeClient := range closers {
		for after := 100 * time.Millisecond; after < giveUpTime; after += 450 * time.Millisecond {
			playAs(t, fmt.Sprint(name, after), func(s scene) {
				c := s.withSilentReplica()
				require.True(s, must(c.Semaphore("n").TrySetPermits(s.Ctx, 2)))
				require.Error(s, c.Semaphore("n").Acquire(s.timeout(after), 1))
				require.NoError(s, closeClient(s, c))
				require.EqualValues(s, 2, must(s.Connect().Semaphore("n").Available(s.Ctx)))
			})
		}
	}
}

func TestPauseIsNotLoggedAsASlowServer(t *testing.T) {
	play(t, func(s scene) {
		c := s.withSilentReplica()
		var calls sync.WaitGroup
		for i := range 4000 {
			calls.Go(func() { _ = c.Lock(fmt.Sprint(i)).Do(s.timeout(time.Second), nothing) }) // those of the pause fail
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
		require.Empty(s, s.logged("Redis is slower"))
		require.NotEmpty(s, s.logged("new calls are held back"))
		require.Contains(s, s.logged(replicaGivenUp)[0], "127.0.0.1:6380")
	})
}

// wakesWait makes INFO server say info, and returns the rule that counts the PINGs.
func wakesWait(proxy *faultproxy.Proxy, info string) *faultproxy.Fault {
	info = "run_id:1\r\n" + info
	proxy.Add(faultproxy.Rule{Match: faultproxy.Subcommand("info", "server"), Do: faultproxy.Rewrite(func(string) string {
		return fmt.Sprintf("$%d\r\n%s\r\n", len(info), info)
	})})
	return proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("ping")})
}

func TestLateWaitIsWokenOnlyWithIOThreads(t *testing.T) {
	type server struct {
		info  string
		lag   time.Duration
		pings int
	}
	playEach(t, 1, map[string]server{
		"late":       {"io_threads_active:1", 100 * time.Millisecond, 5}, // at doubling intervals
		"prompt":     {"io_threads_active:1", bubble.Instant, 0},
		"one thread": {"io_threads_active:0", 100 * time.Millisecond, 0},
	}, func(s scene, c server) {
		replica := s.Servers[0].AddReplica(bubble.Instant)
		proxy, client := s.ConnectVia()
		pings := wakesWait(proxy, c.info)
		for range 3 {
			require.NoError(s, client.Lock("before").Do(s.Ctx, nothing))
			time.Sleep(time.Second) // a client in use gets a second connection
		}
		replica.SetLag(c.lag)
		conns := proxy.Conns()
		require.NoError(s, client.Lock("n").Do(s.Ctx, nothing))
		require.Equal(s, c.pings, pings.Hits())
		require.Equal(s, conns, proxy.Conns())
	})
}

func TestLateWaitOpensNoConnection(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].AddReplica(100 * time.Millisecond)
		proxy, client := s.ConnectVia()
		pings := wakesWait(proxy, "io_threads_active:1")
		s.lock(client.Lock("n"))
		require.Equal(s, 1, proxy.Conns())
		require.Zero(s, pings.Hits())
	})
}
