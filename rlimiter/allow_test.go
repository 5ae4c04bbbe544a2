package rlimiter_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

func ExampleDecision() {
	client, _ := holdfast.Open(rlimiter.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	logins := client.RateLimiter("rlimiter-example:logins:"+client.ID(), rlimiter.Default(rlimiter.Overall, 2, time.Hour))
	for range 3 {
		d, err := logins.Allow(context.Background(), 1)
		fmt.Println(d.Allowed, d.Remaining, "of", d.Limit, d.RetryAfter.Round(time.Minute), err)
	}
	// Output:
	// true 1 of 2 0s <nil>
	// true 0 of 2 0s <nil>
	// false 0 of 2 1h0m0s <nil>
}

func TestAllowDescribesTheWindow(t *testing.T) {
	t.Parallel()
	l, ctx := clienttest.Connect(t).RateLimiter(t.Name()), t.Context()
	_, err := l.Allow(ctx, 1)
	require.ErrorContains(t, err, "no rate")
	set(t, l, 10, time.Hour)
	for _, n := range []int64{0, 11} {
		_, err = l.Allow(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	for _, step := range []struct {
		n    int64
		want rlimiter.Decision
	}{
		{7, rlimiter.Decision{Allowed: true, Remaining: 3}},
		{4, rlimiter.Decision{Remaining: 3, RetryAfter: time.Hour}},
		{3, rlimiter.Decision{Allowed: true}},
	} {
		d, err := l.Allow(ctx, step.n)
		require.NoError(t, err)
		d.Reset, d.RetryAfter = d.Reset.Round(10*time.Minute), d.RetryAfter.Round(10*time.Minute)
		step.want.Limit, step.want.Interval, step.want.Reset = 10, time.Hour, time.Hour
		require.Equal(t, step.want, d)
	}
}

func TestConcurrentAllowGrantsExactlyTheLimit(t *testing.T) {
	t.Parallel()
	var allowed, remaining atomic.Int64
	var wg sync.WaitGroup
	for range 3 {
		l := clienttest.Connect(t).RateLimiter(t.Name(), rlimiter.Default(rlimiter.Overall, 100, time.Hour))
		for range 100 {
			wg.Go(func() {
				d, err := l.Allow(t.Context(), 1)
				if assert.NoError(t, err) && d.Allowed {
					allowed.Add(1)
				}
				remaining.Add(d.Remaining)
			})
		}
	}
	wg.Wait()
	require.EqualValues(t, 100, allowed.Load())
	require.EqualValues(t, 99*100/2, remaining.Load(), "each grant sees its own remainder")
}
