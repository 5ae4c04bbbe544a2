package holdfasttest_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
)

// The in-memory server has its own Lua interpreter, which must keep 16-digit tokens exact too.
func TestTokensAreExactInMemory(t *testing.T) {
	ctx := t.Context()
	lock := holdfasttest.New(t, clienttest.Options()...).FencedLock("n")
	for _, least := range []int64{1e15, 1<<52 - 3} {
		h, err := lock.Lock(ctx)
		require.NoError(t, err)
		require.Greater(t, h.Token(), least)
		current, err := lock.CurrentToken(ctx)
		require.NoError(t, err)
		require.Equal(t, current, h.Token())
		require.NoError(t, h.Unlock(ctx))
		require.NoError(t, lock.RaiseToken(ctx, 1<<52-3))
	}
}

func TestSemaphoreDefaultsInMemory(t *testing.T) {
	ctx, c := t.Context(), holdfasttest.New(t, clienttest.Options()...)
	s, e := c.Semaphore("s").WithDefault(2), c.ExpirableSemaphore("e").WithDefault(2)
	require.NoError(t, s.Acquire(ctx, 1))
	require.NoError(t, s.Release(ctx, 5))
	require.NoError(t, e.Do(ctx, func(ctx context.Context) error { return e.AddPermits(ctx, 1) }))
	for _, available := range []func(context.Context) (int64, error){s.Available, e.Available} {
		n, err := available(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, n)
	}
}
