package linearizability

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	clients = 3   // processes, as far as the server knows
	workers = 4   // goroutines of each
	length  = 900 // of a history, in calls that got a reply

	// The number of names in use at a time, and of calls after which new names are used. The longer a name's history,
	// the more orders of its open calls must be searched.
	names    = 3
	perNames = 60
	// openWeight is for how many calls an open call counts. On a busy machine most calls time out.
	openWeight = 6
)

// fleet makes clients whose links lose some of the replies.
func fleet(t *testing.T, seed uint64) (all []*holdfast.Client) {
	t.Helper()
	for i := range uint64(clients) {
		proxy := faultproxy.New(t, redistest.For(t).Addr())
		scripts := faultproxy.Cmd("evalsha", "eval")
		proxy.Add(faultproxy.Rule{Match: faultproxy.All(scripts, faultproxy.Prob(0.01, seed+2*i)), Do: faultproxy.DropReply})
		proxy.Add(faultproxy.Rule{Match: faultproxy.All(scripts, faultproxy.Prob(0.02, seed+2*i+1)), Do: faultproxy.CloseAfterForward})
		rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 200 * time.Millisecond})
		// The command timeout is below the read timeout, so that a lost reply leaves a non-waiting call open.
		// The lease is long, so that expiry can't hide a leaked hold.
		c, err := holdfast.New(rdb, holdfast.WithCommandTimeout(100*time.Millisecond), holdfast.WithLease(redistest.Never))
		require.NoError(t, err)
		t.Cleanup(func() {
			require.NoError(t, c.Close())
			require.NoError(t, rdb.Close())
		})
		all = append(all, c)
	}
	return all
}

// worker makes calls, one after the other, and records them.
type worker struct {
	*testing.T
	*record
	*rand.Rand
	client *holdfast.Client
}

// run runs all workers until the history is long enough.
func run(t *testing.T, k history.Kind, does func(*worker)) *record {
	t.Helper()
	h, seed := newRecord(t, k), rand.Uint64()
	t.Logf("seed %d", seed)
	var wg sync.WaitGroup
	for i, c := range fleet(t, seed) {
		for j := range workers {
			w := &worker{T: t, record: h, Rand: rand.New(rand.NewPCG(seed, uint64(i*workers+j))), client: c}
			wg.Go(func() {
				for h.answered.Load() < length && !t.Failed() {
					does(w)
				}
			})
		}
	}
	wg.Wait()
	return h
}

// connect makes a client with a reliable link, and deletes what an earlier run of the test left on the server.
func connect(t *testing.T) *holdfast.Client {
	t.Helper()
	require.NoError(t, redistest.For(t).Client(t).FlushAll(t.Context()).Err())
	return clienttest.Connect(t)
}

// eventually waits for background work.
func eventually(t *testing.T, what string, cond func(*redis.Client) (bool, error)) {
	t.Helper()
	look := redistest.For(t).Client(t)
	redistest.Eventually(t, func() bool {
		ok, err := cond(look)
		return err == nil && ok
	}, "%s", what)
}

// nothingHeld waits until all names of a test are free.
func nothingHeld(t *testing.T) {
	t.Helper()
	eventually(t, "all names are free", func(rdb *redis.Client) (bool, error) {
		left, err := rdb.Keys(t.Context(), t.Name()+"-*").Result()
		return len(left) == 0, err
	})
}

// name picks one of the names in use.
func (w *worker) name() string {
	calls := int(w.answered.Load() + openWeight*w.open.Load())
	return nameOf(w.T, calls/perNames*names+w.IntN(names))
}

func nameOf(t *testing.T, i int) string { return fmt.Sprintf("%s-%d", t.Name(), i) }

func (w *worker) chance(p float64) bool { return w.Float64() < p }

// shortContext returns a context with a short timeout.
func (w *worker) shortContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, w.upTo(15*time.Millisecond))
}

func (w *worker) upTo(d time.Duration) time.Duration { return time.Duration(w.Int64N(int64(d))) }

// pause is the work under a lock.
func (w *worker) pause() {
	time.Sleep(w.upTo(2 * time.Millisecond)) // real time: varies the interleaving
}

// begin describes a call that is about to be made.
func begin(op history.Op) history.Op {
	op.Start = history.Now()
	return op
}

// recordAcquire records an acquisition and reports whether it succeeded.
func (w *worker) recordAcquire(op history.Op, err error) bool {
	switch {
	case err == nil:
		w.add(op, history.Done)
		return true
	case errors.Is(err, holdfast.ErrNotAcquired), errors.Is(err, holdfast.ErrUpgrade):
		w.add(op, history.Refused)
	case unanswered(err):
		w.add(op, history.Unknown)
	default:
		w.Errorf("%s %s: %v", op.Call, op.Name, err)
	}
	return false
}

// recordRelease records a release.
func (w *worker) recordRelease(op history.Op, err error) {
	switch {
	case err == nil:
		w.add(op, history.Done)
	case unanswered(err):
		w.add(op, history.Unknown)
	default:
		w.Errorf("%s %s: %v", op.Call, op.Name, err)
	}
}

// recordRead records a read, unless it got no reply.
func (w *worker) recordRead(op history.Op, n int64, err error) {
	switch {
	case err == nil:
		op.Value = n
		w.add(op, history.Done)
	case !unanswered(err):
		w.Errorf("%s %s: %v", op.Call, op.Name, err)
	}
}

func unanswered(err error) bool {
	return errors.Is(err, holdfast.ErrUncertain) || errors.Is(err, holdfast.ErrUnavailable) ||
		errors.Is(err, context.DeadlineExceeded)
}

// requireMeaningful fails if too little happened for the history to be meaningful.
func requireMeaningful(t *testing.T, h *record, c history.Call) {
	t.Helper()
	ops := h.ops(t)
	done, refused, open := count(ops, c, history.Done), count(ops, c, history.Refused), count(ops, c, history.Unknown)
	counts := fmt.Sprintf("%s: %d granted, %d refused, %d open", c, done, refused, open)
	t.Log(counts)
	require.GreaterOrEqual(t, done, length/40, counts)
	require.NotZero(t, refused, counts)
	require.NotZero(t, open, counts)
}
