package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// watchEvery is how often Client.Watch reads without a message.
const watchEvery = time.Second

// Client.Watch reports a release at once, an acquisition at its next read, and a longer lease not at all.
func TestClientWatchReportsChanges(t *testing.T) {
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		ctx, cancel := context.WithCancel(s.Ctx)
		defer cancel()
		start, next := time.Now(), watch(s, s.Connect(noPoll).Watch(ctx, name))
		i, err := next()
		require.NoError(s, err)
		require.Equal(s, holdfast.KindFree, i.Kind)

		time.Sleep(watchEvery / 2)
		h, err := s.Connect().Lock(name).Lock(s.Ctx, holdfast.Lease(time.Minute))
		require.NoError(s, err)
		i, err = next()
		require.NoError(s, err)
		require.Equal(s, h.Owner(), i.Holders[0].Owner)
		s.RequireElapsed(start, watchEvery, 2, "the holder was reported")

		require.NoError(s, h.Extend(s.Ctx, redistest.Never))
		time.Sleep(watchEvery * 3 / 2)
		start = time.Now()
		require.NoError(s, h.Unlock(s.Ctx))
		i, err = next()
		require.NoError(s, err)
		require.False(s, i.Held())
		s.RequireElapsed(start, 0, 5, "the release was reported")

		cancel()
		_, err = next()
		require.ErrorIs(s, err, context.Canceled)
	})
}

// No message announces an expiry, so Client.Watch reports it at the first read that follows.
func TestClientWatchNoticesTheEndOfALease(t *testing.T) {
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		const reads = 7 // no multiple of a longer interval
		_, err := s.Connect().Lock(name).Lock(s.Ctx, holdfast.Lease(reads*watchEvery-watchEvery/2))
		require.NoError(s, err)
		start, next := time.Now(), watch(s, s.Connect(noPoll).Watch(s.Ctx, name))
		for _, held := range []bool{true, false} {
			i, err := next()
			require.NoError(s, err)
			require.Equal(s, held, i.Held())
		}
		s.RequireElapsed(start, reads*watchEvery, 2, "the expiry was reported")
	})
}
