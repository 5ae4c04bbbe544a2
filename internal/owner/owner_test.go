package owner

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

func TestNewOwnersHaveUniqueIDs(t *testing.T) {
	seen := map[string]bool{}
	for range 10_000 {
		id := New().ID()
		require.False(t, seen[id])
		seen[id] = true
	}
	require.NoError(t, New().Check())
	generated := New()
	require.True(t, generated.Same(Named(generated.ID())))
	require.False(t, generated.Same(New()))
}

func TestInvalidOwnerIDsAreRejected(t *testing.T) {
	require.Equal(t, "17", Named("17").ID())
	require.NoError(t, Named("17").Check())
	for _, id := range []string{"", "a:write", string(make([]byte, maxID+1))} {
		require.ErrorIs(t, Named(id).Check(), errs.ErrInvalid)
	}
}

// A place is as far in as the holds around it say, and an explicit owner starts outside them.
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
	require.False(t, Within(nested, ctx), "everybody comes from nowhere")
	require.False(t, Within(With(nested, explicit), inside), "an explicit owner starts outside")
	require.True(t, Within(WithInner(nested, explicit), inside), "unless it was made to stay inside")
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
