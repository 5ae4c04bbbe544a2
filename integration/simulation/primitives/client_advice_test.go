package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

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
