// Package fleet tests who gets a name when clients of the last release and of this tree wait for it, in fake time.
// scripts/compat.sh builds it with the release as the module "release".
package fleet

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"

	old "release"
)

const (
	name = "n"
	work = 3 * time.Millisecond
	// oneTurn is a time slice of 20 round trips, the last caller's work, the grace of the outsiders, and a handover.
	oneTurn = 20*bubble.RoundTrip + work + (3*time.Millisecond + 2*bubble.RoundTrip) + 2*bubble.RoundTrip
)

var kinds = []string{"plain", "leased", "owners", "fenced", "write", "semaphore", "permits"}

// A doer runs f while it holds the name.
type doer func(ctx context.Context, f func(context.Context) error) error

type semaphore interface {
	TrySetPermits(ctx context.Context, n int64) (bool, error)
	Acquire(ctx context.Context, n int64) error
	Release(ctx context.Context, n int64) error
}

func withPermit(ctx context.Context, s semaphore, f func(context.Context) error) error {
	if err := s.Acquire(ctx, 1); err != nil {
		return err
	}
	if err := f(ctx); err != nil {
		return err
	}
	return s.Release(ctx, 1)
}

func newClient(s *bubble.Scene, kind string, mod ...func(*redis.Options)) doer {
	c := s.Client(s.Dial(0, bubble.RoundTrip, mod...))
	return func(ctx context.Context, f func(context.Context) error) error {
		switch kind {
		case "plain":
			return c.Lock(name).Do(ctx, f)
		case "leased":
			return c.Lock(name).Do(ctx, f, holdfast.Lease(time.Minute))
		case "owners":
			return c.Lock(name).Do(holdfast.WithOwner(ctx), f)
		case "fenced":
			return c.FencedLock(name).Do(ctx, f)
		case "write":
			return c.RWLock(name).Write().Do(ctx, f)
		case "permits":
			return c.ExpirableSemaphore(name).Do(ctx, f)
		}
		return withPermit(ctx, c.Semaphore(name), f)
	}
}

func oldClient(s *bubble.Scene, kind string, mod ...func(*redis.Options)) doer {
	c, err := old.New(s.Dial(0, bubble.RoundTrip, mod...))
	require.NoError(s, err)
	s.Cleanup(func() { assert.NoError(s, c.Close()) })
	return func(ctx context.Context, f func(context.Context) error) error {
		switch kind {
		case "plain":
			return c.Lock(name).Do(ctx, f)
		case "leased":
			return c.Lock(name).Do(ctx, f, old.Lease(time.Minute))
		case "owners":
			return c.Lock(name).Do(old.WithOwner(ctx), f)
		case "fenced":
			return c.FencedLock(name).Do(ctx, f)
		case "write":
			return c.RWLock(name).Write().Do(ctx, f)
		case "permits":
			p, err := c.ExpirableSemaphore(name).Acquire(ctx)
			if err != nil {
				return err
			}
			if err := f(ctx); err != nil {
				return err
			}
			return p.Release(ctx)
		}
		return withPermit(ctx, c.Semaphore(name), f)
	}
}

// play runs f in a bubble, where a semaphore has one permit.
func play(t *testing.T, title, kind string, f func(s *bubble.Scene)) {
	t.Run(title, func(t *testing.T) {
		t.Parallel()
		bubble.Play(t, func(s *bubble.Scene) {
			if kind == "semaphore" || kind == "permits" {
				require.NoError(s, s.Admin.Set(s.Ctx, name, 1, 0).Err())
			}
			f(s)
		})
	})
}

//go:noinline
func TestMain(m *testing.M) {
	bubble.SilenceLogs()
	m.Run()
}

// One client of the release and some of this tree acquire the name in a loop. The release's client waits for one round,
// and one turn more if its subscription was too late for a release.
func TestBothVersionsGetTurns(t *testing.T) {
	const allTurns = 600
	for _, kind := range kinds {
		for _, rivals := range []int{1, 3} {
			for _, callers := range []int{1, 4} {
				play(t, fmt.Sprintf("%s/rivals=%d/callers=%d", kind, rivals, callers), kind, func(s *bubble.Scene) {
					clients := []doer{oldClient(s, kind)}
					for range rivals {
						clients = append(clients, newClient(s, kind))
					}
					// With these locks, a turn of this tree can have more holds than one of the release.
					countsTurns := (kind == "leased" || kind == "owners") && callers > 1
					turns := make([]int, len(clients))
					lastTurn, longestWait := time.Now(), time.Duration(0) // of the release's client
					previous := -1                                        // the client of the last hold
					var all atomic.Int64
					var wg sync.WaitGroup
					for i := range len(clients) * callers {
						c := i % len(clients)
						wg.Go(func() {
							for all.Load() < allTurns && !s.Failed() {
								assert.NoError(s, clients[c](s.Ctx, func(context.Context) error {
									if isSameTurn := countsTurns && c == previous; !isSameTurn {
										all.Add(1)
										turns[c]++
									}
									previous = c
									if c == 0 {
										lastTurn, longestWait = time.Now(), max(longestWait, time.Since(lastTurn))
									}
									time.Sleep(work)
									return nil
								}))
							}
						})
					}
					wg.Wait()

					s.Logf("turns: %v; the release waited at most %v", turns, longestWait)
					assert.LessOrEqual(s, longestWait, time.Duration(len(clients)+1)*oneTurn, "longest wait of the release's client")
					equal := allTurns / len(clients)
					assert.GreaterOrEqual(s, slices.Min(turns), equal*9/10, "turns: %v", turns)
				})
			}
		}
	}
}

// Clients of both versions begin to wait alternately. Each handover takes a message and a command, not a poll.
func TestWaitersOfBothVersionsAreServedWithoutDelay(t *testing.T) {
	const waiters = 6
	for _, kind := range kinds {
		play(t, kind, kind, func(s *bubble.Scene) {
			var wg sync.WaitGroup
			var order []int
			require.NoError(s, newClient(s, kind)(s.Ctx, func(context.Context) error {
				for i := range waiters {
					do := []func(*bubble.Scene, string, ...func(*redis.Options)) doer{oldClient, newClient}[i%2](s, kind)
					wg.Go(func() {
						assert.NoError(s, do(s.Ctx, func(context.Context) error { order = append(order, i); return nil }))
					})
					time.Sleep(100 * time.Millisecond)
				}
				return nil
			}))
			start := time.Now()
			wg.Wait()
			s.Logf("served in %v: %v", time.Since(start), order)
			require.True(s, slices.IsSorted(order), "order of service: %v", order)
			s.RequireElapsed(start, 0, 3*waiters, "all were served")
		})
	}
}

// Clients that may not use channels exclude each other, and all their calls are served.
func TestBothVersionsShareANameWithoutChannels(t *testing.T) {
	const clients, calls = 4, 20
	for _, kind := range kinds {
		play(t, kind, kind, func(s *bubble.Scene) {
			var inside atomic.Int64
			var wg sync.WaitGroup
			for i := range clients {
				do := []func(*bubble.Scene, string, ...func(*redis.Options)) doer{oldClient, newClient}[i%2](s, kind, server.WithoutChannels.LogIn)
				wg.Go(func() {
					for range calls {
						assert.NoError(s, do(s.Ctx, func(context.Context) error {
							assert.EqualValues(s, 1, inside.Add(1))
							time.Sleep(work)
							inside.Add(-1)
							return nil
						}))
					}
				})
			}
			wg.Wait()
		})
	}
}
