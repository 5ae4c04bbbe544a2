package rlock

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// sharedLock is a custom Locker that everybody can hold at once. It counts how often its holds are examined.
type sharedLock struct {
	Locker
	examined int
}

func (*sharedLock) Name() string { return "shared" }

func (l *sharedLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.TryLock(ctx, opts...)
}

func (l *sharedLock) TryLock(ctx context.Context, _ ...Option) (*Hold, error) {
	h := &sharedHold{lock: l, scope: owner.ScopeOf(ctx), end: time.Now().Add(time.Hour)}
	h.ctx = lease.NewContext(ctx, "Hold", "shared", &owner.Scope{Holds: []owner.Hold{h}}, h, func() error { return nil })
	return &Hold{h}, nil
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
		unlock   func(l *MultiLock, h *Hold, ctx context.Context) error
	}{
		"by hold":    {false, func(_ *MultiLock, h *Hold, ctx context.Context) error { return h.Unlock(ctx) }},
		"by context": {false, func(l *MultiLock, h *Hold, _ context.Context) error { return l.Unlock(h.Context()) }},
		"by owner":   {true, func(l *MultiLock, _ *Hold, ctx context.Context) error { return l.Unlock(ctx) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				member := &sharedLock{}
				l := Factory{}.MultiLock(nil, member)
				var unlocks []func()
				for range holds {
					ctx := t.Context()
					if c.explicit {
						ctx = owner.With(ctx, owner.New())
					}
					h, err := l.Lock(ctx, Lease(time.Hour))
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
				s := &l.holds
				require.Zero(t, s.all.Len()+len(s.nested)+len(s.inner)+len(s.due))
			})
		})
	}
}

// Two callers nest their holds beyond the indexed depth. Each Unlock releases its caller's innermost hold.
func TestCompositeUnlocksDeepHoldsInReverseOrder(t *testing.T) {
	l := Factory{}.MultiLock(nil, &sharedLock{})
	roots := []context.Context{owner.With(t.Context(), owner.New()), owner.With(t.Context(), owner.New())}
	stacks := make([][]*Hold, len(roots))
	for level := range 3 * maxIndexedDepth {
		for i, ctx := range roots {
			if level > 0 {
				ctx = stacks[i][level-1].Context()
			}
			h, err := l.Lock(ctx)
			require.NoError(t, err)
			stacks[i] = append(stacks[i], h)
		}
	}
	for i, stack := range stacks {
		innermost := stack[len(stack)-1].Context()
		for _, s := range slices.Backward(stack) {
			require.NotZero(t, s.ExpiresAt())
			require.NoError(t, l.Unlock([]context.Context{roots[i], innermost}[i]))
			require.Zero(t, s.ExpiresAt())
		}
	}
}

func (h *sharedHold) Context() context.Context { return h.InnerContext() }
