package owner

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// A scope is within its enclosing holds. An explicit owner starts outside them.
func TestWithinFollowsEnclosingHolds(t *testing.T) {
	ctx := context.Background()
	require.Equal(t, &Scope{}, ScopeOf(ctx))
	explicit := New()
	require.Same(t, explicit, From(With(ctx, explicit)))
	outer := &fakeHold{}
	inside := context.WithValue(ctx, ContextKey{}, &Scope{Holds: []Hold{outer}})
	inner := &fakeHold{scope: ScopeOf(inside)}
	nested := context.WithValue(inside, ContextKey{}, &Scope{Holds: []Hold{inner}})
	require.True(t, Within(nested, inside))
	require.False(t, Within(inside, nested))
	require.False(t, Within(nested, ctx), "nothing is within the empty scope")
	require.False(t, Within(With(nested, explicit), inside), "an explicit owner starts outside")
	require.True(t, Within(WithInner(nested, explicit), inside), "WithInner keeps the enclosing holds")
	joined := Join(ctx, inside, context.WithValue(ctx, ContextKey{}, &Scope{Holds: []Hold{&fakeHold{}}}))
	require.Len(t, ScopeOf(joined).Holds, 2)
}

type fakeHold struct{ scope *Scope }

func (h *fakeHold) Scope() *Scope {
	if h.scope == nil {
		return &Scope{}
	}
	return h.scope
}
