package holdfastui

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

func TestOnlyGrantedCallsStopWaiting(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind, blocker string
		holder        inspect.Holder
		want          []int // of two lines with two calls each
	}{
		"another client holds":        {"lock", "old:1:1", inspect.Holder{Owner: "b:1:1"}, []int{2, 2}},
		"one call was granted":        {"lock", "old:1:1", inspect.Holder{Owner: "a:1:1"}, []int{1, 2}},
		"the report knows the holder": {"lock", "a:1:1", inspect.Holder{Owner: "a:1:1"}, []int{2, 2}},
		"three readers were granted":  {"read", "old:1:1", inspect.Holder{Owner: "a:1:1", Mode: "read", Count: 3}, []int{1}},
		"writers wait for a reader":   {"write", "old:1:1", inspect.Holder{Owner: "a:1:1", Mode: "read", Count: 1}, []int{2, 2}},
	} {
		w := holdfast.SlowWait{Client: "a", Key: "k", Kind: c.kind, Count: 2, Blocker: c.blocker}
		var counts []int
		for _, w := range (locks{"k": {Holders: []inspect.Holder{c.holder}, HolderCount: 1}}).currentWaits([]holdfast.SlowWait{w, w}) {
			require.Equal(t, c.holder.Owner, w.Blocker, name)
			counts = append(counts, w.Count)
		}
		require.Equal(t, c.want, counts, name)
	}
}

func TestDeadlockEndsWithOneOfItsHolds(t *testing.T) {
	t.Parallel()
	hold := holdfast.LongHold{Key: "k", Owner: "a:1:1"}
	cycle := []holdfast.Deadlock{{Steps: []holdfast.SlowWait{{BlockedBy: []holdfast.LongHold{hold}}}}}
	require.Len(t, locks{}.currentDeadlocks(cycle), 1, "the key wasn't read")
	require.Len(t, locks{"k": {HolderCount: inspect.Limit + 1}}.currentDeadlocks(cycle), 1, "not all holders are listed")
	require.Empty(t, locks{"k": {}}.currentDeadlocks(cycle))
}
