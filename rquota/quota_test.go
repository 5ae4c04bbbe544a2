package rquota_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

// decade is a period in which no test sees a bucket refill or a window end.
const decade = 3650 * 24 * time.Hour

// remaining returns what remains of each limit.
func remaining(t *testing.T, q *rquota.Quota) (left []int64) {
	t.Helper()
	d, err := q.Usage(t.Context())
	require.NoError(t, err)
	for _, l := range d.Limits {
		left = append(left, l.Remaining)
	}
	return left
}

func TestAllLimitsAreChargedOrNone(t *testing.T) {
	t.Parallel()
	q := connect(t, redistest.For(t).URL()).Quota("q", rquota.Rate("a", 10, decade), rquota.Window("b", 3, decade))
	for _, c := range []struct {
		a, b    int64
		allowed bool
		left    []int64
	}{{4, 1, true, []int64{6, 2}}, {7, 1, false, []int64{6, 2}}, {1, 3, false, []int64{6, 2}}, {6, 2, true, []int64{0, 0}}} {
		d, err := q.Allow(t.Context(), rquota.Cost("a", c.a), rquota.Cost("b", c.b))
		require.NoError(t, err)
		require.Equal(t, c.allowed, d.Allowed)
		require.Equal(t, c.allowed, d.RetryAfter == 0)
		require.Equal(t, c.left, remaining(t, q))
	}
}

func TestUsageCountsUnderChangedLimits(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	_, err := c.Quota("q", rquota.Rate("a", 10, decade), rquota.Window("b", 10, decade)).Acquire(t.Context(), rquota.Cost("a", 8), rquota.Cost("b", 7))
	require.NoError(t, err)
	require.Equal(t, []int64{12}, remaining(t, c.Quota("q", rquota.Rate("a", 20, decade))))
	require.Equal(t, []int64{0}, remaining(t, c.Quota("q", rquota.Window("b", 5, decade))))
	require.Equal(t, []int64{93}, remaining(t, c.Quota("q", rquota.Window("b", 100, decade))), "a call that doesn't name a limit keeps it")
}

func TestWaiterDoesntBlockARaisedLimit(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	c := connect(t, "redis://"+p.Addr())
	q := c.Quota("q", rquota.Window("a", 1, decade))
	_, err := q.Acquire(t.Context())
	require.NoError(t, err)
	sent := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1})
	ended := make(chan error)
	go func() {
		_, err := q.Acquire(t.Context())
		ended <- err
	}()
	redistest.Receive(t, sent.Done(), "the waiter makes an attempt")
	for range 3 {
		_, err = c.Quota("q", rquota.Window("a", 4, decade)).Acquire(t.Context())
		require.NoError(t, err)
	}
	require.NoError(t, c.Shutdown(t.Context()))
	require.ErrorIs(t, redistest.Receive(t, ended, "the wait ends"), holdfast.ErrClosed)
}

func TestCallThatWouldBeLateFailsAtOnceAndCostsNothing(t *testing.T) {
	t.Parallel()
	q := connect(t, redistest.For(t).URL()).Quota("q", rquota.Rate("a", 1, decade), rquota.Rate("b", 5, decade))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	_, err := q.Acquire(ctx)
	require.NoError(t, err)
	_, err = q.Acquire(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	var busy *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &busy)
	require.InDelta(t, decade, busy.Remaining, float64(time.Hour))
	require.Equal(t, []int64{0, 4}, remaining(t, q))
}

func TestSettleTakesEffectOnce(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	q := connect(t, "redis://"+p.Addr()).Quota("q", rquota.Rate("a", 100, decade), rquota.Window("b", 100, decade))
	var grant *rquota.Grant
	for range 2 {
		var err error
		grant, err = q.Acquire(t.Context(), rquota.Cost("a", 30), rquota.Cost("b", 30))
		require.NoError(t, err)
	}
	require.NoError(t, grant.Settle(t.Context(), rquota.Cost("a", 40)))
	require.Equal(t, []int64{30, 40}, remaining(t, q))

	p.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
	for range 2 {
		require.NoError(t, grant.Settle(t.Context(), rquota.Cost("a", 20), rquota.Cost("b", 10)))
		require.Equal(t, []int64{50, 60}, remaining(t, q))
	}
}

func TestQuotaIsOneSmallKeyThatExpires(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	q := connect(t, redistest.For(t).URL()).Quota("key:0123456789", rquota.Rate("second", 1e6, time.Second), rquota.Window("day", 1e12, 24*time.Hour))
	for range 100 {
		_, err := q.Allow(t.Context(), rquota.Cost("day", 1e9))
		require.NoError(t, err)
	}
	require.NoError(t, q.Pause(t.Context(), 25*time.Hour))
	require.NoError(t, q.Pause(t.Context(), time.Second))
	require.Equal(t, []string{q.Name()}, rdb.Keys(t.Context(), "*").Val())
	require.InDelta(t, 25*time.Hour, rdb.PTTL(t.Context(), q.Name()).Val(), float64(time.Minute))
	size, err := rdb.MemoryUsage(t.Context(), q.Name()).Result()
	require.NoError(t, err)
	t.Log(size, "bytes")
	require.Less(t, size, int64(400))
}

func TestInvalidArgumentsAreExplained(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	a := rquota.Rate("a", 10, time.Second)
	for i, tc := range []struct {
		limits []rquota.Limit
		costs  []rquota.Amount
		want   string
	}{
		{nil, nil, "has 0 limits"},
		{[]rquota.Limit{{}}, nil, "its name must have"},
		{[]rquota.Limit{rquota.Rate("a b", 1, time.Second)}, nil, "its name must have"},
		{[]rquota.Limit{rquota.Rate(strings.Repeat("a", 65), 1, time.Second)}, nil, "its name must have"},
		{[]rquota.Limit{a, a}, nil, "used twice"},
		{[]rquota.Limit{rquota.Window("a", 0, time.Second)}, nil, "it allows 0"},
		{[]rquota.Limit{rquota.Rate("a", 1, 60)}, nil, "its period is 60ns"},
		{[]rquota.Limit{a.Burst(0)}, nil, "its burst is 0"},
		{[]rquota.Limit{rquota.Window("a", 1, time.Second).Burst(1)}, nil, "no burst"},
		{[]rquota.Limit{rquota.Day("a", 1, time.UTC).Burst(1)}, nil, "no burst"},
		{[]rquota.Limit{rquota.Day("a", 1, nil)}, nil, "its location is nil"},
		{[]rquota.Limit{rquota.Month("a", 1, nil).From(time.Now())}, nil, "its location is nil"},
		{[]rquota.Limit{a.From(time.Now())}, nil, "only a Month"},
		{[]rquota.Limit{a}, []rquota.Amount{rquota.Cost("b", 1)}, `no limit "b"`},
		{[]rquota.Limit{a}, []rquota.Amount{rquota.Cost("a", -1)}, "is -1"},
		{[]rquota.Limit{a}, []rquota.Amount{rquota.Cost("a", 1), rquota.Cost("a", 1)}, "two costs"},
		{[]rquota.Limit{a.Burst(5)}, []rquota.Amount{rquota.Cost("a", 6)}, "at most 5 can pass at once"},
	} {
		q := c.Quota(fmt.Sprint(i), tc.limits...)
		_, errAllow := q.Allow(t.Context(), tc.costs...)
		grant, errAcquire := q.Acquire(t.Context(), tc.costs...)
		for _, err := range []error{errAllow, errAcquire} {
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.ErrorContains(t, err, tc.want)
		}
		require.ErrorIs(t, grant.Settle(t.Context()), holdfast.ErrInvalid)
	}
	require.Empty(t, redistest.For(t).Client(t).Keys(t.Context(), "*").Val())
}

func TestOtherDataIsLeftAlone(t *testing.T) {
	t.Parallel()
	rdb, c := redistest.For(t).Client(t), connect(t, redistest.For(t).URL())
	for name, replace := range map[string][]any{"text": {"set", "text", "quota of ours"}, "number": {"set", "number", 5}, "hash": {"hset", "hash", "f", 1}} {
		q := c.Quota(name, rquota.Rate("a", 10, decade))
		grant, err := q.Acquire(t.Context())
		require.NoError(t, err)
		require.NoError(t, rdb.Del(t.Context(), name).Err())
		require.NoError(t, rdb.Do(t.Context(), replace...).Err())
		before := rdb.Dump(t.Context(), name).Val()
		_, err = q.Allow(t.Context())
		_, errUsage := q.Usage(t.Context())
		_, errAcquire := q.Acquire(t.Context())
		for _, err := range []error{err, errUsage, errAcquire, q.Reset(t.Context()), q.Pause(t.Context(), time.Second), grant.Settle(t.Context(), rquota.Cost("a", 0))} {
			require.ErrorIs(t, err, holdfast.ErrInvalid, name)
		}
		require.Equal(t, before, rdb.Dump(t.Context(), name).Val())
	}
}

func TestUsageAndResetWorkWhileRedisIsOutOfMemory(t *testing.T) {
	t.Parallel()
	rdb, c := redistest.For(t).Client(t), connect(t, redistest.For(t).URL())
	q := c.Quota("q", rquota.Window("a", 1, decade), rquota.Rate("b", 5, decade))
	_, err := q.Allow(t.Context())
	require.NoError(t, err)
	stored := rdb.Get(t.Context(), "q").Val()
	require.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "1").Err())

	d, err := q.Usage(t.Context())
	require.NoError(t, err)
	require.False(t, d.Allowed)
	require.Equal(t, rquota.State{Name: "a", Limit: 1, Period: decade, Reset: d.RetryAfter, Used: 1}, d.Limits[0])
	require.Equal(t, []int64{8}, remaining(t, c.Quota("q", rquota.Window("a", 9, decade))))
	require.Equal(t, stored, rdb.Get(t.Context(), "q").Val())

	require.NoError(t, q.Reset(t.Context()))
	require.Equal(t, []int64{1, 5}, remaining(t, q))
}
