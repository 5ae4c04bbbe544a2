package linearizability

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestLock(t *testing.T) {
	last := connect(t)
	h := run(t, history.Lock, (*worker).useLock)
	requireMeaningful(t, h, history.Acquire)
	nothingHeld(t)
	h.acquireAll(t, func(name string) rlock.Locker { return last.Lock(name) })
	h.check(t)
	h.rejectWithout(t, history.Release)
}

// Tokens increase with each holder, even when calls without a reply consumed some.
func TestFencedLock(t *testing.T) {
	last := connect(t)
	h := run(t, history.Fenced, (*worker).useFencedLock)
	requireMeaningful(t, h, history.Acquire)
	nothingHeld(t)
	h.acquireAll(t, func(name string) rlock.Locker { return last.FencedLock(name) })
	h.check(t)
	h.rejectWithout(t, history.Release)
}

// acquireAll acquires each lock once more, to detect leaked holds.
func (h *record) acquireAll(t *testing.T, make func(name string) rlock.Locker) {
	t.Helper()
	ctx := holdfast.WithOwnerID(t.Context(), "last")
	for _, name := range h.names(t) {
		op := begin(history.Op{Name: name, Call: history.Acquire, Owner: "last"})
		hold, err := make(name).TryLock(ctx)
		require.NoError(t, err)
		op.Granted = hold.Token()
		h.add(op, history.Done)
	}
}

// useLock acquires a lock, possibly more than once, and releases it.
func (w *worker) useLock() {
	name := w.name()
	l := w.client.Lock(name)
	if w.chance(0.1) {
		op := begin(history.Op{Name: name, Call: history.IsLocked})
		is, err := l.IsLocked(context.Background())
		n := int64(0)
		if is {
			n = 1
		}
		w.recordRead(op, n, err)
		return
	}
	ctx := holdfast.WithOwner(context.Background())
	w.hold(ctx, l, write, 0)
}

func (w *worker) useFencedLock() {
	ctx := holdfast.WithOwner(context.Background())
	w.hold(ctx, w.client.FencedLock(w.name()), write, 0)
}

// mode is how a lock is used.
type mode struct{ take, give, count history.Call }

var (
	write = mode{history.Acquire, history.Release, history.HoldCount}
	read  = mode{history.Read, history.ReadEnd, history.ReadCount}
)

// hold acquires any kind of lock for ctx's owner, possibly more than once, and queries it.
func (w *worker) hold(ctx context.Context, l rlock.Locker, m mode, depth int) {
	owner, _ := holdfast.OwnerID(ctx)
	w.holding(ctx, l, m, func() {
		w.pause()
		if depth < 2 && w.chance(0.3) {
			w.hold(ctx, l, m, depth+1)
		}
		if w.chance(0.2) {
			op := begin(history.Op{Name: l.Name(), Call: m.count, Owner: owner})
			n, err := l.HoldCount(ctx)
			w.recordRead(op, int64(n), err)
		}
	})
}

// holding acquires a lock and, if that succeeds, runs a function under it.
func (w *worker) holding(ctx context.Context, l rlock.Locker, m mode, do func()) {
	owner, _ := holdfast.OwnerID(ctx)
	op := begin(history.Op{Name: l.Name(), Call: m.take, Owner: owner})
	hold, err := w.acquire(ctx, l)
	if err == nil {
		op.Granted = hold.Token()
	}
	if !w.recordAcquire(op, err) {
		return
	}
	do()
	op = begin(history.Op{Name: l.Name(), Call: m.give, Owner: owner})
	w.recordRelease(op, hold.Unlock(context.Background()))
}

// acquire acquires in a random way.
func (w *worker) acquire(ctx context.Context, l rlock.Locker) (*rlock.Hold, error) {
	if w.chance(0.15) {
		ctx, cancel := w.shortContext(ctx)
		defer cancel()
		return l.Lock(ctx)
	}
	if w.chance(0.3) {
		return l.TryLock(ctx)
	}
	return l.TryLock(ctx, holdfast.Wait(w.upTo(30*time.Millisecond)))
}
