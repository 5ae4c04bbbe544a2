package primitives

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

// longestHold bounds every hold of the healthy workload, including the waits inside it.
const longestHold = 20 * time.Second

// job is one request of a process, which has a client for each server. It calls work while it holds something.
type job func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error

// mixedJobs use every primitive that is held or waited for. Each has its own line, as in a real service.
var mixedJobs = []job{
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].Lock("plain").Do(ctx, work)
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].ExpirableSemaphore("pool").WithDefault(2).Do(ctx, func(ctx context.Context) error {
			limiter := c[0].RateLimiter("limiter", rlimiter.Default(rlimiter.Overall, 1, 8*time.Second))
			return workAfter(ctx, work, func(ctx context.Context) error { return limiter.Acquire(ctx, 1) })
		})
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].FairLock("fair").Do(ctx, work)
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].RWLock("rw").Read().Do(ctx, work)
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].RWLock("rw").Write().Do(ctx, work)
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].FencedLock("fenced").Do(ctx, func(ctx context.Context) error {
			return withinLongestHold(ctx, func(ctx context.Context) error { return c[0].SpinLock("spin", nil).Do(ctx, work) })
		})
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return c[0].MultiLock(c[0].Lock("left"), c[0].Lock("right")).Do(ctx, work)
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		return rlock.Quorum(c[0].Lock("quorum"), c[1].Lock("quorum"), c[2].Lock("quorum")).Do(ctx, work)
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		semaphore := c[0].Semaphore("semaphore").WithDefault(1)
		if err := semaphore.Acquire(ctx, 1); err != nil {
			return err
		}
		quota := c[0].Quota("quota", rquota.Rate("calls", 1, 10*time.Second))
		err := workAfter(ctx, work, func(ctx context.Context) error {
			_, err := quota.Acquire(ctx, rquota.Cost("calls", 1))
			return err
		})
		return errors.Join(err, semaphore.Release(ctx, 1))
	},
	func(ctx context.Context, c []*holdfast.Client, work func(context.Context) error) error {
		missing := func(context.Context) (int, bool, error) { return 0, false, nil }
		_, err := holdfast.Ensure(ctx, c[0], "ensure", missing, func(ctx context.Context) (int, error) { return 1, work(ctx) })
		return err
	},
}

// withinLongestHold gives up on f after longestHold.
func withinLongestHold(ctx context.Context, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, longestHold)
	defer cancel()
	if err := f(limited); limited.Err() == nil {
		return err
	}
	return nil
}

func workAfter(ctx context.Context, work, wait func(context.Context) error) error {
	return withinLongestHold(ctx, func(ctx context.Context) error {
		if err := wait(ctx); err != nil {
			return err
		}
		return work(ctx)
	})
}

// workload is 20 processes that keep a queue at every primitive.
type workload struct {
	scene
	processes [][]*holdfast.Client
	completed []atomic.Int64 // by job
	stop      func()
}

func (s scene) startWorkload() *workload {
	ctx, cancel := context.WithCancel(s.Ctx)
	var calls sync.WaitGroup
	w := &workload{scene: s, completed: make([]atomic.Int64, len(mixedJobs)), stop: func() { cancel(); calls.Wait() }}
	for p := range 20 {
		w.processes = append(w.processes, s.clients(fmt.Sprint("p", p)))
	}
	// A few processes run all jobs side by side, so that each holds what another waits for. The others run one.
	const generalists = 2
	for p, c := range w.processes[:generalists+len(mixedJobs)] {
		for j, run := range mixedJobs {
			if p >= generalists && j != p-generalists {
				continue
			}
			random := rand.New(rand.NewPCG(uint64(p), uint64(j)))
			var mu sync.Mutex
			work := func(ctx context.Context) error {
				mu.Lock()
				d := []time.Duration{300 * time.Millisecond, 4 * time.Second, 12 * time.Second, longestHold, longestHold}[random.IntN(5)]
				mu.Unlock()
				select {
				case <-time.After(d):
					w.completed[j].Add(1)
				case <-ctx.Done():
				}
				return nil
			}
			calls.Go(func() {
				for ctx.Err() == nil {
					if err := run(ctx, c, work); ctx.Err() == nil && !assert.NoError(s, err) {
						return
					}
				}
			})
		}
	}
	_, err := w.processes[0][0].Latch("latch").TrySetCount(ctx, 1)
	require.NoError(s, err)
	for p, c := range w.processes[generalists+len(mixedJobs):] { // these calls end with ctx
		calls.Go(func() { _ = c[0].Latch("latch").Await(ctx) })
		calls.Go(func() {
			if p < 2 {
				_ = c[0].Group("group").Serve(ctx, []string{"a", "b"}, func(ctx context.Context, _ rgroup.Shard) error { <-ctx.Done(); return nil })
			} else {
				_ = c[0].Election("leader").Run(ctx, func(ctx context.Context, _ relection.Term) error { <-ctx.Done(); return nil })
			}
		})
	}
	return w
}

// look returns the reports and the stalled names.
func (w *workload) look(c *holdfast.Client) (all holdfast.Waits, stalled []string) {
	for i, err := range c.Locks(w.Ctx, "*") {
		require.NoError(w, err)
		require.NoError(w, i.ReportsErr)
		if i.IsStalled(inspect.StalledAfter) {
			stalled = append(stalled, i.Name)
		}
	}
	return w.waits(c), stalled
}

func TestHealthyWorkloadShowsOnlyRealProblems(t *testing.T) {
	t.Parallel()
	healthyFor := sized(10*time.Minute, time.Minute)
	playSeriallyOn(t, 3, func(s scene) {
		w, onCall := s.startWorkload(), s.client("on-call")
		defer w.stop()
		waitedFor := make(map[string]bool)
		for end := time.Now().Add(healthyFor); time.Now().Before(end); time.Sleep(11 * time.Second) {
			all, stalled := w.look(onCall)
			require.Empty(s, all.Deadlocks)
			require.Empty(s, stalled)
			for _, wait := range all.Waits {
				waitedFor[wait.Name] = true
			}
		}
		require.Empty(s, s.found())
		require.Subset(s, slices.Collect(maps.Keys(waitedFor)),
			[]string{"plain", "pool", "fair", "rw", "fenced", "quorum", "semaphore", "ensure", "latch", "leader"})
		for j := range w.completed {
			require.Positive(s, w.completed[j].Load(), "job %d", j)
		}

		a, b := w.processes[0][0], w.processes[1][0]
		s.must(a.FairLock("fair").Lock(s.Ctx)) // it hangs
		x, y := s.must(a.Lock("x").Lock(s.Ctx)), s.must(b.Lock("y").Lock(s.Ctx))
		go func() { _, _ = a.Lock("y").Lock(x.Context()) }() // until the clients are closed
		go func() { _, _ = b.Lock("x").Lock(y.Context()) }()
		time.Sleep(pastStalled)
		for range 3 {
			all, stalled := w.look(onCall)
			require.ElementsMatch(s, []string{"fair", "x", "y"}, stalled)
			require.Len(s, all.Deadlocks, 1)
			require.False(s, all.Deadlocks[0].Possible)
			time.Sleep(3 * time.Second)
		}
	})
}
