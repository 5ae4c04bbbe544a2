package primitives

import (
	"context"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

type exclusiveCall func(ctx context.Context, c *holdfast.Client, name string, opts ...rlock.Option) error

func lockCall(locker func(*holdfast.Client, string) holdfast.Locker) exclusiveCall {
	return func(ctx context.Context, c *holdfast.Client, n string, opts ...rlock.Option) error {
		return bubble.ErrOf(locker(c, n).Lock(ctx, opts...))
	}
}

// exclusiveHolds acquire a name that has room for one holder, and keep it.
var exclusiveHolds = map[string]exclusiveCall{
	"plain": lockCall(plainLock),
	"fair":  lockCall(func(c *holdfast.Client, n string) holdfast.Locker { return c.FairLock(n) }),
	"write": lockCall(func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }),
	"multi": lockCall(func(c *holdfast.Client, n string) holdfast.Locker { return c.MultiLock(c.Lock(n+"a"), c.Lock(n+"b")) }),
	"permit": func(ctx context.Context, c *holdfast.Client, n string, opts ...rlock.Option) error {
		return bubble.ErrOf(c.ExpirableSemaphore(n).WithLimit(1).Acquire(ctx, opts...))
	},
	"semaphore": func(ctx context.Context, c *holdfast.Client, n string, opts ...rlock.Option) error {
		return c.Semaphore(n).WithDefault(1).TryAcquire(ctx, 1, append([]rlock.Option{holdfast.Wait(time.Hour)}, opts...)...)
	},
}

func ensureCall(ctx context.Context, c *holdfast.Client, n string, opts ...rlock.Option) error {
	load := func(context.Context) (int, bool, error) { return 0, false, nil }
	return bubble.ErrOf(holdfast.Ensure(ctx, c, n, load, func(context.Context) (int, error) { return 1, nil }, opts...))
}

func TestWaitBehindAPausedGrantIsUnavailable(t *testing.T) {
	calls := maps.Clone(exclusiveHolds)
	calls["Ensure"] = ensureCall
	playEach(t, 1, calls, func(s scene, acquire exclusiveCall) {
		first, second := s.client("first"), s.client("second")
		require.NoError(s, acquire(s.Ctx, first, "before:1"))
		require.NoError(s, acquire(s.Ctx, second, "before:2"))
		s.restart(0, keepAll, first, second)
		paused := asyncErr(func() error { return acquire(s.Ctx, first, "n") })
		time.Sleep(settle)

		require.ErrorIs(s, acquire(s.Ctx, second, "n", holdfast.Wait(0)), holdfast.ErrNotAcquired, "the first client outlasts the pause")
		for _, err := range []error{acquire(s.Ctx, second, "n", holdfast.Wait(400*time.Millisecond)), acquire(s.timeout(400*time.Millisecond), second, "n")} {
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		}
		require.NoError(s, (<-paused).Err)
	})
}

func TestWaitForTheClientsOwnHolderIsBusyInAPause(t *testing.T) {
	playEach(t, 1, exclusiveHolds, func(s scene, acquire exclusiveCall) {
		c := s.client("app", holdfast.WithoutReports())
		require.NoError(s, acquire(s.Ctx, c, "n"))
		s.restart(0, keepAll, c)
		require.ErrorIs(s, acquire(s.timeout(time.Second), c, "other"), holdfast.ErrUnavailable)
		require.ErrorIs(s, acquire(s.Ctx, c, "n", holdfast.Wait(400*time.Millisecond)), holdfast.ErrNotAcquired)
	})
}

func TestEnsureNamesThePauseAtItsDeadline(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		require.NoError(s, ensureCall(s.Ctx, c, "before"))
		s.restart(0, keepAll, c)
		err := ensureCall(s.timeout(time.Second), c, "n")
		require.ErrorIs(s, err, context.DeadlineExceeded)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.ErrorContains(s, err, hasRestarted)
	})
}

// replacesIdleConns has go-redis replace a connection without an error, as it does with a real socket that the server has closed.
func replacesIdleConns(o *redis.Options) { o.ConnMaxIdleTime = 4 * time.Second }

func TestFirstWaitAfterARestartIsUnavailableBehindAPausedGrant(t *testing.T) {
	playEach(t, 1, exclusiveHolds, func(s scene, acquire exclusiveCall) {
		first, second := s.client("first"), s.Client(s.Dial(0, 80*time.Millisecond, replacesIdleConns))
		require.NoError(s, acquire(s.Ctx, first, "before:1"))
		require.ErrorIs(s, acquire(s.Ctx, second, "before:1", holdfast.Wait(0)), holdfast.ErrNotAcquired)
		time.Sleep(20 * time.Second)
		s.restart(0, keepAll, first)
		paused := asyncErr(func() error { return acquire(s.Ctx, first, "n") })
		time.Sleep(settle)
		require.ErrorIs(s, acquire(s.Ctx, second, "n", holdfast.Wait(100*time.Millisecond)), holdfast.ErrUnavailable)
		require.NoError(s, (<-paused).Err)
	})
}

func TestBusyReplyBeginsThePause(t *testing.T) {
	t.Parallel()
	for kind, acquire := range exclusiveHolds {
		for _, later := range []time.Duration{restartPause, time.Minute} {
			playAs(t, kind+"/"+later.String(), func(s scene) {
				holder, c := s.client("holder"), s.Client(s.Dial(0, bubble.RoundTrip, replacesIdleConns))
				require.NoError(s, acquire(s.Ctx, holder, "n"))
				require.ErrorIs(s, acquire(s.Ctx, c, "n", holdfast.Wait(0)), holdfast.ErrNotAcquired)
				time.Sleep(20 * time.Second)
				s.restart(0, keepAll, holder)
				time.Sleep(5 * time.Second)
				require.ErrorIs(s, acquire(s.Ctx, c, "n", holdfast.Wait(0)), holdfast.ErrNotAcquired)
				time.Sleep(later)
				require.NoError(s, acquire(s.timeout(bubble.Moment), c, "free"))
			})
		}
	}
}

func TestPausedCallIsGrantedWhenThePauseEnds(t *testing.T) {
	playEach(t, 1, tries, func(s scene, try grantCall) {
		c := s.client("app")
		require.NoError(s, try(s.Ctx, c, "before"))
		s.restart(0, keepAll, c)
		require.NoError(s, bubble.ErrOf(c.Lock("n").IsLocked(s.Ctx)), "reconnecting takes a random time")
		began := time.Now()
		require.NoError(s, try(s.Ctx, c, "n"))
		s.RequireElapsed(began, restartPause, 10, "granted") // Idempotent needs the most round trips
	})
}

func TestWithoutRestartPauseNoCallFailsAndHoldersStillCheck(t *testing.T) {
	playEach(t, 1, takers, func(s scene, acquire taker) {
		c := s.client("app", holdfast.WithoutRestartPause())
		held := must(acquire(s.Ctx, c, "kept"))
		s.restart(0, s.loseAll, c)
		must(acquire(s.timeout(bubble.Moment), c, "new"))
		time.Sleep(bubble.Moment)
		require.ErrorIs(s, context.Cause(held), holdfast.ErrLost)
		require.Len(s, s.logged("holds are checked"), 1)
	})
}

func TestRivalPausesAfterALongLoad(t *testing.T) {
	playEach(t, 1, map[string]func(context.Context, *holdfast.Client) error{
		"it locks at once": func(ctx context.Context, c *holdfast.Client) error { return c.Lock("n").Do(ctx, nothing) },
		"it reads first": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(c.Idempotent(ctx, "n", time.Hour, func(context.Context) ([]byte, error) { return nil, nil }))
		},
	}, func(s scene, enter func(context.Context, *holdfast.Client) error) {
		proxy, rival := s.ConnectVia(holdfast.WithoutReplicas())
		require.NoError(s, rival.Lock("before").Do(s.Ctx, nothing))
		s.Servers[0].Restart()
		proxy.Cut()
		loading := proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("LOADING Redis is loading the dataset in memory")})
		time.Sleep(35 * time.Second)
		entered := asyncErr(func() error { return enter(s.Ctx, rival) })
		time.Sleep(time.Second)
		loading.Remove()
		loaded := time.Now()
		require.NoError(s, (<-entered).Err)
		require.GreaterOrEqual(s, time.Since(loaded), restartPause)
	})
}

func TestDeniedInfoIsLoggedOnce(t *testing.T) {
	type setUp struct {
		reply string
		opts  []holdfast.Option
		risks []string
	}
	const denied = "NOPERM User app has no permissions to run the 'info' command"
	playEach(t, 1, map[string]setUp{
		"default":              {denied, nil, []string{"restart", "eviction"}},
		"WithoutRestartPause":  {denied, []holdfast.Option{holdfast.WithoutRestartPause()}, []string{"eviction"}},
		"WithoutEvictionCheck": {denied, []holdfast.Option{holdfast.WithoutEvictionCheck()}, []string{"restart"}},
		"both options":         {denied, []holdfast.Option{holdfast.WithoutRestartPause(), holdfast.WithoutEvictionCheck()}, nil},
		"no such command":      {"ERR unknown command 'info'", nil, nil},
	}, func(s scene, with setUp) {
		proxy, c := s.ConnectVia(append(with.opts, holdfast.WithLogger(s.logger()))...)
		proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("info"), Do: faultproxy.Refusal(with.reply)})
		s.lock(c.Lock("n"))
		time.Sleep(5 * time.Minute)
		lines := s.logged("+info")
		require.Len(s, lines, min(len(with.risks), 1))
		require.Equal(s, with.risks, regexp.MustCompile("restart|eviction").FindAllString(strings.Join(lines, ""), -1))
	})
}
