package primitives

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
)

type namedCall func(ctx context.Context, c *holdfast.Client, name string) error

func lockAndUnlock(ctx context.Context, c *holdfast.Client, name string) error {
	h, err := c.Lock(name).Lock(ctx)
	if err != nil {
		return err
	}
	return h.Unlock(context.WithoutCancel(ctx))
}

func readUsage(ctx context.Context, c *holdfast.Client, name string) error {
	return bubble.ErrOf(c.Quota(name, rquota.Rate("r", 1, time.Hour)).Usage(ctx))
}

// offer makes calls on new names at even intervals, and blocks until all have returned.
func (s scene) offer(perSecond int, length, deadline time.Duration, call func(ctx context.Context, name string)) {
	var calls sync.WaitGroup
	for start := time.Now(); time.Since(start) < length; time.Sleep(time.Second / time.Duration(perSecond)) {
		name := strconv.FormatInt(time.Now().UnixNano(), 36)
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(s.Ctx, deadline)
			defer cancel()
			call(ctx, name)
		})
	}
	calls.Wait()
}

// The callers give up before their own commands fail, or before those are sent.
func TestDeadlineErrorsSayThatRedisHangs(t *testing.T) {
	playEach(t, 1, map[string]namedCall{
		"lock":  lockAndUnlock,
		"usage": readUsage,
		"is locked": func(ctx context.Context, c *holdfast.Client, name string) error {
			return bubble.ErrOf(c.Lock(name).IsLocked(ctx))
		},
		"permit": func(ctx context.Context, c *holdfast.Client, name string) error {
			return bubble.ErrOf(c.ExpirableSemaphore(name).WithLimit(1).Acquire(ctx))
		},
		"latch": func(ctx context.Context, c *holdfast.Client, name string) error { return c.Latch(name).Await(ctx) },
		"set count": func(ctx context.Context, c *holdfast.Client, name string) error {
			return bubble.ErrOf(c.Latch(name).TrySetCount(ctx, 1))
		},
		"limiter": func(ctx context.Context, c *holdfast.Client, name string) error {
			return bubble.ErrOf(c.RateLimiter("shared", rlimiter.Default(rlimiter.Overall, 1, time.Hour)).Allow(ctx, 1))
		},
	}, func(s scene, call namedCall) {
		c := s.party()
		s.Servers[0].Stall(15 * time.Second)
		s.offer(20, 2*time.Second, 5*time.Second, func(ctx context.Context, name string) {
			assert.ErrorIs(s, call(ctx, c.Client, name), holdfast.ErrUnavailable)
		})
		s.offer(20, 2*time.Second, 500*time.Millisecond, func(ctx context.Context, name string) {
			err := call(ctx, c.Client, name)
			assert.ErrorIs(s, err, holdfast.ErrUnavailable)
			assert.ErrorIs(s, err, context.DeadlineExceeded)
		})
	})
}

func TestDeadlineErrorsOfAnOverloadDoNotBlameRedis(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].SetScriptTime(500 * time.Microsecond)
		c := s.Connect()
		var failed atomic.Int64
		s.offer(2000, 2*time.Second, 200*time.Millisecond, func(ctx context.Context, name string) {
			if err := lockAndUnlock(ctx, c, name); err != nil {
				failed.Add(1)
				assert.NotErrorIs(s, err, holdfast.ErrUnavailable)
			}
		})
		require.Positive(s, failed.Load())
	})
}

func TestSlowReplicaWithinItsTimeoutFailsNoCall(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].AddReplica(600 * time.Millisecond)
		c := s.Connect(holdfast.WithReplicas(1, time.Second))
		s.offer(300, 8*time.Second, time.Second, func(ctx context.Context, name string) {
			quick, cancel := context.WithTimeout(ctx, bubble.Moment)
			defer cancel()
			assert.NoError(s, readUsage(quick, c, name+"q"))
			assert.NoError(s, lockAndUnlock(ctx, c, name))
		})
	})
}

// The acquisitions use up the limit in flight.
func TestDeadReplicaDoesNotDelayReads(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].SetScriptTime(time.Microsecond)
		s.Servers[0].AddReplica(time.Millisecond).CutOff()
		c := s.Connect(holdfast.WithReplicas(1, 2*time.Second))
		s.offer(600, 3*time.Second, time.Minute, func(ctx context.Context, name string) {
			quick, cancel := context.WithTimeout(ctx, bubble.Moment)
			defer cancel()
			assert.NoError(s, readUsage(quick, c, name+"q"))
			assert.ErrorIs(s, lockAndUnlock(ctx, c, name), holdfast.ErrNotReplicated)
		})
	})
}

func TestLogAndHookSayWhenCallsAreHeldBack(t *testing.T) {
	const slow, hung, over = "Redis is slower than the calls arrive", "Redis doesn't reply, so", "no longer held back"
	playEach(t, 1, map[string]string{"slow": slow, "hung": hung}, func(s scene, want string) {
		s.Servers[0].SetScriptTime(500 * time.Microsecond)
		var heldBack atomic.Int64
		c := s.party(holdfast.WithInstrumentation(holdfast.Instrumentation{HeldBack: func(calls int) { heldBack.Add(int64(calls)) }}))
		call := func(ctx context.Context, name string) {
			if err := lockAndUnlock(ctx, c.Client, name); ctx.Err() == nil {
				assert.NoError(s, err)
			}
		}
		s.offer(400, time.Second, 200*time.Millisecond, call)
		require.Zero(s, heldBack.Load())

		if want == hung {
			s.Servers[0].Stall(3 * time.Second)
		}
		s.offer(2000, 2500*time.Millisecond, 200*time.Millisecond, call)
		require.Equal(s, 1, c.logged(want))
		require.Equal(s, 1, c.logged("held back"))

		time.Sleep(15 * time.Second)
		require.Equal(s, 1, c.logged(over))
		require.Greater(s, heldBack.Load(), int64(2000))
		require.Equal(s, 1, c.logged(slog.Int64("calls", heldBack.Load()).String()))
	})
}

func TestLogDoesNotSayThatCallsAreHeldBackAfterTheQueueHasDrained(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].SetScriptTime(500 * time.Microsecond)
		c := s.party()
		s.offer(2000, 2500*time.Millisecond, 200*time.Millisecond, func(ctx context.Context, name string) {
			if err := lockAndUnlock(ctx, c.Client, name); ctx.Err() == nil {
				assert.NoError(s, err)
			}
		})
		time.Sleep(3 * time.Second) // without a reply, as in an outage
		require.NoError(s, lockAndUnlock(s.Ctx, c.Client, "n"))
		time.Sleep(time.Second)
		require.Equal(s, 1, c.logged("are held back"))
	})
}

// Once connections are refused, commands fail at once and nothing is queued.
func TestLogSaysThatCallsAreNoLongerHeldBackOnlyAfterAReply(t *testing.T) {
	const over = "no longer held back"
	play(t, func(s scene) {
		c := s.party()
		s.Servers[0].Stall(4 * time.Second)
		s.offer(500, 3*time.Second, 200*time.Millisecond, func(ctx context.Context, name string) {
			assert.Error(s, lockAndUnlock(ctx, c.Client, name))
		})
		c.disconnect()
		time.Sleep(time.Minute)
		require.Equal(s, 1, c.logged("Redis doesn't reply, so"))
		require.Zero(s, c.logged(over))

		c.reconnect()
		require.NoError(s, lockAndUnlock(s.Ctx, c.Client, "n"))
		require.Equal(s, 1, c.logged(over))
	})
}

func TestSheddingCanBeTurnedOff(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].SetScriptTime(500 * time.Microsecond)
		servedWith := func(opts ...holdfast.Option) int64 {
			defer time.Sleep(time.Minute)
			c := s.Connect(opts...)
			var served atomic.Int64
			s.offer(2000, 4*time.Second, 200*time.Millisecond, func(ctx context.Context, name string) {
				if lockAndUnlock(ctx, c, name) == nil {
					served.Add(1)
				}
			})
			return served.Load()
		}
		off, on := servedWith(holdfast.WithLoadSheddingAbove(math.MaxInt)), servedWith()
		s.Log(off, on)
		require.Less(s, off, on/2, "after the first moments, 1,000 calls in flight take too long")
	})
}

func TestDiagnoseWarnsOfOthersSlowCommands(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		status := func() holdfast.CheckStatus {
			checks, err := c.Diagnose(s.Ctx)
			require.NoError(s, err)
			return checks[len(checks)-1].Status
		}
		require.Equal(s, holdfast.CheckOK, status())

		ctx, cancel := context.WithCancel(s.Ctx)
		var other sync.WaitGroup
		defer other.Wait()
		defer cancel()
		other.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				time.Sleep(time.Until(s.Servers[0].Stall(time.Duration(30+40*(i%4))*time.Millisecond)) + bubble.RoundTrip/2)
			}
		})
		require.Equal(s, holdfast.CheckWarning, status())
	})
}

// A new connection takes several replies, which together exceed the command timeout.
func TestDiagnoseTellsASlowServerFromOneThatHangs(t *testing.T) {
	type verdict struct {
		reply, commandTimeout time.Duration
		connection, roundTrip holdfast.CheckStatus
	}
	playEach(t, 1, map[string]verdict{
		"550 ms":              {550 * time.Millisecond, commandTimeout, holdfast.CheckOK, holdfast.CheckWarning},
		"700 ms":              {700 * time.Millisecond, commandTimeout, holdfast.CheckOK, holdfast.CheckWarning},
		"1.3 s":               {1300 * time.Millisecond, commandTimeout, holdfast.CheckOK, holdfast.CheckWarning},
		"2 s":                 {2 * time.Second, commandTimeout, holdfast.CheckOK, holdfast.CheckFailed},
		"2 s, a long timeout": {2 * time.Second, 6 * time.Second, holdfast.CheckOK, holdfast.CheckWarning},
		"hung":                {time.Minute, commandTimeout, holdfast.CheckFailed, holdfast.CheckSkipped},
	}, func(s scene, want verdict) {
		rdb := s.Dial(0, want.reply, func(o *redis.Options) { o.Protocol, o.DisableIdentity, o.ClientName = 3, false, "app" })
		defer time.Sleep(2 * time.Minute) // for the delayed replies
		got := make(map[holdfast.CheckName]holdfast.Check)
		for _, check := range must(s.Client(rdb, holdfast.WithCommandTimeout(want.commandTimeout)).Diagnose(s.Ctx)) {
			got[check.Name] = check
		}
		require.Equal(s, want.connection, got["connection"].Status, got)
		require.Equal(s, want.roundTrip, got["round-trip"].Status, got)
		if want.connection == holdfast.CheckOK {
			require.Contains(s, got["round-trip"].Detail, "slow")
			require.NotEqual(s, holdfast.CheckWarning, got["pubsub"].Status, got["pubsub"])
		}
	})
}

// A new client hasn't learned the round trip yet, and the server doesn't know the script that reads the reports.
func TestSlowServerLeavesSnapshotsTheirReports(t *testing.T) {
	first := func(snapshots iter.Seq2[inspect.Info, error]) (inspect.Info, error) {
		for info, err := range snapshots {
			return info, err
		}
		return inspect.Info{}, errors.New("no snapshot")
	}
	type read func(context.Context, *holdfast.Client) (inspect.Info, error)
	playEach(t, 1, map[string]read{
		"Inspect": func(ctx context.Context, c *holdfast.Client) (inspect.Info, error) { return c.Inspect(ctx, "x") },
		"Watch":   func(ctx context.Context, c *holdfast.Client) (inspect.Info, error) { return first(c.Watch(ctx, "x")) },
	}, func(s scene, read read) {
		defer time.Sleep(time.Minute) // for the delayed replies
		h := must(s.Client(s.Dial(0, time.Millisecond)).Lock("x").Lock(s.Ctx))
		require.NoError(s, s.Admin.ScriptFlush(s.Ctx).Err())
		must(s.Connect().Inspect(s.Ctx, "free")) // loads the script of a snapshot
		slow := s.Client(s.Dial(0, 1200*time.Millisecond), holdfast.WithCommandTimeout(12*time.Second))
		require.NoError(s, must(read(s.Ctx, slow)).ReportsErr)
		require.NoError(s, h.Unlock(s.Ctx))
	})
}
