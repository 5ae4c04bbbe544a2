package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// habit is how a client's only caller uses the primitive.
type habit struct {
	name string
	// rest is the mean time between two calls, in rounds. In a round, every client can be served once.
	rest float64
}

var habits = []habit{
	{"loop", 0},
	{"pausing", 0.5},    // half of the clients wait, and each call subscribes again
	{"occasional", 1.1}, // the queue is short, and often empty
}

func TestFleetCostOfAGrantIsConstant(t *testing.T) {
	sizes := []int{4, 20, 100}
	if *largeFleets {
		sizes = append(sizes, 500)
	}
	for _, kind := range queuedKinds {
		for _, h := range habits {
			if !*largeFleets && h.rest > 1 && !kind.isTypical() {
				continue
			}
			for _, work := range []time.Duration{10 * time.Millisecond, 300 * time.Millisecond} {
				for _, clients := range sizes {
					if !*largeFleets && clients != 20 && (work > fleetGrace || h.rest > 0) {
						continue
					}
					inBubble(t, fmt.Sprintf("%s/%s/work=%v/clients=%d", kind.name, h.name, work, clients), func(t *testing.T) {
						testCostOfAGrant(t, newClientFleet(t, kind, clients, 2, work), h)
					})
				}
			}
		}
	}
}

func testCostOfAGrant(t *testing.T, f *clientFleet, h habit) {
	const (
		commandsPerGrant  = 10
		commandsPerSecond = 0.5 // of each waiting client: polls and reports
		messagesPerGrant  = 4
	)
	clients := len(f.members)
	rest := h.rest * float64(clients) * float64(f.grantInterval())
	for member := range clients {
		random := rand.New(rand.NewPCG(1, uint64(member)))
		f.callers.Go(func() {
			for pause(f.ctx, time.Duration(random.ExpFloat64()*rest)) && !t.Failed() {
				f.call(f.ctx, member)
			}
		})
	}
	warmup := 10 + clients/2
	f.awaitGrants(warmup)
	before, start := f.usage(), time.Now()
	f.awaitGrants(warmup + max(30, clients))
	u, elapsed := f.usageSince(before), time.Since(start)

	allowed := commandsPerGrant + commandsPerSecond*u.waited/u.grants
	if h.rest > 0 && u.waited/u.grants > 1 {
		allowed++ // a wait of a few seconds also writes and removes a report, and no later call checks on the release's offer
	}
	if f.kind.family == limiterFamily && clients > 20 { // fewer clients need no more than the others
		allowed += fallbackAttempts(u.waited/elapsed.Seconds(), f.grantInterval())
	}
	share := u.grants * f.grantInterval().Seconds() / elapsed.Seconds()
	t.Logf("a grant costs %.1f commands (%.1f allowed) and %.1f messages; %.0f clients wait; %.2f of what the work allows",
		u.commands/u.grants, allowed, u.messages/u.grants, u.waited/elapsed.Seconds(), share)
	assert.LessOrEqual(t, u.commands/u.grants, allowed, "commands a grant: %v for %.0f grants", u.byName, u.grants)
	assert.LessOrEqual(t, u.messages/u.grants, float64(messagesPerGrant), "messages a grant")
	if h.rest == 0 { // a release, its message and the next acquire take two round trips
		assert.GreaterOrEqual(t, share, 0.9*f.work.Seconds()/(f.work+2*fleetTrip).Seconds(), "share of what the work allows")
	}
}

// fallbackAttempts returns how many attempts the waiting clients of a limiter may add to their polls, for each grant. No release
// announces a permit, so each makes one when the clients ahead of it would have used up their graces. Only the first 75 or so
// come before their polls, however many clients wait.
func fallbackAttempts(waiting float64, grantInterval time.Duration) (attempts float64) {
	const poll = 4 * time.Second
	if grantInterval < fleetGrace { // the queue moves faster, so an offer comes first
		return 0
	}
	for place := 1; float64(place) < waiting; place++ {
		pause := min(grantInterval+time.Duration(place)*fleetGrace, poll)
		attempts += grantInterval.Seconds()/pause.Seconds() - grantInterval.Seconds()/poll.Seconds()
	}
	return attempts
}

func TestFleetIsServedInOrderOfArrival(t *testing.T) {
	const clients = 40
	for _, kind := range queuedKinds {
		inBubble(t, kind.name, func(t *testing.T) {
			f := newClientFleet(t, kind, clients, 1, 20*time.Millisecond)
			f.call(f.ctx, 0) // loads the scripts
			var want []int
			for member := range clients {
				want = append(want, member)
				f.callers.Go(func() { f.call(f.ctx, member) })
				time.Sleep(5 * fleetTrip)
			}
			f.awaitGrants(1 + clients)
			t.Log("order:", f.grants()[1:])
			assert.Equal(t, want, f.grants()[1:])
		})
	}
}

func TestFleetRecoversFromABlip(t *testing.T) {
	const clients, length = 200, time.Second
	for _, kind := range costly(queuedOf(lockFamily, semaphoreFamily)) {
		inBubble(t, kind.name, func(t *testing.T) {
			f := newClientFleet(t, kind, clients, 5, 5*time.Millisecond)
			f.callers.Go(func() {
				time.Sleep(blipStart)
				unblock, err := kind.block(f.ctx, f.admin, f.permits)
				if assert.NoError(t, err) {
					time.Sleep(length)
					assert.NoError(t, unblock())
				}
			})
			plan := load.Plan{
				Seed: 1, Rate: 60 * float64(f.permits), Work: f.work, Limit: load.Deadline, Holders: int(f.permits),
				Warmup: blipStart + length + recoveryTime, Window: 500 * time.Millisecond,
			}
			var calls atomic.Int64
			result, err := load.Run(f.ctx, plan, func(ctx context.Context, r load.Request) error {
				calls.Add(1)
				return unexpected(ctx, f.targets[r.Index%clients](ctx, r))
			})
			require.NoError(t, err)
			cost := f.usage().commands / float64(calls.Load())
			t.Logf("%v; %.1f commands a call", result, cost)
			assert.GreaterOrEqual(t, result.Share(), 0.97)
			// The simulated server takes no time. A real one stays overloaded if waiting multiplies the commands.
			assert.LessOrEqual(t, cost, 10.0, "commands a call")
		})
	}
}

func TestFleetLimiterServesALargeRequest(t *testing.T) {
	for _, small := range []struct {
		name    string
		clients int
		gap     time.Duration // between the requests of each
	}{
		{"25 a second", 1, 40 * time.Millisecond},
		{"one loop", 1, 0},
		{"twenty loops", 20, 0},
	} {
		inBubble(t, small.name, func(t *testing.T) {
			f := newClientFleet(t, queuedOf(limiterFamily)[0], small.clients, 50, time.Second)
			for member := range small.clients {
				f.callers.Go(func() {
					for next := time.Now(); pause(f.ctx, time.Until(next)) && !t.Failed(); next = next.Add(small.gap) {
						f.call(f.ctx, member)
					}
				})
			}
			time.Sleep(1500 * time.Millisecond)
			start := time.Now()
			require.NoError(t, f.process(fleetTrip)[0].RateLimiter("load").TryAcquire(f.ctx, 30, rlimiter.Wait(10*time.Second)))
			t.Log("served after", time.Since(start).Round(time.Millisecond))
			assert.LessOrEqual(t, time.Since(start), 2*time.Second)
			f.awaitGrants(len(f.grants()) + 20) // the small requests go on
		})
	}
}

var deaths = []struct {
	name string
	cost time.Duration // that the others may lose for each
	kill func(*clientFleet, process)
}{
	{"killed", 0, func(f *clientFleet, p process) { f.callers.Go(func() { f.Kill(p[0]) }) }},
	{"frozen", fleetGrace * 5 / 4, func(f *clientFleet, p process) {
		f.Link(p[0]).Freeze()
		f.t.Cleanup(func() { f.Link(p[0]).Speak(0) })
	}},
}

func TestFleetPassesDeadClients(t *testing.T) {
	clients := 20
	if *largeFleets {
		clients = 100
	}
	patterns := []struct {
		name string
		dead func(member int) bool
	}{
		{"at the front", func(member int) bool { return member < clients/2 }},
		{"in a row", func(member int) bool { return member >= clients/4 && member < clients*3/4 }},
		{"only one", func(member int) bool { return member == clients*3/4 }},
		{"alternating", func(member int) bool { return member%2 == 0 }},
	}
	for _, kind := range slices.Concat(costly(queuedOf(lockFamily, semaphoreFamily)), queuedOf(limiterFamily)) {
		for _, death := range deaths {
			for _, pattern := range patterns {
				inBubble(t, fmt.Sprintf("%s/%s/%s", kind.name, death.name, pattern.name), func(t *testing.T) {
					f := newClientFleet(t, kind, clients, 1, 10*time.Millisecond)
					unblock := func() error { return nil }
					if kind.block != nil {
						var err error
						unblock, err = kind.block(f.ctx, f.admin, 1)
						require.NoError(t, err)
					}
					for member := range clients {
						f.callers.Go(func() { f.call(f.ctx, member) })
						time.Sleep(fleetTrip / 2)
					}
					time.Sleep(10 * fleetTrip) // the last one has subscribed

					early := f.grants() // only of a limiter
					var dead, alive int
					for member, p := range f.members {
						switch {
						case slices.Contains(early, member):
						case pattern.dead(member):
							dead++
							death.kill(f, p)
						default:
							alive++
						}
					}
					time.Sleep(fleetTrip) // the server has noticed closed connections
					require.NoError(t, unblock())
					start := time.Now()
					for waiting := alive; waiting > 0; {
						require.Less(t, time.Since(start), time.Minute, "%d clients still wait", waiting)
						time.Sleep(f.work)
						waiting = alive - len(slices.DeleteFunc(slices.Clone(f.grants()[len(early):]), pattern.dead))
					}
					lost := time.Since(start) - time.Duration(alive)*(f.work+2*fleetTrip)
					t.Logf("%d dead clients cost %v, or %.2f graces each", dead, lost, lost.Seconds()/fleetGrace.Seconds()/float64(dead))
					assert.LessOrEqual(t, lost, time.Duration(dead)*death.cost+2*fleetGrace)
				})
			}
		}
	}
}

func TestFleetSemaphoreSkipsRequestsThatDoNotFit(t *testing.T) {
	acquires := map[string]func(context.Context, process, int) error{
		"semaphore": func(ctx context.Context, p process, n int) error {
			return p[0].Semaphore("load").Acquire(ctx, int64(n))
		},
		"expirable": func(ctx context.Context, p process, n int) error {
			_, err := p[0].ExpirableSemaphore("load").AcquireN(ctx, n)
			return err
		},
	}
	for _, kind := range queuedOf(semaphoreFamily) {
		for _, large := range []int{1, 20, 99} {
			inBubble(t, fmt.Sprintf("%s/behind=%d", kind.name, large), func(t *testing.T) {
				f := newClientFleet(t, kind, large+1, 1, 0)
				addPermit, err := kind.block(f.ctx, f.admin, 1)
				require.NoError(t, err)
				for member, p := range f.members {
					n := 3
					if member == large {
						n = 1
					}
					f.callers.Go(func() {
						if err := acquires[kind.name](f.ctx, p, n); f.ctx.Err() == nil && assert.NoError(t, err) {
							f.record(0, member)
						}
					})
					time.Sleep(5 * fleetTrip)
				}
				time.Sleep(2 * fleetGrace)

				before := f.usage()
				require.NoError(t, addPermit())
				synctest.Sleep(5 * fleetTrip)
				u := f.usageSince(before)
				t.Logf("%.0f commands and %.0f messages", u.commands, u.messages)
				assert.Equal(t, []int{large}, f.grants(), "the small request is served without a grace")
				assert.LessOrEqual(t, u.commands, 10.0, "the large requests aren't woken")

				require.NoError(t, f.admin[0].Semaphore("load").AddPermits(f.ctx, 3))
				time.Sleep(5 * fleetTrip)
				assert.Equal(t, []int{large, 0}, f.grants(), "the first large request has kept its place")
			})
		}
	}
}

func TestFleetGivesADistantClientItsTurn(t *testing.T) {
	const clients, rounds = 10, 4
	for _, kind := range queuedKinds {
		inBubble(t, kind.name, func(t *testing.T) {
			f := newClientFleet(t, kind, clients, 1, 20*time.Millisecond)
			f.targets = append(f.targets, kind.target(f.process(150*time.Millisecond), scenario{}))
			f.call(f.ctx, clients) // connects
			for member := range f.targets {
				f.loop(member)
			}
			time.Sleep(time.Second)
			before := len(f.grants())
			f.awaitGrants(before + 2*rounds*clients)
			turns := len(slices.DeleteFunc(slices.Clone(f.grants()[before:]), func(member int) bool { return member != clients }))
			t.Logf("%d turns of %d", turns, 2*rounds*clients)
			assert.GreaterOrEqual(t, turns, rounds, "half of an equal share")
		})
	}
}

// No release announces that a lease has expired, and the clients that would notice it first are dead too.
func TestFleetOutlivesItsHolderAndItsFront(t *testing.T) {
	const clients, dead, lease = 10, 4, 12 * time.Second
	for _, kind := range queuedKinds {
		if kind.name == "semaphore" || kind.family == limiterFamily { // they have no leases
			continue
		}
		for _, death := range deaths {
			inBubble(t, kind.name+"/"+death.name, func(t *testing.T) {
				f := newClientFleet(t, kind, clients, 1, 10*time.Millisecond)
				holder := f.process(fleetTrip)
				f.callers.Go(func() {
					var err error
					switch kind.name {
					case "expirable":
						_, err = holder[0].ExpirableSemaphore("load").Acquire(f.ctx, holdfast.Lease(lease))
					case "write":
						_, err = holder[0].RWLock("load").Write().Lock(f.ctx, holdfast.Lease(lease))
					default:
						_, err = holder[0].Lock("load").Lock(f.ctx, holdfast.Lease(lease))
					}
					assert.NoError(t, err)
					f.Kill(holder[0])
				})
				start := time.Now()
				for member := range clients {
					time.Sleep(10 * fleetTrip)
					f.callers.Go(func() { f.call(f.ctx, member) })
				}
				time.Sleep(2 * fleetGrace)
				for _, p := range f.members[:dead] {
					death.kill(f, p)
				}
				f.awaitGrants(1)
				late := time.Since(start) - lease
				t.Log("the first grant came", late, "after the expiry")
				assert.LessOrEqual(t, late, dead*death.cost+2*fleetGrace)
			})
		}
	}
}
