package primitives

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// Close notifies waiters and holders, and leaves held locks to expire.
func TestClose(t *testing.T) {
	play(t, func(s scene) {
		s.must(s.Connect().Lock("taken").Lock(s.Ctx))
		c := s.Connect()
		holds := []*holdfast.Hold{s.must(c.Lock("renewed").Lock(s.Ctx)), s.must(c.Lock("fixed").Lock(s.Ctx, holdfast.Lease(time.Hour)))}
		var waiters []<-chan bubble.Result
		for _, ctx := range []context.Context{s.Ctx, context.Background(), s.Ctx} {
			waiters = append(waiters, s.blocked(func() (*holdfast.Hold, error) { return c.Lock("taken").Lock(ctx) }))
		}
		require.NoError(s, bubble.ErrOf(s.soon(asyncErr(c.Close))))
		for _, w := range waiters {
			require.ErrorIs(s, bubble.ErrOf(s.soon(w)), holdfast.ErrClosed)
		}
		for _, h := range holds {
			require.ErrorIs(s, h.Context().Err(), context.Canceled)
			require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrClosed)
		}
		time.Sleep(bubble.Moment)
		require.Empty(s, bubble.Val(s, s.Admin.PubSubChannels(s.Ctx, "*")))
		require.ElementsMatch(s, []string{"taken", "renewed", "fixed"}, s.keys(""))
		time.Sleep(lease)
		require.ElementsMatch(s, []string{"taken", "fixed"}, s.keys(""))
	})
}

// Acquisitions in flight are undone. No key is left when it returns.
func TestShutdownUnderLoad(t *testing.T) {
	play(t, func(s scene) {
		for phase := range time.Duration(6) {
			c := s.Connect()
			var wg sync.WaitGroup
			for i := range 10 {
				wg.Go(func() {
					time.Sleep(time.Duration(i) * bubble.RoundTrip / 10)
					ctx := []context.Context{s.Ctx, context.Background()}[i%2]
					for j := 0; ; j++ {
						h, err := c.Lock(strconv.Itoa((i + j) % 15)).Lock(ctx)
						if err != nil {
							assert.ErrorIs(s, err, holdfast.ErrClosed)
							return
						}
						assert.NoError(s, h.Unlock(ctx))
					}
				})
			}
			time.Sleep((4 + phase) * bubble.RoundTrip)
			require.NotEmpty(s, s.keys(""))
			require.NoError(s, c.Shutdown(s.Ctx))
			require.Empty(s, s.keys(""))
			wg.Wait()
		}
	})
}

// Shutdown returns at most 200 ms after its context is done if the server is unresponsive.
func TestShutdownWithoutServer(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		for i := range 20 {
			unlockAtCancel(s.must(c.Lock(strconv.Itoa(i)).Lock(s.Ctx)))
		}
		p.Blackhole(true)
		defer p.Blackhole(false)
		deadline := time.Now().Add(time.Second)
		err := c.Shutdown(s.timeout(time.Second))
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.NotContains(s, err.Error(), "leader")
		require.WithinRange(s, time.Now(), deadline, deadline.Add(200*time.Millisecond))
		require.ErrorIs(s, bubble.ErrOf(c.Lock("n").Lock(s.Ctx)), holdfast.ErrClosed)
	})
}

// If the go-redis client is closed first, the error says so.
func TestGoRedisClosedFirst(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		h := s.must(c.Lock("held").Lock(s.Ctx))
		s.must(s.Connect().Lock("taken").Lock(s.Ctx))
		waiter := s.blocked(func() (*holdfast.Hold, error) { return c.Lock("taken").Lock(s.Ctx) })
		require.NoError(s, s.Redis(c).Close())

		_, err := c.Lock("n").TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrClosed)
		require.ErrorContains(s, err, "go-redis")
		require.ErrorIs(s, bubble.ErrOf(c.Lock("n").Lock(s.Ctx)), holdfast.ErrClosed)
		deadline := h.ExpiresAt()
		time.Sleep(poll)
		require.ErrorIs(s, bubble.ErrOf(s.soon(waiter)), holdfast.ErrClosed, "at its next attempt")
		require.ErrorIs(s, s.ended(h.Context()), holdfast.ErrLost)
		s.RequireElapsed(deadline, 0, 0, "the hold ended")
	})
}
