package composite_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/multi"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// sharedLock is a custom Locker that everybody can hold at once. It counts how often its holds are examined.
type sharedLock struct {
	composite.Locker
	examined int
}

func (*sharedLock) Name() string { return "shared" }

func (l *sharedLock) acquire(ctx context.Context, _ composite.Locker, _ bool, _ []hold.Option) (hold.Impl, error) {
	h := &sharedHold{lock: l, scope: owner.ScopeOf(ctx), end: time.Now().Add(time.Hour)}
	h.ctx = lease.NewContext(ctx, "Hold", "shared", &owner.Scope{Holds: []owner.Hold{h}}, h, func() error { return nil })
	return h, nil
}

func multiLockOf(l *sharedLock) multi.Lock {
	return multi.Make(new(composite.Lock), []composite.Member{{Locker: l, Acquire: l.acquire, IsCustom: true}}, nil)
}

type sharedHold struct {
	hold.Impl
	lock  *sharedLock
	scope *owner.Scope
	ctx   *lease.Context
	end   time.Time
}

func (h *sharedHold) Scope() *owner.Scope { return h.scope }

func (h *sharedHold) InnerContext() context.Context {
	h.lock.examined++
	return h.ctx
}

func (h *sharedHold) ExpiresAt() time.Time {
	h.lock.examined++
	return h.end
}

func (h *sharedHold) Unlock(context.Context) error {
	h.end = time.Time{}
	return nil
}

func TestCompositeCallsDontExamineOtherHolds(t *testing.T) {
	const holds = 2000
	for name, c := range map[string]struct {
		explicit bool
		unlock   func(l multi.Lock, h hold.Impl, ctx context.Context) error
	}{
		"by hold":    {false, func(_ multi.Lock, h hold.Impl, ctx context.Context) error { return h.Unlock(ctx) }},
		"by context": {false, func(l multi.Lock, h hold.Impl, _ context.Context) error { return l.Unlock(h.Context(), 0) }},
		"by owner":   {true, func(l multi.Lock, _ hold.Impl, ctx context.Context) error { return l.Unlock(ctx, 0) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				member := &sharedLock{}
				l := multiLockOf(member)
				var unlocks []func()
				for range holds {
					ctx := t.Context()
					if c.explicit {
						ctx = owner.With(ctx, owner.New())
					}
					h, err := l.Call(ctx, "multi", []hold.Option{hold.Lease(time.Hour)}, true, l.Acquire)
					require.NoError(t, err)
					unlocks = append(unlocks, func() {
						require.NoError(t, c.unlock(l, h, ctx))
						require.Zero(t, h.ExpiresAt())
					})
				}
				for _, unlock := range unlocks {
					unlock()
				}
				require.Less(t, member.examined, 20*holds)
				require.Zero(t, l.IndexEntries())
			})
		})
	}
}

// Two callers nest their holds beyond the indexed depth. Each Unlock releases its caller's innermost hold.
func TestCompositeUnlocksDeepHoldsInReverseOrder(t *testing.T) {
	l := multiLockOf(&sharedLock{})
	roots := []context.Context{owner.With(t.Context(), owner.New()), owner.With(t.Context(), owner.New())}
	stacks := make([][]hold.Impl, len(roots))
	for level := range 3 * composite.MaxIndexedDepth {
		for i, ctx := range roots {
			if level > 0 {
				ctx = stacks[i][level-1].Context()
			}
			h, err := l.Call(ctx, "multi", nil, true, l.Acquire)
			require.NoError(t, err)
			stacks[i] = append(stacks[i], h)
		}
	}
	for i, stack := range stacks {
		innermost := stack[len(stack)-1].Context()
		for _, s := range slices.Backward(stack) {
			require.NotZero(t, s.ExpiresAt())
			require.NoError(t, l.Unlock([]context.Context{roots[i], innermost}[i], 0))
			require.Zero(t, s.ExpiresAt())
		}
	}
}

func (h *sharedHold) Context() context.Context { return h.InnerContext() }
