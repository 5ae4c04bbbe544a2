package primitives

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
)

// The tests of this file are about a client that has neither WithReplicas nor WithoutReplicas.

const (
	// giveUpTime is how long a client with a plain address waits for a silent replica.
	giveUpTime = 2 * time.Second

	replicaIsSilent    = "a replica is silent"
	replicaGivenUp     = "a silent replica is given up"
	replicaCountsAgain = "a replica counts again"
)

// grants has a call of each kind that must wait for replicas.
var grants = map[string]func(ctx context.Context, c *holdfast.Client, name string) error{
	"plain":  func(ctx context.Context, c *holdfast.Client, n string) error { return c.Lock(n).Do(ctx, nothing) },
	"fair":   func(ctx context.Context, c *holdfast.Client, n string) error { return c.FairLock(n).Do(ctx, nothing) },
	"fenced": func(ctx context.Context, c *holdfast.Client, n string) error { return c.FencedLock(n).Do(ctx, nothing) },
	"read": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.RWLock(n).Read().Do(ctx, nothing)
	},
	"write": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.RWLock(n).Write().Do(ctx, nothing)
	},
	"multi": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.MultiLock(c.Lock(n+"a"), c.Lock(n+"b")).Do(ctx, nothing)
	},
	"semaphore": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.Semaphore(n).WithDefault(1).Acquire(ctx, 1)
	},
	"expirable": func(ctx context.Context, c *holdfast.Client, n string) error {
		return c.ExpirableSemaphore(n).WithLimit(1).Do(ctx, nothing)
	},
	"idempotent": func(ctx context.Context, c *holdfast.Client, n string) error {
		_, err := c.Idempotent(ctx, n, time.Hour, func(context.Context) ([]byte, error) { return nil, nil })
		return err
	},
}

type grantCall = func(ctx context.Context, c *holdfast.Client, name string) error

func TestFirstGrantWaitsForTheReplica(t *testing.T) {
	playEach(t, 1, grants, func(s scene, grant grantCall) {
		const lag = 200 * time.Millisecond
		s.Servers[0].AddReplica(lag)
		began := time.Now()
		require.NoError(s, grant(s.Ctx, s.Connect(), "n"))
		require.GreaterOrEqual(s, time.Since(began), lag)
	})
}

func TestErrorAtTheDeadlineNamesTheSilentReplica(t *testing.T) {
	playEach(t, 1, grants, func(s scene, grant grantCall) {
		replica, c := s.Servers[0].AddReplica(bubble.Instant), s.client("app")
		require.NoError(s, grant(s.Ctx, c, "before"))
		replica.CutOff()
		for i := range 6 { // before the first WAIT has timed out, and after
			err := grant(s.timeout(250*time.Millisecond), c, fmt.Sprint(i))
			require.ErrorIs(s, err, context.DeadlineExceeded)
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.ErrorContains(s, err, replicaIsSilent)
		}
	})
}

func TestSilentReplicaIsGivenUpAndCountsAgain(t *testing.T) {
	playEach(t, 1, grants, func(s scene, grant grantCall) {
		replica, c := s.Servers[0].AddReplica(bubble.Instant), s.client("app")
		kept := s.lock(c.Lock("kept"))
		replica.CutOff()
		began := time.Now()
		require.NoError(s, grant(s.Ctx, c, "during"))
		require.WithinRange(s, time.Now(), began.Add(giveUpTime), began.Add(commandTimeout))
		time.Sleep(2 * lease)
		replica.Reconnect()
		time.Sleep(2 * lease)
		require.NoError(s, kept.Context().Err())
		require.Len(s, s.logged(replicaGivenUp), 1)
		require.Len(s, s.logged(replicaCountsAgain), 1)

		replica.CutOff()
		require.ErrorContains(s, grant(s.timeout(time.Second), c, "after"), replicaIsSilent)
	})
}

func TestIdleClientKeepsAReplicaThatIsBack(t *testing.T) {
	play(t, func(s scene) {
		replica, c := s.Servers[0].AddReplica(bubble.Instant), s.client("app")
		require.NoError(s, c.Lock("before").Do(s.Ctx, nothing))
		replica.CutOff()
		require.Error(s, c.Lock("during").Do(s.timeout(250*time.Millisecond), nothing))
		time.Sleep(time.Second)
		replica.Reconnect()
		time.Sleep(2 * giveUpTime)
		require.Empty(s, s.logged(replicaGivenUp))
	})
}

// breaker is a hook that blocks pipelines while it is open, as a circuit breaker does.
type breaker struct {
	redistest.CommandCounter
	isOpen atomic.Bool
}

func (b *breaker) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if b.isOpen.Load() && slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == "wait" }) {
			return errors.New("the circuit is open")
		}
		return next(ctx, cmds)
	}
}

func TestHookThatBlocksAGrantDoesNotMakeTheReplicaSilent(t *testing.T) {
	play(t, func(s scene) {
		var hook breaker
		replica, rdb := s.Servers[0].AddReplica(bubble.Instant), s.Dial(0, bubble.RoundTrip)
		rdb.AddHook(&hook)
		c := s.Client(rdb)
		require.NoError(s, c.Lock("before").Do(s.Ctx, nothing))
		hook.isOpen.Store(true)
		require.Error(s, c.Lock("during").Do(s.timeout(2*giveUpTime), nothing))
		hook.isOpen.Store(false)
		replica.CutOff()
		require.ErrorContains(s, c.Lock("after").Do(s.timeout(time.Second), nothing), replicaIsSilent)
	})
}

func TestReleasesLimitersAndQuotasDoNotWaitForASilentReplica(t *testing.T) {
	play(t, func(s scene) {
		replica, c := s.Servers[0].AddReplica(bubble.Instant), s.Connect()
		h, limiter := s.lock(c.Lock("lock")), c.RateLimiter("limiter")
		require.NoError(s, limiter.SetRate(s.Ctx, rlimiter.Overall, 1, time.Hour))
		replica.CutOff()
		began := time.Now()
		s.unlock(h)
		require.NoError(s, limiter.TryAcquire(s.Ctx, 1))
		require.True(s, must(c.Quota("quota", rquota.Rate("calls", 1, time.Hour)).Allow(s.Ctx)).Allowed)
		require.Less(s, time.Since(began), bubble.Moment)
	})
}

func TestServerWithoutReplicasGetsOneInfoPerSecondAndNoWait(t *testing.T) {
	play(t, func(s scene) {
		var sent redistest.CommandCounter
		rdb := s.Dial(0, bubble.RoundTrip)
		rdb.AddHook(&sent)
		c := s.Client(rdb)
		require.NoError(s, c.Lock("n").Do(s.Ctx, nothing))
		sent.Reset()
		const calls, interval = 105, 100 * time.Millisecond
		for range calls {
			began := time.Now()
			require.NoError(s, c.Lock("n").Do(s.Ctx, nothing))
			s.RequireElapsed(began, 0, 2, "Do returned")
			time.Sleep(time.Until(began.Add(interval)))
		}
		require.InDelta(s, 10, sent.Count("info"), 1)
		require.EqualValues(s, 2*calls, sent.Total())
	})
}

func TestDiagnoseReportsAFarOrSilentReplica(t *testing.T) {
	play(t, func(s scene) {
		replica := s.Servers[0].AddReplica(time.Millisecond)
		diagnose := func() holdfast.Check {
			checks := must(s.Connect().Diagnose(s.Ctx))
			return checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "replicas" })]
		}
		require.Equal(s, holdfast.CheckOK, diagnose().Status)
		replica.SetLag(80 * time.Millisecond)
		require.Contains(s, diagnose().Detail, "a replica is far away (127.0.0.1:6380): each grant waits 80ms")
		require.NotContains(s, diagnose().Advice, "WithReplicas")
		replica.CutOff()
		require.Contains(s, diagnose().Detail, "only 0 of 1 acknowledged")
	})
}
