package numbered

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The sender's lists move while the batches of a command are built, and later commands reuse them.
func TestEachBatchOfACommandGetsItsOwnReplies(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	var sum int64
	for _, batches := range []int{1, 30, 3, 40} {
		var all []<-chan []Reply
		op := n.operation(Drop, 0)
		op.OnSend = func() {
			for range batches {
				b, replies := n.batch(1, 10)
				all = append(all, replies)
				n.Submit(n.target, b)
			}
		}
		require.Equal(t, sum, n.Do(t.Context(), op).N)
		require.Len(t, all, batches)
		for _, replies := range all {
			got := redistest.Receive(t, replies, "the replies")
			require.Len(t, got, 2)
			require.Equal(t, []int64{sum + 1, sum + 11}, []int64{got[0].N, got[1].N})
			sum += 11
		}
	}
}
