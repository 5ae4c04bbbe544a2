package holdfasttest

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// The read-write lock's scripts run on the embedded server, too.
func TestReadWriteLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		a, b := s.Client().RWLock("rw"), s.Client().RWLock("rw")
		ctx := holdfast.WithOwner(t.Context())

		_, err := a.Write().TryLock(ctx)
		require.NoError(t, err)
		_, err = a.Read().TryLock(ctx)
		require.NoError(t, err)
		got := make(chan error, 1)
		go func() {
			h, err := b.Read().Lock(t.Context())
			if err == nil {
				err = h.Unlock(t.Context())
			}
			got <- err
		}()
		synctest.Wait()
		require.Empty(t, got)
		require.NoError(t, a.Write().Unlock(ctx))
		synctest.Wait()
		require.Len(t, got, 1, "the reader wasn't woken")
		require.NoError(t, <-got)
		_, err = a.Write().TryLock(ctx)
		require.ErrorIs(t, err, holdfast.ErrUpgrade)

		go func() {
			h, err := b.Write().Lock(t.Context())
			if err == nil {
				err = h.Unlock(t.Context())
			}
			got <- err
		}()
		synctest.Wait()
		require.Empty(t, got)
		require.NoError(t, a.Read().Unlock(ctx))
		synctest.Wait()
		require.Len(t, got, 1, "the writer wasn't woken")
		require.NoError(t, <-got)
	})
}
