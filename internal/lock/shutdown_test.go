package lock

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// The client is closed while somebody releases a hold, and another command of the name is in flight.
// The release goes on: it isn't a loss.
func TestClosedDuringARelease(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(slowly)
		extended := start(func() (hold.Impl, error) { return nil, h.Extend(t.Context(), time.Minute) })
		synctest.Wait()
		released := start(func() (hold.Impl, error) { return nil, h.Unlock(t.Context()) })
		synctest.Wait()
		s.close()
		require.NoError(t, (<-released).err)
		<-extended
		require.Empty(t, s.holder)
	})
}

// Close leaves holds to their lease: their work may go on for a moment. So does an answer that comes
// after it to another reader of the client, who has the same holder in Redis.
func TestClosedWhileAnotherReaderAsks(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		_, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		var freed atomic.Bool
		s.setFault(func(what string) error {
			freed.Store(freed.Load() || what == "free")
			return slowly(what)
		})
		ctx, cancel := context.WithCancel(t.Context())
		other := start(func() (hold.Impl, error) { return s.lock(s.reader).Lock(ctx) })
		synctest.Wait()
		s.close()
		time.Sleep(time.Second)
		require.False(t, freed.Load())
		cancel()
		require.Error(t, (<-other).err)
	})
}

// Shutdown may come between the grant and the holder's first look at its context.
func TestHoldIsAskedToReleaseBeforeItHasAContext(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.plain.HolderReleases = true
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		require.NoError(t, tableFor(s.Services).Drain(t.Context()))
		require.ErrorIs(t, context.Cause(h.Context()), errs.ErrClosed)
		require.NoError(t, h.Unlock(t.Context()))
	})
}
