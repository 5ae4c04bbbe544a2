package primitives

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// Only one of a client's waiting writers sends attempts to Redis. Another one still gets the right error when its
// wait times out.
func TestSecondWriterWithAShortWaitIsBusy(t *testing.T) {
	play(t, func(s scene) {
		const wait = 50 * time.Millisecond
		s.must(s.Connect().RWLock("n").Write().Lock(s.Ctx))
		w := s.Connect().RWLock("n").Write()
		first := s.blocked(func() (*holdfast.Hold, error) { return w.Lock(s.Ctx) })
		start := time.Now()
		requireError(s, bubble.ErrOf(w.TryLock(s.Ctx, holdfast.Wait(wait))), holdfast.ErrNotAcquired)
		s.RequireElapsed(start, wait, 1, "TryLock returned")
		require.Empty(s, first)
	})
}

// A reader is blocked by a waiting writer that has died. The lock is free, so another writer acquires it: the
// reader's busy reply doesn't apply to writers.
func TestReadersBusyReplyDoesNotFailAWriter(t *testing.T) {
	play(t, func(s scene) {
		rw := s.Connect().RWLock("n")
		dead := redis.Z{Score: float64(time.Now().Add(time.Minute).UnixMilli()), Member: "dead:go:1"}
		require.NoError(s, s.Admin.ZAdd(s.Ctx, "{n}:holdfast:writers", dead).Err())
		var all []<-chan bubble.Result
		for _, l := range []holdfast.Locker{rw.Read(), rw.Read(), rw.Write()} { // the first is sent; the others wait for its reply
			all = append(all, bubble.Async(func() (*holdfast.Hold, error) { return l.TryLock(s.Ctx) }))
			synctest.Wait()
		}
		require.ErrorIs(s, bubble.ErrOf(s.soon(all[0])), holdfast.ErrNotAcquired)
		require.ErrorIs(s, bubble.ErrOf(s.soon(all[1])), holdfast.ErrNotAcquired)
		s.unlock(s.must(s.soon(all[2])))
	})
}

// Writers with a minimum hold time let waiting readers in, as other writers do.
func TestReadersBehindWritersWithAMinimumTime(t *testing.T) {
	play(t, func(s scene) {
		const writers, minimum = 3, 1200 * time.Millisecond
		ctx := s.timeout((writers + 3) * minimum)
		var writing sync.WaitGroup
		defer writing.Wait()
		for range writers {
			w := s.Connect().RWLock("n").Write()
			writing.Go(func() {
				for ctx.Err() == nil {
					h, err := w.Lock(ctx, rlock.AtLeast(minimum))
					if err != nil {
						assert.ErrorIs(s, err, context.DeadlineExceeded)
						return
					}
					assert.NoError(s, h.Unlock(s.Ctx))
				}
			})
		}
		time.Sleep(bubble.Moment)
		start := time.Now()
		s.unlock(s.must(s.Connect().RWLock("n").Read().Lock(s.Ctx)))
		require.Less(s, time.Since(start), writers*minimum+bubble.Moment, "each writer has had at most one turn")
	})
}

// A single attempt gets a reply although many waiters of its client are joining the queue.
func TestTryLockIsNotStarvedByQueuedWaiters(t *testing.T) {
	play(t, func(s scene) {
		s.must(s.Connect().FairLock("n").Lock(s.Ctx))
		l := s.Connect().FairLock("n")
		s.blocked(func() (*holdfast.Hold, error) { return l.Lock(s.Ctx) })
		for range 200 {
			bubble.Async(func() (*holdfast.Hold, error) { return l.Lock(s.Ctx) })
		}
		synctest.Wait()
		start := time.Now()
		require.ErrorIs(s, bubble.ErrOf(l.TryLock(s.Ctx)), holdfast.ErrNotAcquired)
		s.RequireElapsed(start, 0, 2, "TryLock returned")
	})
}

// A wait may time out just as the local holder releases, or while the next attempt is in flight.
func TestShortWaitOnAHealthyServerIsNeverUnavailable(t *testing.T) {
	type acquire = func(s scene, c *holdfast.Client, wait time.Duration) (release func(context.Context) error, err error)
	cases := map[string]acquire{"semaphore": func(s scene, c *holdfast.Client, wait time.Duration) (func(context.Context) error, error) {
		semaphore := c.Semaphore("n").WithDefault(1)
		return func(ctx context.Context) error { return semaphore.Release(ctx, 1) }, semaphore.TryAcquire(s.Ctx, 1, holdfast.Wait(wait))
	}}
	for name, kind := range lockers {
		cases[name] = func(s scene, c *holdfast.Client, wait time.Duration) (func(context.Context) error, error) {
			h, err := kind(c).TryLock(s.Ctx, holdfast.Wait(wait))
			return func(ctx context.Context) error { return h.Unlock(ctx) }, err
		}
	}
	playEach(t, 1, cases, func(s scene, acquire acquire) {
		for _, roundTrip := range []time.Duration{bubble.RoundTrip, 300 * time.Millisecond} {
			c := s.Client(s.Dial(0, roundTrip))
			for range 3 { // the client learns the round trip
				require.NoError(s, bubble.ErrOf(c.Lock("other").TryLock(s.Ctx)))
				require.NoError(s, bubble.ErrOf(c.Lock("other").ForceUnlock(s.Ctx)))
			}
			work := 2 * roundTrip
			for wait := work - roundTrip/2; wait <= work+3*roundTrip; wait += roundTrip / 2 {
				release, err := acquire(s, c, time.Minute)
				require.NoError(s, err)
				released := asyncErr(func() error {
					time.Sleep(work)
					return release(s.Ctx)
				})
				if release, err := acquire(s, c, wait); err == nil {
					require.NoError(s, release(s.Ctx))
				} else {
					require.ErrorIs(s, err, holdfast.ErrNotAcquired, "round trip %v, wait %v", roundTrip, wait)
					require.NotErrorIs(s, err, holdfast.ErrUnavailable)
				}
				require.NoError(s, (<-released).Err)
			}
			time.Sleep(4 * roundTrip) // for a release in the background
		}
	})
}
