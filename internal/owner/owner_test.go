package owner

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

func TestMintedIDsDiffer(t *testing.T) {
	seen := map[string]bool{}
	for range 10_000 {
		id := New().ID()
		require.False(t, seen[id])
		seen[id] = true
	}
	require.NoError(t, New().Check())
	minted := New()
	require.True(t, minted.Same(Named(minted.ID())))
	require.False(t, minted.Same(New()))
}

func TestChosenIDs(t *testing.T) {
	require.Equal(t, "17", Named("17").ID())
	require.NoError(t, Named("17").Check())
	for _, id := range []string{"", "a:write", string(make([]byte, maxID+1))} {
		require.ErrorIs(t, Named(id).Check(), errs.ErrInvalid)
	}
}

// A place is as far in as the holds around it say, and an explicit owner starts outside them.
func TestPlaces(t *testing.T) {
	ctx := context.Background()
	require.Equal(t, &Scope{}, ScopeOf(ctx))
	token := New()
	require.Same(t, token, From(With(ctx, token)))
	outer := &fakeHold{}
	inside := context.WithValue(ctx, ContextKey{}, &Scope{Holds: []Hold{outer}})
	inner := &fakeHold{at: ScopeOf(inside)}
	further := context.WithValue(inside, ContextKey{}, &Scope{Holds: []Hold{inner}})
	require.True(t, Within(further, inside))
	require.False(t, Within(inside, further))
	require.False(t, Within(further, ctx), "everybody comes from nowhere")
	require.False(t, Within(With(further, token), inside), "an explicit owner starts outside")
	require.True(t, Within(WithInner(further, token), inside), "unless it was made to stay inside")
	joined := Join(ctx, inside, context.WithValue(ctx, ContextKey{}, &Scope{Holds: []Hold{&fakeHold{}}}))
	require.Len(t, ScopeOf(joined).Holds, 2)
}

type fakeHold struct{ at *Scope }

func (h *fakeHold) Scope() *Scope {
	if h.at == nil {
		return &Scope{}
	}
	return h.at
}
