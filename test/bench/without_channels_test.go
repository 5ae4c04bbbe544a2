package bench

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rrwlock"
)

func newQuietClient(b *testing.B, mod ...func(*redis.Options)) *holdfast.Client {
	c, err := holdfast.New(server.Client(b, mod...), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	return c
}

func newClientWithoutChannels(b *testing.B) *holdfast.Client {
	require.NoError(b, server.Client(b).ACLSetUser(b.Context(), "app", "on", ">pw", "~*", "resetchannels", "+@all").Err())
	return newQuietClient(b, func(o *redis.Options) { o.Username, o.Password = "app", "pw" })
}

// mostlyFree holds a name for a third of the time.
var mostlyFree = load.Plan{
	Seed: 1, Rate: 170, Work: 2 * time.Millisecond,
	Limit: load.Wait, Timeout: time.Second,
	Warmup: time.Second, Window: 10 * time.Second,
}

// serve is a load.Target for l.
func serve(ctx context.Context, l holdfast.Locker, r load.Request) error {
	if err := l.Do(ctx, r.Work, holdfast.Wait(r.Wait)); !errors.Is(err, holdfast.ErrNotAcquired) {
		return err
	}
	return nil
}

// BenchmarkMostlyFreeNameWithoutChannels lets three clients of a user without channels offer one lock 170 calls per second,
// each with its own owner, Wait(1s) and a hold of 2 ms. It reports the share of the calls that are served.
//
// Bar: at least 97 %.
func BenchmarkMostlyFreeNameWithoutChannels(b *testing.B) {
	clients := []*holdfast.Client{newClientWithoutChannels(b), newClientWithoutChannels(b), newClientWithoutChannels(b)}
	plan := mostlyFree
	plan.Holders = 1
	for b.Loop() {
		result, err := load.Run(b.Context(), plan, func(ctx context.Context, r load.Request) error {
			return serve(holdfast.WithOwner(ctx), clients[r.Index%len(clients)].Lock("no-channels:mostly-free"), r)
		})
		require.NoError(b, err)
		b.ReportMetric(100*result.Share(), "%served")
	}
}

// BenchmarkMostlyFreeNameBesideAClientWithoutChannels lets three clients, of which one has no channels, offer one read-write lock
// 170 calls per second. Half of the calls read. Each has Wait(1s) and a hold of 2 ms. It reports the share that is served of the reads
// and of the writes, for the clients with channels and for the one without.
//
// Bar: at least 97 % each.
func BenchmarkMostlyFreeNameBesideAClientWithoutChannels(b *testing.B) {
	withChannels := []*holdfast.Client{newQuietClient(b), newQuietClient(b)}
	fleet := map[string][]*holdfast.Client{"with": withChannels, "without": {newClientWithoutChannels(b)}}
	sides := map[string]func(*rrwlock.RWLock) holdfast.Locker{
		"reads":  func(l *rrwlock.RWLock) holdfast.Locker { return l.Read() },
		"writes": func(l *rrwlock.RWLock) holdfast.Locker { return l.Write() },
	}
	for b.Loop() {
		var streams sync.WaitGroup
		var reporting sync.Mutex
		seed := uint64(0)
		for _, channels := range slices.Sorted(maps.Keys(fleet)) {
			for _, side := range slices.Sorted(maps.Keys(sides)) {
				clients := fleet[channels]
				seed++
				plan := mostlyFree
				plan.Seed, plan.Rate = seed, mostlyFree.Rate/2*float64(len(clients))/3
				streams.Go(func() {
					result, err := load.Run(b.Context(), plan, func(ctx context.Context, r load.Request) error {
						return serve(ctx, sides[side](clients[r.Index%len(clients)].RWLock("no-channels:mixed")), r)
					})
					assert.NoError(b, err)
					reporting.Lock()
					defer reporting.Unlock()
					b.ReportMetric(100*result.Share(), "%"+side+"-"+channels)
				})
			}
		}
		streams.Wait()
	}
}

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
	for b.Loop() {
		var callers sync.WaitGroup
		slow := make(map[string]*atomic.Int64)
		for kind, do := range kinds {
			count := new(atomic.Int64)
			slow[kind] = count
			for range clients {
				c := newClientWithoutChannels(b)
				callers.Go(func() {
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
