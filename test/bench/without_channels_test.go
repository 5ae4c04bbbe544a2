package bench

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// BenchmarkWithoutChannels lets five clients of a user without channels share a name of each kind, with holds of up to 40 ms.
// The name is busy for a fifth of the time. It reports the share of the calls that wait for over a second.
//
// Bar: at most 3 % for each kind.
func BenchmarkWithoutChannels(b *testing.B) {
	const clients, calls = 5, 40 // of each client and kind
	const longestHold, longestPause = 40 * time.Millisecond, 960 * time.Millisecond
	type work = func(context.Context) error
	kinds := map[string]func(ctx context.Context, c *holdfast.Client, name string, f work) error{
		"plain": func(ctx context.Context, c *holdfast.Client, n string, f work) error { return c.Lock(n).Do(ctx, f) },
		"fenced": func(ctx context.Context, c *holdfast.Client, n string, f work) error {
			return c.FencedLock(n).Do(ctx, f)
		},
		"fair": func(ctx context.Context, c *holdfast.Client, n string, f work) error { return c.FairLock(n).Do(ctx, f) },
		"write": func(ctx context.Context, c *holdfast.Client, n string, f work) error {
			return c.RWLock(n).Write().Do(ctx, f)
		},
		"read-write": func(ctx context.Context, c *holdfast.Client, n string, f work) error {
			if rand.N(2) == 0 {
				return c.RWLock(n).Read().Do(ctx, f)
			}
			return c.RWLock(n).Write().Do(ctx, f)
		},
		"expirable": func(ctx context.Context, c *holdfast.Client, n string, f work) error {
			return c.ExpirableSemaphore(n).WithLimit(1).Do(ctx, f)
		},
		"semaphore": func(ctx context.Context, c *holdfast.Client, n string, f work) error {
			s := c.Semaphore(n).WithDefault(1)
			if err := s.Acquire(ctx, 1); err != nil {
				return err
			}
			return errors.Join(f(ctx), s.Release(ctx, 1))
		},
	}
	require.NoError(b, server.Client(b).ACLSetUser(b.Context(), "app", "on", ">pw", "~*", "resetchannels", "+@all").Err())
	asApp := func(o *redis.Options) { o.Username, o.Password = "app", "pw" }
	for b.Loop() {
		var callers sync.WaitGroup
		slow := make(map[string]*atomic.Int64)
		for kind, do := range kinds {
			count := new(atomic.Int64)
			slow[kind] = count
			for range clients {
				c, err := holdfast.New(server.Client(b, asApp), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
				require.NoError(b, err)
				callers.Go(func() {
					defer c.Close()
					for range calls {
						time.Sleep(rand.N(longestPause))
						start := time.Now()
						assert.NoError(b, do(b.Context(), c, "no-channels:"+kind, func(context.Context) error {
							if time.Since(start) > time.Second {
								count.Add(1)
							}
							time.Sleep(rand.N(longestHold))
							return nil
						}))
					}
				})
			}
		}
		callers.Wait()
		for kind, count := range slow {
			b.ReportMetric(100*float64(count.Load())/(clients*calls), "%slow-"+kind)
		}
	}
}
