package primitives

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

var nameSeeds = flag.Uint64("name-seeds", 6, "number of random histories of WithLimit and of WithTokenTTL")

// dice are seeded random numbers for several goroutines.
type dice struct {
	mu   sync.Mutex
	rand *rand.Rand
}

func newDice(seed uint64) *dice { return &dice{rand: rand.New(rand.NewPCG(seed, 0))} }

func (d *dice) intN(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rand.IntN(n)
}

func (d *dice) upTo(limit time.Duration) time.Duration { return time.Duration(d.intN(int(limit))) }

// breakCommands loses or delays a tenth of the commands and replies, until stop is called.
func (s scene) breakCommands(d *dice) (stop func()) {
	var stopped atomic.Bool
	s.Fate = func([]byte) link.Fate {
		late := d.upTo(6 * time.Second)
		faults := []link.Fate{{Cut: link.Before}, {Cut: link.After}, {Late: late}, {AnswerLate: late}}
		if i := d.intN(10 * len(faults)); i < len(faults) && !stopped.Load() {
			return faults[i]
		}
		return link.Fate{}
	}
	return func() { stopped.Store(true) }
}

// keysWith returns the keys that contain text.
func (s scene) keysWith(text string) []string {
	keys, err := s.Redis(s.Process(bubble.RoundTrip)[0]).Keys(s.Ctx, "*").Result()
	require.NoError(s, err)
	return slices.DeleteFunc(keys, func(key string) bool { return !strings.Contains(key, text) })
}

// permitLedger lists the permits that were granted.
type permitLedger struct {
	mu      sync.Mutex
	permits []*rsemaphore.Permit
}

// live returns how many of the first n permits are held, and how many were granted in all.
func (l *permitLedger) live(n int) (held, granted int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.permits[:min(n, len(l.permits))] {
		if p.Context().Err() == nil {
			held++
		}
	}
	return held, len(l.permits)
}

func (l *permitLedger) add(permits []*rsemaphore.Permit) (granted int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.permits = append(l.permits, permits...)
	return len(l.permits)
}

func TestWithLimitNeverAdmitsMore(t *testing.T) {
	t.Parallel()
	const stored, duration = 3, 30 * time.Second
	for seed := range sized(*nameSeeds, min(*nameSeeds, 2)) {
		besideDefault, limits := seed%2 == 1, [][]int64{{stored}, {1, stored, 5}, {2, stored}}[seed/2%3]
		t.Run(fmt.Sprintf("%d/default %v/limits %v", seed, besideDefault, limits), func(t *testing.T) {
			playSerially(t, func(s scene) {
				d, ledger := newDice(seed), new(permitLedger)
				stopFaults := s.breakCommands(d)
				ctx, cancel := context.WithTimeout(s.Ctx, duration)
				defer cancel()
				work := func(c *holdfast.Client) error {
					limit := limits[d.intN(len(limits))]
					sem := c.ExpirableSemaphore("tenant").WithLimit(limit)
					if besideDefault && d.intN(2) == 0 {
						sem, limit = c.ExpirableSemaphore("tenant").WithDefault(stored), stored
					}
					_, earlier := ledger.live(0)
					wait, cancel := context.WithTimeout(ctx, d.upTo(5*time.Second))
					defer cancel()
					permits, err := sem.AcquireN(wait, 1+d.intN(int(min(limit, 2))))
					if err != nil {
						return err
					}
					// Permits that were granted during the call may have had a higher limit.
					held, _ := ledger.live(earlier)
					assert.LessOrEqual(s, held+len(permits), int(limit))
					held, _ = ledger.live(ledger.add(permits))
					assert.LessOrEqual(s, held, int(slices.Max(limits)))
					time.Sleep(d.upTo([]time.Duration{bubble.Moment, 10 * bubble.Moment, 4 * time.Second}[d.intN(3)]))
					for _, p := range permits {
						_ = p.Release(s.Ctx) // its client may have been killed
					}
					return nil
				}
				var workers sync.WaitGroup
				start := func() *holdfast.Client {
					c := s.Process(bubble.RoundTrip, holdfast.WithLease(3*time.Second))[0]
					for range 2 {
						workers.Go(func() {
							for ctx.Err() == nil && !errors.Is(work(c), holdfast.ErrClosed) {
								time.Sleep(d.upTo(time.Second))
							}
						})
					}
					return c
				}
				clients := []*holdfast.Client{start(), start(), start(), start()}
				for ctx.Err() == nil {
					time.Sleep(d.upTo(10 * time.Second))
					i := d.intN(len(clients))
					s.Kill(clients[i])
					clients[i] = start()
				}
				stopFaults()
				for _, c := range clients {
					s.Kill(c)
				}
				workers.Wait()
				_, granted := ledger.live(0)
				require.Greater(s, granted, 5)

				time.Sleep(time.Hour)
				if !besideDefault {
					require.Empty(s, s.keysWith("tenant"))
					return
				}
				free, err := s.Process(bubble.RoundTrip)[0].ExpirableSemaphore("tenant").WithDefault(stored).Available(s.Ctx)
				require.NoError(s, err)
				require.EqualValues(s, stored, free)
			})
		})
	}
}

func TestTokensGrowAlthoughTheirKeyExpires(t *testing.T) {
	t.Parallel()
	const ttl = time.Second
	for seed := range sized(*nameSeeds, min(*nameSeeds, 2)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			playSerially(t, func(s scene) {
				d := newDice(seed)
				stopFaults := s.breakCommands(d)
				start := func(tokens holdfast.Option) *holdfast.Client {
					return s.Process(bubble.RoundTrip, tokens, holdfast.WithLease(3*time.Second))[0]
				}
				options := []holdfast.Option{holdfast.WithTokenTTL(ttl), holdfast.WithTokenTTL(2 * ttl), holdfast.WithLabel("without-ttl")}[:2+seed%2]
				var clients []*holdfast.Client
				for _, option := range options {
					clients = append(clients, start(option))
				}
				var last int64
				var setBack time.Time
				for range 40 {
					i := d.intN(len(clients))
					l := clients[i].FencedLock("order")
					h := s.must(l.Lock(s.Ctx))
					require.Greater(s, h.Token(), last)
					last = h.Token()
					switch d.intN(6) {
					case 0:
						s.Kill(clients[i])
						clients[i] = start(options[i])
					case 1:
						if ahead := last + d.upTo(20*time.Second).Microseconds(); l.RaiseToken(s.Ctx, ahead) == nil {
							last = ahead
						}
					case 2:
						time.Sleep(8 * ttl)
						if token, err := l.CurrentToken(s.Ctx); err == nil && h.Context().Err() == nil {
							require.GreaterOrEqual(s, token, last, "the key lasts while the lock is held")
						}
					}
					_ = h.Unlock(s.Ctx) // the hold may have been lost
					time.Sleep(d.upTo([]time.Duration{bubble.Moment, 3 * ttl}[d.intN(2)]))
					if d.intN(3) == 0 && time.Since(setBack) > ttl {
						s.Servers[0].MoveClock(-ttl * 9 / 10)
						setBack = time.Now()
					}
				}
				stopFaults()
				time.Sleep(time.Minute)
				require.Greater(s, s.must(clients[0].FencedLock("order").Lock(s.Ctx)).Token(), last)
				for _, c := range clients {
					s.Kill(c)
				}
				time.Sleep(time.Hour)
				require.Empty(s, s.keysWith("order"))
			})
		})
	}
}
