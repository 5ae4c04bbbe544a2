//go:build verify

package envoy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rquota"
)

// outage is longer than the command timeout, after which a call gives up on an unknown reply.
const outage = 5 * time.Second

func nothing(context.Context) error { return nil }

func TestWaitersOutlastARestart(t *testing.T) {
	t.Parallel()
	d, ctx := deploy(t), t.Context()
	holder, _ := d.open(t)
	_, err := holder.Lock("order").Lock(ctx, holdfast.Lease(time.Minute))
	require.NoError(t, err)
	patient, patientLog := d.open(t)
	limited, limitedLog := d.open(t)
	waiters := []<-chan error{
		async(func() error { return patient.Lock("order").Do(ctx, nothing) }),
		async(func() error { return limited.Lock("order").Do(ctx, nothing, holdfast.Wait(20*time.Second)) }),
	}
	redistest.Eventually(t, func() bool {
		return strings.Contains(patientLog.String(), "slow wait") && strings.Contains(limitedLog.String(), "slow wait")
	}, "both calls wait")

	d.redis.Kill()
	time.Sleep(2 * outage) // even a waiter that polls only every 5 s sees the outage for longer than the command timeout
	d.redis.Restart()
	for _, waiter := range waiters {
		require.NoError(t, redistest.Receive(t, waiter, "the waiter is served"))
	}
}

func TestServiceStartsWhileRedisIsDown(t *testing.T) {
	t.Parallel()
	d := deploy(t)
	d.redis.Kill()
	c, _ := d.open(t)
	requireUnavailable(t, c.Ping(t.Context()), "Ping")

	// A loop calls works once it has used Redis.
	loops := map[string]func(ctx context.Context, works func()) error{
		"election": func(ctx context.Context, works func()) error {
			return c.Election("election").Run(ctx, func(context.Context, relection.Term) error { works(); return nil })
		},
		"job": func(ctx context.Context, works func()) error {
			return c.RunJob(ctx, "job", holdfast.Job{
				Next: func(after time.Time) time.Time { return after.Truncate(time.Second).Add(time.Second) },
				Func: func(context.Context, time.Time) error { works(); return nil },
			})
		},
		"group": func(ctx context.Context, works func()) error {
			return c.Group("group").Serve(ctx, []string{"a"}, func(context.Context, rgroup.Shard) error { works(); return nil })
		},
		"watch": func(ctx context.Context, works func()) (err error) {
			for _, err = range c.Watch(ctx, "watch") {
				if err == nil {
					works()
				}
			}
			return err
		},
	}
	errWorks := errors.New("the loop works")
	var results []<-chan error
	for name, loop := range loops {
		results = append(results, async(func() error {
			ctx, stop := context.WithCancelCause(t.Context())
			defer stop(nil)
			if err := loop(ctx, func() { stop(errWorks) }); !errors.Is(context.Cause(ctx), errWorks) {
				return fmt.Errorf("the %s has ended: %w", name, err)
			}
			return nil
		}))
	}
	time.Sleep(outage)
	d.redis.Restart()
	for _, result := range results {
		require.NoError(t, redistest.Receive(t, result, "the loop works"))
	}
	requireOnlyNoPubSub(t, c.Ping(t.Context()))
}

func TestCallsFailAsUnavailable(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*redistest.Server){"killed": (*redistest.Server).Kill, "frozen": (*redistest.Server).Pause} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, ctx := deploy(t), t.Context()
			c, _ := d.open(t)
			require.NoError(t, c.Lock("order").Do(ctx, nothing))
			fail(d.redis)
			_, err := c.Lock("order").TryLock(ctx)
			requireUnavailable(t, err, "TryLock")
			_, err = c.Quota("api", rquota.Rate("minute", 5, time.Minute)).Allow(ctx)
			requireUnavailable(t, err, "Allow")
			_, err = c.Lock("order").IsLocked(ctx)
			requireUnavailable(t, err, "IsLocked")
			requireUnavailable(t, listUntilError(ctx, c, func() {}), "Locks")
		})
	}
}

func TestListingEndsWhenRedisDies(t *testing.T) {
	t.Parallel()
	d := deploy(t)
	var counters []any
	for i := range 3000 {
		counters = append(counters, fmt.Sprint("permits:", i), 1)
	}
	require.NoError(t, d.redis.Client(t).MSet(t.Context(), counters...).Err())
	c, _ := d.open(t)
	ended := async(func() error { return listUntilError(t.Context(), c, d.redis.Kill) })
	requireUnavailable(t, redistest.Receive(t, ended, "the listing ends"), "Locks")
}

// listUntilError lists all names, and calls each for every name. It returns the error that ends the listing.
func listUntilError(ctx context.Context, c *holdfast.Client, each func()) error {
	for info, err := range c.Locks(ctx, "*") {
		if info.Name == "" {
			return err
		}
		each()
	}
	return nil
}

func requireUnavailable(t *testing.T, err error, call string) {
	t.Helper()
	require.ErrorIs(t, err, holdfast.ErrUnavailable, call)
	require.NotErrorIs(t, err, holdfast.ErrDenied, call)
}
