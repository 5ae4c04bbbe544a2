package lock

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

type testMember struct{ left bool }

func (m *testMember) isListed() bool { return !m.left }

func TestRosterKeepsItsOrderAndStaysSmall(t *testing.T) {
	const most = 50
	random := rand.New(rand.NewPCG(1, 2))
	var r roster[*testMember]
	want := []*testMember{{}} // the first never leaves, so only compaction drops the others
	r.push(want[0])
	for range 5000 {
		if i := random.IntN(most); i > 0 && i < len(want) {
			want[i].left = true
			want = slices.Delete(want, i, i+1)
		} else if len(want) < most {
			want = append(want, &testMember{})
			r.push(want[len(want)-1])
		}
		require.True(t, slices.Equal(want, r.list()))
		require.Same(t, want[len(want)-1], r.last())
		require.LessOrEqual(t, len(r.members), 2*most+10)
	}
}
