package sched

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

type call struct{ Caller }

func TestLineAgainstTwoSlices(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var l Line[*call]
	var waiting, passed []*call // in the order of service
	without := func(calls []*call, drop func(*call) bool) []*call {
		return slices.DeleteFunc(slices.Clone(calls), drop)
	}
	for step := range 5000 {
		c, all := &call{Caller{Size: random.Int64N(50)}}, slices.Concat(waiting, passed)
		isNew := len(all) == 0 || random.Float64() < []float64{0.6, 0.1}[step/250%2] // it grows and empties again
		if !isNew {
			c = all[random.IntN(len(all))]
		}
		isC := func(other *call) bool { return other == c }
		waiting, passed = without(waiting, isC), without(passed, isC)
		switch dice := random.IntN(10); {
		case !isNew && dice < 7:
			l.Leave(c)
		case dice%3 == 0:
			l.PassOver(c)
			passed = slices.Insert(passed, 0, c)
		case dice == 8:
			l.JoinFront(c)
			waiting = slices.Insert(waiting, 0, c)
		default:
			l.Join(c)
			waiting = append(waiting, c)
		}

		size := random.Int64N(50)
		isLarger := func(c *call) bool { return c.Size > size }
		require.Equal(t, len(waiting)+len(passed), l.Len())
		require.True(t, slices.Equal(without(waiting, isLarger), slices.Collect(l.Waiting(size))), "step %d", step)
		require.True(t, slices.Equal(without(passed, isLarger), slices.Collect(l.PassedOver(size))), "step %d", step)
		if smallest, _ := l.Smallest(); len(waiting) > 0 {
			require.Equal(t, slices.MinFunc(waiting, func(a, b *call) int { return int(a.Size - b.Size) }).Size, smallest)
			require.Same(t, waiting[0], l.First())
			require.Same(t, waiting[len(waiting)-1], l.Last())
		}
	}
	require.Less(t, len(l.waiting.nodes), 2000, "the slots of callers that left aren't reused")
}

func TestCallerNearItsDeadlineGoesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Line[*call]
		calls := []*call{{Caller{Deadline: deadlineIn(t, time.Second)}}, {Caller{Deadline: deadlineIn(t, time.Second)}}, {}}
		for _, c := range calls {
			l.Join(c)
		}
		require.Same(t, calls[0], l.Next(time.Now(), 100*ms))
		time.Sleep(900 * ms)
		for _, want := range slices.Backward(calls) {
			require.Same(t, want, l.Next(time.Now(), 100*ms))
			l.Leave(want)
		}
		require.Nil(t, l.Next(time.Now(), 100*ms))
	})
}
