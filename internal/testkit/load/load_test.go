package load

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func unlimited(ctx context.Context, r Request) error {
	if err := r.Work(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

func runInBubble(t *testing.T, p Plan, target Target) (result Result, err error) {
	synctest.Test(t, func(t *testing.T) { result, err = Run(t.Context(), p, target) })
	return result, err
}

func TestArrivalsFollowRateAndSeed(t *testing.T) {
	p := Plan{Seed: 1, Rate: 1000, Work: 50 * time.Millisecond, Warmup: time.Second, Window: 10 * time.Second}
	first, err := runInBubble(t, p, unlimited)
	require.NoError(t, err)
	require.InEpsilon(t, p.Rate, first.Offered, 0.03)
	require.Equal(t, Result{Offered: first.Offered, Served: first.Offered, Work: p.Work}, first)

	p.Warmup, p.Window = 0, time.Second
	first, err = runInBubble(t, p, unlimited)
	require.NoError(t, err)
	again, err := runInBubble(t, p, unlimited)
	require.NoError(t, err)
	require.Equal(t, first, again)

	p.Seed++
	other, err := runInBubble(t, p, unlimited)
	require.NoError(t, err)
	require.NotEqual(t, first, other)
}

func TestWhichRequestsAreServed(t *testing.T) {
	const work = 10 * time.Millisecond
	grantAfter := func(d time.Duration) Target {
		return func(ctx context.Context, r Request) error {
			time.Sleep(d)
			return unlimited(ctx, r)
		}
	}
	for name, c := range map[string]struct {
		limit  Limit
		target Target
		share  float64
	}{
		"work ends in time":  {Deadline, grantAfter(Timeout - work - 1), 1},
		"work is cut off":    {Deadline, grantAfter(Timeout - work + 1), 0},
		"granted after Wait": {Wait, grantAfter(Timeout - 1), 1},
		"refused":            {Wait, func(context.Context, Request) error { return nil }, 0},
		"work ignores the deadline": {Deadline, func(ctx context.Context, r Request) error {
			<-ctx.Done()
			return r.Work(context.WithoutCancel(ctx))
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			result, err := runInBubble(t, Plan{Rate: 100, Work: work, Limit: c.limit, Window: time.Second}, c.target)
			require.NoError(t, err)
			require.Positive(t, result.Offered)
			require.Equal(t, c.share, result.Share())
		})
	}
}

func TestRequestHasOneLimit(t *testing.T) {
	for _, limit := range []Limit{Deadline, Wait} {
		_, err := runInBubble(t, Plan{Rate: 10, Work: time.Hour, Limit: limit, Window: time.Second}, func(ctx context.Context, r Request) error {
			start := time.Now()
			err := r.Work(ctx)
			took := time.Since(start)
			if limit == Deadline && r.Wait == 0 && took == Timeout && err != nil || limit == Wait && r.Wait == Timeout && took == time.Hour {
				return nil
			}
			return errors.New("wrong limit")
		})
		require.NoError(t, err, limit)
	}
}

func TestWarmupIsNotMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		result, err := Run(t.Context(), Plan{Rate: 100, Warmup: time.Second, Window: time.Second}, func(ctx context.Context, r Request) error {
			if at := time.Since(start); at < time.Second || at >= 2*time.Second {
				return nil
			}
			return r.Work(ctx)
		})
		require.NoError(t, err)
		require.Equal(t, 1.0, result.Share())
	})
}

func TestFailuresAreReported(t *testing.T) {
	p := Plan{Rate: 1000, Work: 5 * time.Millisecond, Holders: 1, Window: time.Second}
	_, err := runInBubble(t, p, unlimited)
	require.ErrorIs(t, err, ErrTooManyHolders)

	broken := errors.New("broken")
	_, err = runInBubble(t, p, func(context.Context, Request) error { return broken })
	require.ErrorIs(t, err, broken)

	_, err = runInBubble(t, Plan{}, unlimited)
	require.ErrorContains(t, err, "must be positive")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Run(ctx, Plan{Rate: 1, Window: time.Hour}, unlimited)
	require.ErrorIs(t, err, context.Canceled)
}
