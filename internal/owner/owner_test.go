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
		id := Mint().ID()
		require.False(t, seen[id])
		seen[id] = true
	}
	require.NoError(t, Mint().Check())
	minted := Mint()
	require.True(t, minted.Same(Chosen(minted.ID())))
	require.False(t, minted.Same(Mint()))
}

func TestChosenIDs(t *testing.T) {
	require.Equal(t, "17", Chosen("17").ID())
	require.NoError(t, Chosen("17").Check())
	for _, id := range []string{"", "a:write", string(make([]byte, maxID+1))} {
		require.ErrorIs(t, Chosen(id).Check(), errs.ErrInvalid)
	}
}

// A place is as far in as the holds around it say, and an explicit owner starts outside them.
func TestPlaces(t *testing.T) {
	ctx := context.Background()
	require.Equal(t, &Place{}, At(ctx))
	token := Mint()
	require.Same(t, token, From(With(ctx, token)))
	outer := &fakeHold{}
	inside := context.WithValue(ctx, ContextKey{}, &Place{Inside: []Hold{outer}})
	inner := &fakeHold{at: At(inside)}
	further := context.WithValue(inside, ContextKey{}, &Place{Inside: []Hold{inner}})
	require.True(t, Within(further, inside))
	require.False(t, Within(inside, further))
	require.False(t, Within(further, ctx), "everybody comes from nowhere")
	require.False(t, Within(With(further, token), inside), "an explicit owner starts outside")
	require.True(t, Within(WithInner(further, token), inside), "unless it was made to stay inside")
	joined := Join(ctx, inside, context.WithValue(ctx, ContextKey{}, &Place{Inside: []Hold{&fakeHold{}}}))
	require.Len(t, At(joined).Inside, 2)
}

type fakeHold struct{ at *Place }

func (h *fakeHold) TakenAt() *Place {
	if h.at == nil {
		return &Place{}
	}
	return h.at
}
