package holdfasttest

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestLatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		a, b := s.Client(), s.Client()
		l := a.Latch("import")
		for range 2 { // rounds
			set, err := l.TrySetCount(t.Context(), 2)
			require.NoError(t, err)
			require.True(t, set)
			done := make(chan error, 1)
			go func() { done <- b.Latch("import").Await(t.Context()) }()
			synctest.Wait()
			require.NoError(t, l.CountDown(t.Context()))
			n, err := b.Latch("import").Count(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 1, n)
			require.NoError(t, l.CountDown(t.Context()))
			synctest.Wait()
			require.Len(t, done, 1, "the waiter wasn't woken")
			require.NoError(t, <-done)
		}
		was, err := l.Delete(t.Context())
		require.NoError(t, err)
		require.False(t, was)
	})
}
