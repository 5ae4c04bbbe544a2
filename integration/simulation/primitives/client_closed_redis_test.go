package primitives

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/relection"
)

const closedFirstWarning = "the go-redis client was closed before Shutdown"

func TestShutdownAfterTheGoRedisClientWasClosedNamesTheOrder(t *testing.T) {
	type mistake struct {
		make    func(s scene, c *holdfast.Client, closeRedis func())
		timeout time.Duration // of Shutdown
		matches []error
	}
	holdLock := func(s scene, c *holdfast.Client, closeRedis func()) {
		unlockAtCancel(s.lock(plainSide(c)))
		closeRedis()
	}
	playEach(t, 1, map[string]mistake{
		"lock":                 {holdLock, time.Minute, []error{holdfast.ErrUncertain}},
		"lock, short deadline": {holdLock, time.Second, []error{holdfast.ErrUncertain, context.DeadlineExceeded}},
		"Unlock has failed": {func(s scene, c *holdfast.Client, closeRedis func()) {
			h := s.lock(writeSide(c))
			closeRedis()
			require.ErrorIs(s, h.Unlock(s.Ctx), redis.ErrClosed)
		}, time.Minute, []error{holdfast.ErrUncertain}},
		"leader": {func(s scene, c *holdfast.Client, closeRedis func()) {
			asyncErr(func() error {
				return c.Election(lockName).Run(s.Ctx, func(ctx context.Context, _ relection.Term) error { return outlast(ctx) })
			})
			time.Sleep(settle)
			closeRedis()
		}, time.Minute, []error{holdfast.ErrUncertain}},
	}, func(s scene, m mistake) {
		c := s.client("app")
		m.make(s, c, func() { require.NoError(s, s.Redis(c).Close()) })
		err := c.Shutdown(s.timeout(m.timeout))

		var matches []error
		for _, target := range []error{holdfast.ErrClosed, redis.ErrClosed, holdfast.ErrUncertain, holdfast.ErrUnavailable, context.DeadlineExceeded} {
			if errors.Is(err, target) {
				matches = append(matches, target)
			}
		}
		require.Equal(s, m.matches, matches, "%v", err)
		require.ErrorContains(s, err, "go-redis client was closed")
		require.NotContains(s, err.Error(), "a request")
		warnings := s.logged(closedFirstWarning)
		require.Len(s, warnings, 1)
		require.Contains(s, warnings[0], "client_closed_redis_test.go")
	})
}

func TestShutdownNamesTheOrderAfterAFailedReleaseOfPermits(t *testing.T) {
	playEach(t, 1, map[string]blockingCall{"plain": blockingCalls["semaphore"], "expirable": blockingCalls["expirable"]}, func(s scene, call blockingCall) {
		observe, released := releaseErrors()
		c := s.client("app", observe)
		err := call(s.Ctx, c, func() { require.NoError(s, s.Redis(c).Close()) })
		require.ErrorIs(s, errors.Join(err, released()), redis.ErrClosed)
		require.NoError(s, c.Shutdown(s.Ctx))
		require.Len(s, s.logged(closedFirstWarning), 1)
	})
}

func TestShutdownBlamesTheOrderOnlyIfAReleaseFoundTheClientClosed(t *testing.T) {
	play(t, func(s scene) {
		idle, cutOff := s.client("idle"), s.client("cut-off")
		s.unlock(s.lock(idle.Lock("a")))
		require.NoError(s, s.Redis(idle).Close())
		require.NoError(s, idle.Shutdown(s.Ctx))

		unlockAtCancel(s.lock(cutOff.Lock("b")))
		s.Link(cutOff).Silence()
		require.ErrorIs(s, cutOff.Shutdown(s.Ctx), holdfast.ErrUncertain)
		s.Link(cutOff).Speak(0)
		time.Sleep(bubble.Moment)
		require.Empty(s, s.logged(closedFirstWarning))
	})
}
