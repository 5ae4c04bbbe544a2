package primitives

import (
	"context"
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// watchEvery is how often Client.Watch reads without a message.
const watchEvery = time.Second

// Client.Watch reports a release at once, an acquisition at its next read, and a longer lease not at all.
func TestClientWatchReportsChanges(t *testing.T) {
	play(t, func(s scene) {
		ctx, cancel := context.WithCancel(s.Ctx)
		defer cancel()
		start, next := time.Now(), watch(s, s.Connect(noPoll).Watch(ctx, watchedName))
		i, err := next()
		require.NoError(s, err)
		require.Equal(s, holdfast.KindFree, i.Kind)

		time.Sleep(watchEvery / 2)
		h, err := s.Connect().Lock(watchedName).Lock(s.Ctx, holdfast.Lease(time.Minute))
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
	play(t, func(s scene) {
		const reads = 7 // no multiple of a longer interval
		_, err := s.Connect().Lock(watchedName).Lock(s.Ctx, holdfast.Lease(reads*watchEvery-watchEvery/2))
		require.NoError(s, err)
		start, next := time.Now(), watch(s, s.Connect(noPoll).Watch(s.Ctx, watchedName))
		for _, held := range []bool{true, false} {
			i, err := next()
			require.NoError(s, err)
			require.Equal(s, held, i.Held())
		}
		s.RequireElapsed(start, reads*watchEvery, 2, "the expiry was reported")
	})
}

const watchedName = "name"

var (
	// noPoll keeps a poll from making up for a missed message or timer.
	noPoll  = holdfast.WithPollFallback(redistest.Never)
	errDone = errors.New("done")
)

// sight is one result of a Watch.
type sight[T any] struct {
	state T
	err   error
}

// watch runs a Watch until the test ends, and returns a function that blocks for its next result.
func watch[T any](s scene, states iter.Seq2[T, error]) func() (T, error) {
	sights := make(chan sight[T], 100)
	go func() {
		for state, err := range states {
			sights <- sight[T]{state, err}
		}
	}()
	return func() (T, error) {
		s.Helper()
		next := redistest.Receive(s, sights, "Watch yields")
		return next.state, next.err
	}
}
