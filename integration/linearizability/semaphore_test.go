package linearizability

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// enough is a number of permits that allows several holders, but not all.
const enough = 4

func TestSemaphore(t *testing.T) {
	direct := connect(t)
	h := run(t, history.Semaphore, (*worker).useSemaphore)
	requireMeaningful(t, h, history.Acquire)
	for _, name := range h.names(t) {
		set, err := direct.Semaphore(name).Exists(t.Context())
		require.NoError(t, err)
		if !set {
			continue // no attempt to set it got a reply
		}
		eventually(t, "no permit is lost", func(rdb *redis.Client) (bool, error) {
			n, err := rdb.Get(t.Context(), name).Int()
			return n == enough, err
		})
		op := begin(history.Op{Name: name, Call: history.Available})
		op.Value = enough
		h.add(op, history.Done)
	}
	h.check(t)
	h.rejectWithout(t, history.Release)
}

// useSemaphore sets permits, acquires some and releases them, possibly in parts.
func (w *worker) useSemaphore() {
	name, ctx := w.name(), context.Background()
	s := w.client.Semaphore(name)
	if w.chance(0.2) {
		op := begin(history.Op{Name: name, Call: history.Available})
		n, err := s.Available(ctx)
		w.recordRead(op, n, err)
		return
	}
	op := begin(history.Op{Name: name, Call: history.Set, N: enough})
	set, err := s.TrySetPermits(ctx, enough)
	if err == nil && !set {
		w.add(op, history.Refused)
	} else {
		w.recordAcquire(op, err)
	}

	n := 1 + w.Int64N(enough)
	op = begin(history.Op{Name: name, Call: history.Acquire, N: n})
	if !w.recordAcquire(op, w.permits(ctx, s, n)) {
		return
	}
	w.pause()
	if n > 1 && w.chance(0.5) {
		n--
		op := begin(history.Op{Name: name, Call: history.Release, N: 1})
		w.recordRelease(op, s.Release(ctx, 1))
	}
	op = begin(history.Op{Name: name, Call: history.Release, N: n})
	w.recordRelease(op, s.Release(ctx, n))
}

// permits acquires n permits in a random way.
func (w *worker) permits(ctx context.Context, s *rsemaphore.Semaphore, n int64) error {
	if w.chance(0.15) {
		ctx, cancel := w.shortContext(ctx)
		defer cancel()
		return s.Acquire(ctx, n)
	}
	if w.chance(0.3) {
		return s.TryAcquire(ctx, n)
	}
	return s.TryAcquire(ctx, n, holdfast.Wait(w.upTo(30*time.Millisecond)))
}
