package rsemaphore_test

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// semaphoreOf returns the test's semaphore on a new client.
func semaphoreOf(t *testing.T) *rsemaphore.Expirable {
	return clienttest.Connect(t).ExpirableSemaphore(t.Name())
}

// take acquires n permits that outlast the test.
func take(t *testing.T, e *rsemaphore.Expirable, n int) []*rsemaphore.Permit {
	t.Helper()
	permits, err := e.AcquireN(t.Context(), n, rsemaphore.Wait(0), rsemaphore.Lease(time.Hour))
	require.NoError(t, err)
	return permits
}

func requireFull(t *testing.T, e *rsemaphore.Expirable) {
	t.Helper()
	_, err := e.TryAcquire(t.Context())
	var busy *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &busy)
	require.False(t, busy.Unset)
}

func TestTrySetPermitsCountsThePermitsOfALimit(t *testing.T) {
	t.Parallel()
	e := semaphoreOf(t)
	held := take(t, e.WithLimit(3), 2)
	set, err := e.TrySetPermits(t.Context(), 3)
	require.NoError(t, err)
	require.True(t, set)
	held = append(held, take(t, e, 1)...)
	requireFull(t, e)
	for _, p := range held {
		require.NoError(t, p.Release(t.Context()))
	}
	free, err := e.Available(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 3, free)
}

// setTTL returns the TTL of the sorted set of the test's semaphore.
func setTTL(t *testing.T) time.Duration {
	return redistest.For(t).Client(t).PTTL(t.Context(), "{"+t.Name()+"}:timeout").Val()
}

// startWaiter acquires a permit in the background, and returns once the queue with that suffix has the given length.
func startWaiter(t *testing.T, e *rsemaphore.Expirable, suffix string, length int64) <-chan error {
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	t.Cleanup(cancel)
	done, rdb := make(chan error, 1), redistest.For(t).Client(t)
	go func() {
		_, err := e.Acquire(ctx, rsemaphore.Lease(time.Hour))
		done <- err
	}()
	redistest.Eventually(t, func() bool { return rdb.ZCard(ctx, sched.QueueKey(t.Name())+suffix).Val() >= length }, "it waits")
	return done
}

func TestLimitAppliesToTheNextAcquire(t *testing.T) {
	t.Parallel()
	ctx, e := t.Context(), semaphoreOf(t)
	permits := take(t, e.WithLimit(3), 3)
	requireFull(t, e.WithLimit(3))
	permits = append(permits, take(t, e.WithLimit(10), 7)...)
	requireFull(t, e.WithLimit(10))

	lowered := e.WithLimit(2)
	require.EqualValues(t, -8, available(t, lowered))
	total, err := lowered.Permits(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 2, total)
	for _, p := range permits[:9] {
		requireFull(t, lowered)
		require.NoError(t, p.Release(ctx))
	}
	require.NoError(t, lowered.Release(ctx, permits[9].ID(), take(t, lowered, 1)[0].ID()))
	require.Zero(t, redistest.For(t).Client(t).Exists(ctx, t.Name(), "{"+t.Name()+"}:timeout").Val())
	require.Zero(t, available(t, e), "the receiver is unchanged")
}

func TestLimitRejectsWhatCannotWork(t *testing.T) {
	t.Parallel()
	ctx, e := t.Context(), semaphoreOf(t)
	errOf := func(_ any, err error) error { return err }
	for _, n := range []int64{0, -1, 1 << 53, math.MinInt64} {
		bad := e.WithLimit(n)
		for _, err := range []error{errOf(bad.Acquire(ctx)), errOf(bad.Available(ctx)), bad.SetPermits(ctx, 1), bad.Release(ctx)} {
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.ErrorContains(t, err, "WithLimit")
		}
	}
	three := e.WithLimit(3)
	for _, err := range []error{
		errOf(three.TrySetPermits(ctx, 1)), three.SetPermits(ctx, 1), three.AddPermits(ctx, 1), errOf(three.AcquireN(ctx, 4)),
	} {
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	take(t, e.WithLimit(1<<53-1), 250)
	require.EqualValues(t, 1<<53-251, available(t, e.WithLimit(1<<53-1)))
}

func TestPermitsOfALimitExpireWithTheLastLease(t *testing.T) {
	t.Parallel()
	ctx, plain := t.Context(), semaphoreOf(t)
	requireTTL := func(want time.Duration) {
		t.Helper()
		require.Equal(t, want, setTTL(t).Round(time.Hour))
	}
	e := plain.WithLimit(3)
	first := take(t, e, 1)[0]
	requireTTL(time.Hour)
	second, err := e.Acquire(ctx, rsemaphore.Lease(2*time.Hour))
	require.NoError(t, err)
	requireTTL(2 * time.Hour)
	require.NoError(t, plain.Extend(ctx, second.ID(), 3*time.Hour))
	requireTTL(3 * time.Hour)
	handle, err := second.Detach()
	require.NoError(t, err)
	second, err = plain.Resume(ctx, handle, rsemaphore.Lease(4*time.Hour))
	require.NoError(t, err)
	requireTTL(4 * time.Hour)
	require.NoError(t, second.Release(ctx))
	requireTTL(time.Hour)
	require.NoError(t, first.Release(ctx))
}

// Whoever uses the counter may renew only the scores, and gets expired permits back from the set.
func TestPermitsDoNotExpireBesideACounter(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for name, create := range map[string]func(t *testing.T, e *rsemaphore.Expirable){
		"WithDefault":   func(t *testing.T, e *rsemaphore.Expirable) { requireFull(t, e.WithDefault(1)) },
		"TrySetPermits": func(t *testing.T, e *rsemaphore.Expirable) { set(t, e, 1) },
		"SetPermits":    func(t *testing.T, e *rsemaphore.Expirable) { require.NoError(t, e.SetPermits(t.Context(), 1)) },
		"AddPermits":    func(t *testing.T, e *rsemaphore.Expirable) { require.NoError(t, e.AddPermits(t.Context(), 1)) },
		"Java": func(t *testing.T, e *rsemaphore.Expirable) {
			require.NoError(t, redistest.For(t).Client(t).Set(t.Context(), t.Name(), 0, 0).Err())
			requireFull(t, e.WithLimit(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := semaphoreOf(t)
			take(t, e.WithLimit(1), 1)
			create(t, e)
			require.Greater(t, setTTL(t), 50*365*24*time.Hour)
		})
	}
}

func TestLimitGivesNoExpiryToThePermitsOfOthers(t *testing.T) {
	t.Parallel()
	e := semaphoreOf(t)
	take(t, e.WithDefault(3), 1)
	take(t, e.WithLimit(3), 1)
	require.NoError(t, redistest.For(t).Client(t).Del(t.Context(), t.Name()).Err())
	take(t, e.WithLimit(3), 1)
	require.Negative(t, setTTL(t))
}

func TestLimitAndDefaultAdmitNTogether(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	limited, stored := semaphoreOf(t).WithLimit(3), semaphoreOf(t).WithDefault(3)
	permits := append(take(t, limited, 2), take(t, stored, 1)...)
	requireFull(t, limited)
	requireFull(t, stored)
	for _, p := range permits {
		require.NoError(t, p.Release(ctx))
	}

	var inUse atomic.Int64
	var workers sync.WaitGroup
	for _, e := range []*rsemaphore.Expirable{limited, stored, semaphoreOf(t).WithLimit(3)} {
		for range 4 {
			workers.Go(func() {
				for range 5 {
					assert.NoError(t, e.Do(ctx, func(ctx context.Context) error {
						defer inUse.Add(-1)
						assert.LessOrEqual(t, inUse.Add(1), int64(3))
						n, err := e.Acquired(ctx)
						assert.LessOrEqual(t, n, int64(3))
						return err
					}))
				}
			})
		}
	}
	workers.Wait()
	require.Equal(t, "3", redistest.For(t).Client(t).Get(ctx, t.Name()).Val())
}

func TestReleaseWakesTheWaitersOfALimit(t *testing.T) {
	t.Parallel()
	permits := take(t, semaphoreOf(t).WithLimit(3), 3)
	var waiters []<-chan error
	for i := range int64(3) {
		waiters = append(waiters, startWaiter(t, semaphoreOf(t).WithLimit(3), ":3", i+1))
	}
	require.NoError(t, permits[0].Release(t.Context()))
	require.NoError(t, semaphoreOf(t).Release(t.Context(), permits[1].ID(), permits[2].ID()), "by a caller without the limit")
	for _, done := range waiters {
		require.NoError(t, <-done)
	}
}

func TestLargerLimitDoesNotWaitBehindASmallerOne(t *testing.T) {
	t.Parallel()
	ctx, shared := t.Context(), semaphoreOf(t)
	permits := append(take(t, semaphoreOf(t).WithDefault(2), 1), take(t, semaphoreOf(t).WithLimit(2), 1)...)
	take(t, semaphoreOf(t).WithLimit(4), 2)
	smaller := []<-chan error{startWaiter(t, shared.WithDefault(2), "", 1), startWaiter(t, shared.WithLimit(2), ":2", 1)}
	larger := []<-chan error{startWaiter(t, shared.WithLimit(4), ":4", 1), startWaiter(t, semaphoreOf(t).WithLimit(4), ":4", 2)}
	rdb, list := redistest.For(t).Client(t), sched.QueueKey(t.Name())+":limits"
	require.Equal(t, []string{"2", "4"}, rdb.ZRange(ctx, list, 0, -1).Val())
	require.Positive(t, rdb.PTTL(ctx, list).Val())
	for _, p := range permits {
		require.NoError(t, p.Release(ctx))
	}
	for i := range larger {
		require.NoError(t, <-larger[i])
		require.Empty(t, smaller[i])
	}
	take(t, shared.WithLimit(5), 1)
}

func TestDeleteWakesTheWaitersOfALimit(t *testing.T) {
	t.Parallel()
	e := semaphoreOf(t).WithLimit(1)
	take(t, e, 1)
	done := startWaiter(t, e, ":1", 1)
	existed, err := e.Delete(t.Context())
	require.NoError(t, err)
	require.True(t, existed)
	require.NoError(t, <-done)
}

func TestLimitReplacesAnEarlierLimitOrDefault(t *testing.T) {
	t.Parallel()
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	for _, earlier := range []*rsemaphore.Expirable{e, e.WithLimit(0), e.WithLimit(5), e.WithDefault(0), e.WithDefault(5)} {
		limited := earlier.WithLimit(2)
		n, err := limited.Permits(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, n)
		require.NoError(t, limited.Do(t.Context(), func(context.Context) error { return nil }))
		stored, err := e.Exists(t.Context())
		require.NoError(t, err)
		require.False(t, stored)
	}
}
