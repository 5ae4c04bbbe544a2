package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

var burstsFlag = flag.Uint64("bursts", 30, "how many seeds TestBurstsConservePermits runs, from -first")

const (
	// plenty is the size of each primitive, which no burst exhausts.
	plenty = 100_000
	// lasting is longer than a burst's history, so that no permit returns by itself.
	lasting = 1000 * time.Hour
)

// stock is a primitive as one client uses it.
type stock struct {
	create func(context.Context) error
	// use makes a caller's calls with n permits, and returns the least and the most that they leave taken.
	use  func(ctx context.Context, n int64) (least, most int64)
	free func(context.Context) (int64, error)
}

// takenBy returns what an acquisition leaves taken. After an error that is nothing.
func takenBy(n int64, err error) (least, most int64) {
	if err != nil {
		return 0, 0
	}
	return n, n
}

// keptBy returns what remains of n permits after their release, which is retried in the background if necessary.
func keptBy(n int64, err error) (least, most int64) {
	if err == nil || errors.Is(err, holdfast.ErrUncertain) {
		return 0, 0
	}
	return n, n
}

func semaphoreStock(s *rsemaphore.Semaphore) stock {
	create := func(ctx context.Context) error { return bubble.ErrOf(s.TrySetPermits(ctx, plenty)) }
	return stock{create, func(ctx context.Context, n int64) (int64, int64) {
		if err := s.Acquire(ctx, n); err != nil || n%2 == 0 {
			return takenBy(n, err)
		}
		return keptBy(n, s.Release(ctx, n))
	}, s.Available}
}

// Callers with an odd number of permits release them again, where the primitive allows that.
var stocks = []struct {
	name string
	of   func(*holdfast.Client) stock
}{
	{"semaphore", func(c *holdfast.Client) stock { return semaphoreStock(c.Semaphore("n")) }},
	// Its operations have more words, so that one ask needs two commands.
	{"semaphore with a default", func(c *holdfast.Client) stock { return semaphoreStock(c.Semaphore("n").WithDefault(plenty)) }},
	{"expirable", func(c *holdfast.Client) stock {
		s := c.ExpirableSemaphore("n")
		return stock{func(ctx context.Context) error { return s.SetPermits(ctx, plenty) }, func(ctx context.Context, n int64) (int64, int64) {
			n = 1 + (n-1)%4 // each permit has an ID
			held, err := s.AcquireN(ctx, int(n), holdfast.Lease(lasting))
			if err != nil || n%2 == 0 {
				return takenBy(n, err)
			}
			var ids []string
			for _, p := range held {
				ids = append(ids, p.ID())
			}
			return keptBy(n, s.Release(ctx, ids...))
		}, s.Available}
	}},
	{"limiter", func(c *holdfast.Client) stock {
		l := c.RateLimiter("n")
		return stock{
			func(ctx context.Context) error { return l.SetRate(ctx, rlimiter.Overall, plenty, lasting) },
			func(ctx context.Context, n int64) (int64, int64) { return takenBy(n, l.Acquire(ctx, n)) },
			l.Available,
		}
	}},
	{"quota", func(c *holdfast.Client) stock {
		q := c.Quota("n", rquota.Window("w", plenty, lasting))
		return stock{q.Reset, func(ctx context.Context, n int64) (int64, int64) {
			grant, err := q.Acquire(ctx, rquota.Cost("w", n))
			if err != nil || n%2 == 0 {
				return takenBy(n, err)
			}
			return keptBy(n, grant.Settle(ctx, rquota.Cost("w", 0)))
		}, func(ctx context.Context) (int64, error) {
			d, err := q.Usage(ctx)
			if err != nil {
				return 0, err
			}
			return d.Limits[0].Remaining, nil
		}}
	}},
	{"latch", func(c *holdfast.Client) stock {
		l := c.Latch("n")
		return stock{func(ctx context.Context) error { return bubble.ErrOf(l.TrySetCount(ctx, plenty)) }, func(ctx context.Context, _ int64) (int64, int64) {
			err := l.CountDown(ctx)
			if errors.Is(err, holdfast.ErrUncertain) {
				return 0, 1
			}
			return takenBy(1, err)
		}, l.Count}
	}},
}

// A burst has more callers than one command has room for, by operations, by permit IDs and by words. Faults hit it while
// it is granted, released and undone. Afterwards exactly what the callers have kept is taken.
func TestBurstsConservePermits(t *testing.T) {
	for seed := *firstFlag; seed < *firstFlag+*burstsFlag; seed++ {
		kind := stocks[seed%uint64(len(stocks))]
		t.Run(fmt.Sprintf("%s/seed=%d", kind.name, seed), func(t *testing.T) {
			t.Parallel()
			bubble.Play(t, func(s *bubble.Scene) {
				b := &burst{Scene: s, Rand: rand.New(rand.NewPCG(seed, 0))}
				b.play(kind.of, kind.name != "latch" && b.IntN(3) > 0) // a count-down waits for no replica
			})
		})
	}
}

// burst is the history of one seed.
type burst struct {
	*bubble.Scene
	*rand.Rand
	client  *holdfast.Client
	replica *server.Replica
	step    time.Duration // about how long a command takes
}

func (b *burst) play(of func(*holdfast.Client) stock, isReplicated bool) {
	roundTrip := pick(b.Rand, 2*time.Millisecond, 50*time.Millisecond, 80*time.Millisecond) // a command has more operations on a slow link
	b.step = roundTrip
	rdb := b.Dial(0, roundTrip, func(o *redis.Options) { o.ReadTimeout, o.DialerRetries = 1500*time.Millisecond, 1 })
	if b.IntN(3) > 0 {
		rdb.AddHook(redistest.RetryHook{})
	}
	var opts []holdfast.Option
	if isReplicated {
		opts = append(opts, holdfast.WithReplicas(1, replicaTimeout))
		b.step += replicaTimeout / 2
	}
	b.client = b.Client(rdb, opts...)
	st := of(b.client)
	require.NoError(b, st.create(b.Ctx))
	if isReplicated {
		b.replica = b.Servers[0].AddReplica(replicaLag)
	}

	var least, most atomic.Int64
	var callers sync.WaitGroup
	startCaller := func(n int64, timeout time.Duration) {
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(b.Ctx, timeout)
			defer cancel()
			low, high := st.use(ctx, n)
			least.Add(low)
			most.Add(high)
		})
	}
	startCaller(2, time.Minute) // it connects
	time.Sleep(time.Second)
	startCaller(2, time.Minute) // the burst queues while this caller's reply is on its way
	time.Sleep(roundTrip * 3 / 4)
	if isReplicated {
		b.replica.CutOff()
	}
	for range 1200 { // consecutive callers of different sizes need an operation each
		startCaller(1+b.Int64N(50), pick(b.Rand, time.Minute, time.Minute, between(b.Rand, b.step/4, 10*b.step)))
	}
	b.injectFaults()
	callers.Wait()
	time.Sleep(time.Minute)

	free, err := of(b.Connect()).free(b.Ctx)
	require.NoError(b, err)
	require.GreaterOrEqual(b, plenty-free, least.Load(), "permits were created")
	require.LessOrEqual(b, plenty-free, most.Load(), "permits were lost")
}

// injectFaults blocks until its faults have ended. The replica may stay cut off.
func (b *burst) injectFaults() {
	link := b.Link(b.client)
	for range b.IntN(4) {
		time.Sleep(between(b.Rand, b.step/2, 4*b.step))
		switch fault := b.IntN(4); {
		case fault == 0:
			b.Servers[0].Stall(2 * time.Second)
			time.Sleep(2 * time.Second)
		case fault == 1 || b.replica == nil:
			link.Refuse(true)
			link.Cut(true)
			time.Sleep(between(b.Rand, b.step, 5*time.Second))
			link.Refuse(false)
		case fault == 2:
			b.replica.Reconnect()
			b.replica = nil // a later promotion could lose a release, which waits for no replica
		default:
			link.Cut(false)
			b.replica.Promote()
			b.replica = nil
		}
	}
}
