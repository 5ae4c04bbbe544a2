package failovers

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// ackTime is how long replicas may take to confirm.
const ackTime = 300 * time.Millisecond

// promotion is a failover right after acquisitions: a master with two replicas is
// killed, and the first replica takes over.
type promotion struct {
	// lag: the link to that replica stops shortly before.
	lag bool
	// confirm is the n of WithReplicas; 0: WithoutReplicas.
	confirm int
	// certain adds a hold that doesn't depend on speed: one that the replicas have confirmed, or without confirm, one
	// that the stopped link has missed.
	certain bool
}

func (p promotion) link() string {
	if p.lag {
		return "has stopped up to 20 ms before"
	}
	return "keeps up as it can"
}

// promoted is the result of a promotion.
type promoted struct {
	granted int // holds, by the old master, while it lived
	refused int // acquisitions with ErrNotReplicated
	doubled int // names that two clients both believed they held
	late    int // among those, the names whose later holder hasn't got the larger token
}

func (p *promoted) add(q promoted) {
	p.granted += q.granted
	p.refused += q.refused
	p.doubled += q.doubled
	p.late += q.late
}

// run makes one failover.
func (p promotion) run(tb testing.TB) (r promoted) {
	ctx := context.Background()
	master := redistest.Start(tb, "--repl-diskless-sync-delay", "0")
	defer master.Kill()
	var relays []*relay
	var replicas []*redistest.Server
	for range 2 {
		l := newRelay(tb, master.Addr())
		defer l.close()
		s := startReplica(tb, l)
		defer s.Kill()
		relays, replicas = append(relays, l), append(replicas, s)
	}
	var to atomicAddr
	to.set(master.Addr())
	opts := []holdfast.Option{holdfast.WithoutReplicas()}
	if p.confirm > 0 {
		opts = append(opts, holdfast.WithReplicas(p.confirm, ackTime))
	}
	client := func(opts ...holdfast.Option) *party {
		return newParty(tb, redis.NewClient(&redis.Options{Addr: master.Addr(), Dialer: to.dial, ReadTimeout: time.Second}), opts...)
	}
	before, after := client(opts...), client(noTimeout, holdfast.WithoutReplicas())
	defer closeAll(before, after)
	if p.confirm > 0 { // until the master counts both
		redistest.Eventually(tb, func() bool {
			h, err := before.Lock("first").TryLock(ctx)
			return err == nil && h.Unlock(ctx) == nil
		}, "replicas confirm")
	}

	var mu sync.Mutex
	var holds []*holdfast.Hold
	acquireOne := func() {
		redistest.Eventually(tb, func() bool {
			h, err := before.FencedLock("certain").TryLock(ctx)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				holds = append(holds, h)
			}
			return err == nil
		}, "the old master grants a lock")
	}
	if p.certain && p.confirm > 0 {
		acquireOne()
	}
	var wg sync.WaitGroup
	var attempts atomic.Int64
	over := make(chan struct{})
	const callers = 4
	for g := range callers {
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-over:
					return
				default:
				}
				// Try once: a request without a reply when the master dies is not retried.
				h, err := before.FencedLock(fmt.Sprintf("taken-%d-%d", g, i)).TryLock(ctx)
				mu.Lock()
				switch {
				case err == nil:
					holds = append(holds, h)
				case errors.Is(err, holdfast.ErrNotReplicated):
					r.refused++
				}
				mu.Unlock()
				attempts.Add(1)
			}
		})
	}
	// letRun lets the callers work: in a test until one has made a whole attempt, and in the benchmark for the given time.
	letRun := func(d time.Duration) {
		if !p.certain {
			time.Sleep(d) // real time: the benchmark measures what a lag of that length loses
			return
		}
		enough := attempts.Load() + callers + 1
		redistest.Eventually(tb, func() bool { return attempts.Load() >= enough }, "the callers make attempts")
	}
	letRun(50*time.Millisecond + rand.N(20*time.Millisecond))
	if p.lag {
		relays[0].stop()
		letRun(rand.N(20 * time.Millisecond))
	}
	if p.certain && p.confirm == 0 {
		acquireOne()
	}
	close(over)
	if p.confirm == 0 {
		master.Kill() // immediately, so that a request in flight is granted by this master or not at all
	} else {
		wg.Wait() // or it would be killed while they wait for replicas, and grant nothing
		master.Kill()
	}
	promote(tb, replicas[0])
	to.set(replicas[0].Addr())
	wg.Wait()

	r.granted = len(holds)
	for _, h := range holds {
		lock := after.FencedLock(h.Name())
		next, err := lock.TryLock(ctx)
		if errors.Is(err, holdfast.ErrNotAcquired) {
			continue // the replica knows of the hold
		}
		require.NoError(tb, err)
		if h.Context().Err() != nil && !p.certain { // a test counts it, because the holder learns of the new server by chance
			continue // told
		}
		r.doubled++
		if next.Token() <= h.Token() {
			r.late++
		}
		require.NoError(tb, next.Unlock(ctx))
	}
	return r
}

// A hold that all replicas acknowledged has one holder after a failover. One that none acknowledged has two, which
// shows that the trial can detect that.
func TestFailoverRightAfterAcquisition(t *testing.T) {
	all := promotion{lag: true, confirm: 2, certain: true}.run(t)
	none := promotion{lag: true, certain: true}.run(t)
	t.Logf("confirmed by all: %+v; by none: %+v", all, none)
	require.NotZero(t, all.granted)
	require.Zero(t, all.doubled, "two hold what all replicas had")
	require.NotZero(t, none.doubled, "the replica didn't lag")
	require.Zero(t, none.late, "the later holder's token isn't larger")
}

// Target: with WithReplicas for all replicas, a failover right after acquisitions never produces two holders. Without
// it, the later holder always has the larger token. The benchmark also measures how often
// fewer replicas give two holders. Prints a table, or some of its rows: -bench
// 'FailoverAfterAcquisition/stopped/2_of_2'.
func BenchmarkFailoverAfterAcquisition(b *testing.B) {
	const failovers = 20
	rows := [][]string{{
		"the link to the replica that takes over", "`WithReplicas`", "failovers", "with two holders", "holds", "doubled",
		"tokens that didn't grow",
	}}
	for _, lag := range []bool{false, true} {
		b.Run(promotion{lag: lag}.link(), func(b *testing.B) {
			for _, p := range []promotion{{}, {confirm: 1}, {confirm: 2}} {
				p.lag = lag
				confirm := fmt.Sprintf("%d of 2", p.confirm)
				if p.confirm == 0 {
					confirm = "without"
				}
				b.Run(confirm, func(b *testing.B) {
					for b.Loop() {
						var all promoted
						with := 0
						for range failovers {
							r := p.run(b)
							if r.doubled > 0 {
								with++
							}
							all.add(r)
						}
						rows = append(rows, []string{
							p.link(), confirm, fmt.Sprint(failovers), fmt.Sprint(with), fmt.Sprint(all.granted), fmt.Sprint(all.doubled),
							fmt.Sprint(all.late),
						})
						if p.confirm == 2 && all.doubled > 0 || all.late > 0 {
							b.Errorf("%+v", all)
						}
					}
					b.ReportMetric(0, "ns/op")
				})
			}
		})
	}
	printTable(rows)
}
