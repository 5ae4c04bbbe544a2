package holdfasttest

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestLoseEndsPermitsAndKeepsTheSemaphore(t *testing.T) {
	for name, prefix := range map[string]string{"plain": "", "prefix": "app:", "hash tag": "{app}:"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, s := t.Context(), NewServer(t)
				require.NoError(t, s.Client().Close())
				a := s.Client(holdfast.WithPrefix(prefix)).ExpirableSemaphore("e")
				b := s.Client(holdfast.WithPrefix(prefix)).ExpirableSemaphore("e")
				require.NoError(t, a.SetPermits(ctx, 3))
				permits, err := a.AcquireN(ctx, 2)
				require.NoError(t, err)
				fixed, err := b.Acquire(ctx, holdfast.Lease(time.Hour))
				require.NoError(t, err)
				waiter := make(chan error, 1)
				go func() { waiter <- b.Do(ctx, context.Cause) }()
				synctest.Wait()

				lost, err := s.Lose(ctx, "e")
				require.NoError(t, err)
				require.True(t, lost)
				for _, p := range append(permits, fixed) {
					require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrLost)
					require.ErrorIs(t, p.Release(ctx), holdfast.ErrLost)
				}
				require.NoError(t, <-waiter)

				lost, err = s.Lose(ctx, "e")
				require.NoError(t, err)
				require.False(t, lost)
				free, err := a.Available(ctx)
				require.NoError(t, err)
				require.EqualValues(t, 3, free)
			})
		})
	}
}

func TestSemaphoreWithALimitIsListedAndCanBeLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), NewServer(t)
		client := s.Client(holdfast.WithPrefix("app:"))
		p, err := client.ExpirableSemaphore("e").WithLimit(1).Acquire(ctx)
		require.NoError(t, err)
		listed := func() (all []string) {
			for info, err := range client.Locks(ctx, "*") {
				require.NoError(t, err)
				all = append(all, info.String())
			}
			return all
		}
		require.Equal(t, []string{`"e": expirable semaphore, 1 permit in use`}, listed())

		lost, err := s.Lose(ctx, "e")
		require.NoError(t, err)
		require.True(t, lost)
		require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrLost)
		require.Empty(t, listed())
	})
}

func TestLoseAcceptsTheFullKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), NewServer(t)
		c := s.Client(holdfast.WithPrefix("app:"))
		for name, do := range map[string]func(context.Context, func(context.Context) error, ...rlock.Option) error{
			"plain": c.Lock("plain").Do, "fair": c.FairLock("fair").Do, "fenced": c.FencedLock("fenced").Do,
			"read": c.RWLock("read").Read().Do, "write": c.RWLock("write").Write().Do,
			"permit": c.ExpirableSemaphore("permit").WithLimit(1).Do,
		} {
			require.ErrorIs(t, do(ctx, func(held context.Context) error {
				lost, err := s.Lose(ctx, "app:"+name)
				require.NoError(t, err)
				require.True(t, lost, name)
				require.ErrorIs(t, context.Cause(held), holdfast.ErrLost, name)
				return nil
			}), holdfast.ErrLost)
		}

		byName, err := s.Client().RWLock("app:shared").Read().Lock(ctx)
		require.NoError(t, err)
		byKey, err := c.RWLock("shared").Read().Lock(ctx)
		require.NoError(t, err)
		_, err = s.Lose(ctx, "app:shared")
		require.NoError(t, err)
		require.ErrorIs(t, context.Cause(byName.Context()), holdfast.ErrLost)
		require.ErrorIs(t, context.Cause(byKey.Context()), holdfast.ErrLost)

		h, err := s.Client(holdfast.WithNameMapper(strings.ToLower)).Lock("Order").Lock(ctx)
		require.NoError(t, err)
		_, err = s.Lose(ctx, "order")
		require.NoError(t, err)
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
	})
}

func TestLoseEndsEveryHoldAndSparesTheNextHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), NewServer(t)
		lock := s.Client().RWLock("stock")
		write, err := lock.Write().Lock(ctx)
		require.NoError(t, err)
		read, err := lock.Read().Lock(write.Context())
		require.NoError(t, err)
		next := make(chan *rlock.Hold)
		go func() {
			h, _ := s.Client().RWLock("stock").Read().Lock(ctx) // a failure sends nil
			next <- h
		}()
		synctest.Wait()

		lost, err := s.Lose(ctx, "stock")
		require.NoError(t, err)
		require.True(t, lost)
		require.ErrorIs(t, context.Cause(write.Context()), holdfast.ErrLost)
		require.ErrorIs(t, context.Cause(read.Context()), holdfast.ErrLost)
		h := <-next
		require.NotNil(t, h)
		require.NoError(t, h.Unlock(ctx))
	})
}
