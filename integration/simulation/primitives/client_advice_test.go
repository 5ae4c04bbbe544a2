package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

func requireNamesShutdown(s scene, err error) {
	s.Helper()
	require.ErrorContains(s, err, "Shutdown has released it")
	require.NotContains(s, err.Error(), "already released")
	require.ErrorIs(s, err, holdfast.ErrNotHeld)
	require.NotErrorIs(s, err, holdfast.ErrLost)
	require.NotErrorIs(s, err, holdfast.ErrClosed)
	var notHeld *holdfast.NotHeldError
	require.ErrorAs(s, err, &notHeld)
	require.Equal(s, holdfast.GivenBack, notHeld.Reason)
}

func TestUnlockNamesShutdown(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		h := take(s, s.Ctx, k.ours)
		ctx := h.Context()
		s.requireShutDown(k.us)
		require.ErrorIs(s, s.ended(ctx), holdfast.ErrReleased)
		requireNamesShutdown(s, h.Unlock(s.Ctx))
	})
}

func TestReleaseOfAPermitNamesShutdown(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		p := must(onePermit(c).Acquire(s.Ctx))
		require.NoError(s, c.Shutdown(s.Ctx))
		require.ErrorIs(s, s.ended(p.Context()), holdfast.ErrReleased)
		requireNamesShutdown(s, p.Release(s.Ctx))
	})
}

func TestGoroutineWithTheContextOfAHoldIsAdvisedWithOwner(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		reader := s.lock(c.RWLock("rw").Read())
		err := c.RWLock("rw").Write().Do(context.WithoutCancel(reader.Context()), nothing)
		require.ErrorIs(s, err, holdfast.ErrUpgrade)
		require.ErrorContains(s, err, "WithOwner")

		a, b := s.lock(c.Lock("a")), s.lock(c.Lock("b"))
		first := bubble.Async(func() (*holdfast.Hold, error) { return c.Lock("b").Lock(context.WithoutCancel(a.Context())) })
		second := bubble.Async(func() (*holdfast.Hold, error) { return c.Lock("a").Lock(context.WithoutCancel(b.Context())) })
		time.Sleep(5 * time.Second)
		s.unlock(reader, a, b)
		s.unlock(s.must(s.soon(first)), s.must(s.soon(second)))
		require.Regexp(s, "WithOwner", s.logged("holdfast: deadlock"))
	})
}
