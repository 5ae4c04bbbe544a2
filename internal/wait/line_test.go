package wait

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLineAgainstASlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var l line
	var model []*waiter
	first := func(waiters []*waiter, match func(*waiter) bool) *waiter {
		if i := slices.IndexFunc(waiters, match); i >= 0 {
			return waiters[i]
		}
		return nil
	}
	for step := range 10_000 {
		pushChance := []float64{0.7, 0.3}[step/500%2] // it grows and empties again
		if random.Float64() < pushChance || len(model) == 0 {
			w := &waiter{Request: Request{Class: Class{Wanted: 1 + random.Int64N(50)}}}
			l.push(w)
			model = append(model, w)
		} else {
			i := random.IntN(len(model))
			l.remove(model[i])
			model = slices.Delete(model, i, i+1)
		}
		smallest := int64(noSize)
		for _, w := range model {
			smallest = min(smallest, w.Wanted)
		}
		require.Equal(t, len(model), l.length)
		require.Equal(t, smallest, l.smallestSize())
		size := 1 + random.Int64N(50)
		require.Same(t, first(model, func(w *waiter) bool { return w.Wanted == size }), l.firstOf(Class{Wanted: size}))
		if len(model) > 0 {
			i := random.IntN(len(model))
			require.Same(t, first(model[i+1:], func(w *waiter) bool { return w.Wanted <= size }), l.find(model[i].slot+1, size))
		}
	}
	require.Less(t, cap(l.slots), 2000, "the slots of waiters that left are not reused")
}
