package rsemaphore_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// shortLease is short enough for tests to wait for its renewals and its expiry.
const shortLease = 2 * time.Second

// members returns the size of the sorted set of permits, including expired ones.
func members(t testing.TB, name string) int64 {
	t.Helper()
	n, err := redistest.For(t).Client(t).ZCard(context.Background(), "{"+name+"}:timeout").Result()
	require.NoError(t, err)
	return n
}

func acquired(t testing.TB, e *rsemaphore.Expirable) int64 {
	t.Helper()
	n, err := e.Acquired(context.Background())
	require.NoError(t, err)
	return n
}

func TestExpirableAcquiresAndReleases(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := connect(t).ExpirableSemaphore(t.Name())
	other := connect(t).ExpirableSemaphore(t.Name())
	total := func() int64 {
		n, err := e.Permits(ctx)
		require.NoError(t, err)
		return n
	}
	require.Zero(t, total())
	set(t, e, 3)
	ok, err := other.TrySetPermits(ctx, 9)
	require.NoError(t, err)
	require.False(t, ok)

	p, err := e.Acquire(ctx)
	require.NoError(t, err)
	require.Len(t, p.ID(), 32)
	require.Equal(t, t.Name(), p.Name())
	ps, err := other.AcquireN(ctx, 2, rsemaphore.Lease(time.Minute))
	require.NoError(t, err)
	require.Len(t, ps, 2)
	require.EqualValues(t, 0, available(t, e))
	require.EqualValues(t, 3, acquired(t, e))
	require.EqualValues(t, 3, total())
	_, err = e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.Contains(t, err.Error(), "wanted 1, free 0")
	var taken *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &taken)
	require.InDelta(t, 30*time.Second, taken.Remaining, float64(5*time.Second), "p may have expired then")

	d, err := e.LeaseOf(ctx, ps[0].ID())
	require.NoError(t, err)
	require.InDelta(t, time.Minute, d, float64(5*time.Second))
	require.NoError(t, e.Extend(ctx, ps[0].ID(), time.Hour), "by anyone who knows it")
	require.NoError(t, other.Extend(ctx, ps[0].ID(), time.Second))
	d, err = e.LeaseOf(ctx, ps[0].ID())
	require.NoError(t, err)
	require.Greater(t, d, 50*time.Minute, "never shortened")
	require.NoError(t, other.Extend(ctx, ps[1].ID(), time.Hour))
	require.Greater(t, time.Until(ps[1].ExpiresAt()), 50*time.Minute, "its own client knows")

	require.NoError(t, e.SetPermits(ctx, 5))
	require.EqualValues(t, 2, available(t, e))
	require.NoError(t, e.AddPermits(ctx, -4))
	require.EqualValues(t, -2, available(t, e))
	require.EqualValues(t, 1, total())
	require.EqualValues(t, 3, acquired(t, e))
	require.NoError(t, e.AddPermits(ctx, 2))

	unknown := strings.Repeat("0", 32)
	err = e.Release(ctx, ps[0].ID(), unknown)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.Contains(t, err.Error(), unknown)
	require.EqualValues(t, 3, acquired(t, e), "all or nothing")
	n, err := e.TryRelease(ctx, ps[0].ID(), unknown, ps[0].ID())
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.NoError(t, e.Release(ctx, ps[1].ID(), ps[1].ID()), "named twice, released once")
	require.NoError(t, p.Context().Err())
	require.NoError(t, p.Release(ctx))
	require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrReleased)
	require.True(t, p.ExpiresAt().IsZero())
	err = p.Release(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.NotErrorIs(t, err, holdfast.ErrLost)
	require.EqualValues(t, 3, available(t, e))
	require.Zero(t, acquired(t, e))

	// A permit that another client released is lost. Its holder finds out at the latest when it calls Release.
	err = ps[0].Release(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.ErrorIs(t, err, holdfast.ErrLost)
	require.EqualValues(t, 3, available(t, e))
	there, err := e.Exists(ctx)
	require.NoError(t, err)
	require.True(t, there)
	there, err = e.Delete(ctx)
	require.NoError(t, err)
	require.True(t, there)
	require.NoError(t, e.Release(ctx))
}

// Removing a semaphore removes its permits.
func TestPermitsAreRemovedWithTheirSemaphore(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	rdb := redistest.For(t).Client(t)
	e := connect(t, holdfast.WithLease(shortLease)).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	_, err := e.Acquire(ctx, rsemaphore.Lease(time.Hour))
	require.NoError(t, err)
	require.EqualValues(t, -1, rdb.PTTL(ctx, "{"+t.Name()+"}:timeout").Val())
	there, err := e.Expire(ctx, time.Hour)
	require.NoError(t, err)
	require.True(t, there)
	require.Greater(t, rdb.PTTL(ctx, "{"+t.Name()+"}:timeout").Val(), 50*time.Minute)
	ps, err := e.AcquireN(ctx, 2)
	require.NoError(t, err)
	require.Greater(t, rdb.PTTL(ctx, "{"+t.Name()+"}:timeout").Val(), 50*time.Minute)

	there, err = e.Delete(ctx)
	require.NoError(t, err)
	require.True(t, there)
	require.Zero(t, members(t, t.Name()))
	for _, p := range ps {
		select {
		case <-p.Context().Done():
			require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrLost)
		case <-time.After(prompt):
			t.Fatal("the holder is not notified")
		}
	}
}

// Renewed permits stay valid. Those of a client that dies become free.
func TestPermitsAreRenewedUntilTheProcessEnds(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx := t.Context()
	proxied, proxy := connectViaProxy(t, holdfast.WithLease(shortLease))
	e := proxied.ExpirableSemaphore(t.Name())
	look := connect(t).ExpirableSemaphore(t.Name())
	set(t, look, 5)
	ps, err := e.AcquireN(ctx, 3)
	require.NoError(t, err)
	_, err = e.Acquire(ctx, rsemaphore.Lease(shortLease/3))
	require.NoError(t, err)
	until := time.Now().Add(shortLease * 3 / 2)
	redistest.Eventually(t, func() bool {
		for _, p := range ps {
			require.NoError(t, p.Context().Err())
		}
		n := acquired(t, look)
		require.GreaterOrEqual(t, n, int64(3))
		return n == 3 && time.Now().After(until)
	}, "the fixed one comes back, the others don't")
	require.EqualValues(t, 2, available(t, look), "counted as free")

	proxy.Blackhole(true) // as if the process were killed
	for _, p := range ps {
		<-p.Context().Done()
		require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrLost)
		require.ErrorIs(t, p.Release(ctx), holdfast.ErrLost)
	}
	redistest.Eventually(t, func() bool { return available(t, look) == 5 }, "they come back")
	proxy.Blackhole(false)
}

// A permit's context is canceled before the permit expires in Redis.
func TestPermitEndsBeforeItsLease(t *testing.T) {
	t.Parallel()
	e := connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 1)
	p, err := e.Acquire(t.Context(), rsemaphore.Lease(300*time.Millisecond))
	require.NoError(t, err)
	require.NoError(t, p.Context().Err())
	<-p.Context().Done()
	require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrLost)
	require.True(t, p.ExpiresAt().IsZero())
	require.ErrorIs(t, p.Release(t.Context()), holdfast.ErrLost)
}

// An expired permit becomes free without a release, and wakes a waiter.
func TestExpiredPermitWakesAWaiter(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dead := connect(t)
	e := connect(t, holdfast.WithPollFallback(time.Hour)).ExpirableSemaphore(t.Name())
	set(t, e, 2)
	start := time.Now()
	_, err := dead.ExpirableSemaphore(t.Name()).Acquire(ctx, rsemaphore.Lease(time.Second))
	require.NoError(t, err)
	_, err = dead.ExpirableSemaphore(t.Name()).Acquire(ctx, rsemaphore.Lease(time.Hour))
	require.NoError(t, err)
	require.NoError(t, dead.Close()) // releases nothing
	p, err := e.Acquire(ctx)
	require.NoError(t, err)
	took := time.Since(start)
	require.GreaterOrEqual(t, took, 990*time.Millisecond)
	require.Less(t, took, 4*time.Second, "it slept on")
	for range 3 {
		require.EqualValues(t, 0, available(t, e))
		require.EqualValues(t, 2, acquired(t, e))
	}
	require.NoError(t, p.Release(ctx))
}

// Expired permits count as free, however often the counts are read.
func TestQueriesChangeNothing(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	_, err := e.AcquireN(ctx, 2, rsemaphore.Lease(20*time.Millisecond))
	require.NoError(t, err)
	eventually(t, "they expire", func() bool { return available(t, e) == 3 })
	for range 3 {
		require.EqualValues(t, 3, available(t, e))
		require.Zero(t, acquired(t, e))
		total, err := e.Permits(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 3, total)
	}
	require.EqualValues(t, 2, members(t, t.Name()), "still where they were")
}

// Each permit that becomes free serves one waiter, whether through a release, an expiry or a higher total.
func TestManyPermitsWakeManyWaitersExpirable(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	p1 := connect(t, holdfast.WithPollFallback(time.Hour)).ExpirableSemaphore(t.Name())
	p2 := connect(t, holdfast.WithPollFallback(time.Hour)).ExpirableSemaphore(t.Name())
	set(t, p1, 3)
	ps, err := p1.AcquireN(ctx, 3)
	require.NoError(t, err)
	var ids []string
	for _, p := range ps {
		ids = append(ids, p.ID())
	}
	served := make(chan error, 8)
	for range 8 {
		go func() {
			_, err := p2.Acquire(ctx, rsemaphore.Lease(time.Hour))
			served <- err
		}()
	}
	await := func(n int) {
		t.Helper()
		for range n {
			select {
			case err := <-served:
				require.NoError(t, err)
			case <-time.After(prompt):
				t.Fatal("a waiter sleeps on")
			}
		}
		require.Zero(t, available(t, p1))
		require.Empty(t, served)
	}
	eventually(t, "they listen", func() bool { return subscribed(t, t.Name()) })
	require.NoError(t, p1.Release(ctx, ids...))
	await(3)
	require.NoError(t, p1.AddPermits(ctx, 2))
	await(2)
	require.NoError(t, p1.SetPermits(ctx, 8))
	await(3)
	require.ErrorIs(t, context.Cause(ps[0].Context()), holdfast.ErrReleased)
}

func TestUncontendedPermitIsTwoCommands(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	commands := &redistest.CommandCounter{}
	rdb := redistest.For(t).Client(t)
	rdb.AddHook(commands)
	e := newClient(t, rdb).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	pair := func() {
		ps, err := e.AcquireN(ctx, 1)
		require.NoError(t, err)
		require.NoError(t, ps[0].Release(ctx))
	}
	pair() // loads the scripts
	commands.Reset()
	for range 10 {
		pair()
	}
	require.EqualValues(t, 20, commands.Total())
	require.EqualValues(t, 20, commands.Count("evalsha"))
}

// Permits of one name are renewed in one command.
func TestPermitsShareTheirRenewal(t *testing.T) {
	t.Parallel()
	commands := &redistest.CommandCounter{}
	rdb := redistest.For(t).Client(t)
	rdb.AddHook(commands)
	e := newClient(t, rdb, holdfast.WithLease(shortLease)).ExpirableSemaphore(t.Name())
	set(t, e, 50)
	ps, err := e.AcquireN(t.Context(), 50)
	require.NoError(t, err)
	commands.Reset()
	was := ps[0].ExpiresAt()
	redistest.Eventually(t, func() bool { return ps[0].ExpiresAt().Sub(was) > shortLease*3/4 }, "renewed three times")
	require.Less(t, commands.Total(), int64(25), "50 permits, renewed a few times")
	for _, p := range ps {
		require.NoError(t, p.Context().Err())
	}
}

func TestExpirableRejectsBadInput(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := connect(t)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 5)
	for _, n := range []int{0, -1, math.MinInt, math.MaxInt, 10_001} {
		_, err := e.AcquireN(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	for _, n := range []int64{-1, math.MinInt64, math.MaxInt64, 1 << 53} {
		_, err := e.TrySetPermits(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, e.SetPermits(ctx, n), holdfast.ErrInvalid)
	}
	for _, n := range []int64{math.MinInt64, math.MaxInt64, 1 << 53, 1<<53 - 1} {
		require.ErrorIs(t, e.AddPermits(ctx, n), holdfast.ErrInvalid)
	}
	_, err := e.Acquire(ctx, rsemaphore.Lease(0))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = e.Acquire(nil) //nolint:staticcheck // the nil is the point
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	for _, id := range []string{"", "x", strings.Repeat("g", 32), strings.Repeat("0", 34)} {
		require.ErrorIs(t, e.Release(ctx, id), holdfast.ErrInvalid)
		require.ErrorIs(t, e.Release(ctx, id), holdfast.ErrNotHeld)
		_, err = e.TryRelease(ctx, id)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, e.Extend(ctx, id, time.Second), holdfast.ErrInvalid)
		_, err = e.LeaseOf(ctx, id)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		_, err = e.Resume(ctx, id)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	unknown := strings.Repeat("0", 32)
	require.ErrorIs(t, e.Extend(ctx, unknown, 0), holdfast.ErrInvalid)
	require.ErrorIs(t, e.Extend(ctx, unknown, time.Second), holdfast.ErrNotHeld)
	require.ErrorIs(t, e.Release(ctx, unknown), holdfast.ErrNotHeld)
	_, err = e.LeaseOf(ctx, unknown)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	_, err = e.Resume(ctx, unknown)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	for _, name := range []string{"", "a}b"} {
		_, err = c.ExpirableSemaphore(name).Acquire(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, c.ExpirableSemaphore(name).Release(ctx, unknown), holdfast.ErrInvalid)
	}
	require.EqualValues(t, 5, available(t, e))

	rdb := redistest.For(t).Client(t)
	require.NoError(t, rdb.RPush(ctx, t.Name()+":list", "x").Err())
	require.NoError(t, rdb.RPush(ctx, "{"+t.Name()+":set}:timeout", "x").Err())
	for _, name := range []string{t.Name() + ":list", t.Name() + ":set"} {
		foreign := c.ExpirableSemaphore(name)
		_, err = foreign.Acquire(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid, name)
		require.ErrorIs(t, foreign.SetPermits(ctx, 1), holdfast.ErrInvalid)
		_, err = foreign.Available(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, foreign.Release(ctx, unknown), holdfast.ErrInvalid)
	}
	require.NoError(t, rdb.Set(ctx, t.Name()+":text", "x", 0).Err())
	_, err = c.ExpirableSemaphore(t.Name() + ":text").Available(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// Do releases the permit however its function ends. A malformed ID is ErrInvalid.
func TestDoAlwaysReleases(t *testing.T) {
	t.Parallel()
	e := connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 1)
	failed := errors.New("failed")
	require.ErrorIs(t, e.Do(t.Context(), func(ctx context.Context) error {
		require.Zero(t, available(t, e))
		require.NoError(t, ctx.Err())
		return failed
	}), failed)
	require.EqualValues(t, 1, available(t, e))
	_, err := e.TryRelease(t.Context(), "nonsense")
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.NotErrorIs(t, err, holdfast.ErrNotHeld)
}
