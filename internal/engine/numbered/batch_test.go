package numbered

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// additions is a Batch that adds numbers.
type additions struct {
	t       testing.TB
	ops     []Operation
	replies chan []Reply
}

func (a additions) Build(ops []Operation, _ int) []Operation { return append(ops, a.ops...) }

func (additions) Work() throttle.Work     { return throttle.Work{} }
func (a additions) OnReplies(all []Reply) { a.replies <- slices.Clone(all) }
func (a additions) OnStuck(err error)     { a.t.Error(err) }

// batch returns a batch that adds each number, and the channel for its replies.
func (n *counter) batch(numbers ...int64) (Batch, <-chan []Reply) {
	b := additions{t: n.t, replies: make(chan []Reply, 1)}
	for _, by := range numbers {
		b.ops = append(b.ops, Operation{Verb: "add", Args: script.ArgsOf(by), OnCancel: Resolve})
	}
	return b, b.replies
}

func TestBatchJoinsTheCommandThatSubmitsItAndRunsOnce(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	b, replies := n.batch(10, 100)
	op := n.operation(Drop, 1)
	op.OnSend = func() { n.Submit(n.target, b) }
	n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.CloseAfterForward})
	own := n.Do(t.Context(), op)
	require.EqualValues(t, 1, own.N)
	require.Equal(t, []Reply{
		{N: 11, SentAt: own.SentAt, ServerTime: own.ServerTime},
		{N: 111, SentAt: own.SentAt, ServerTime: own.ServerTime},
	}, redistest.Receive(t, replies, "the replies"))
	require.EqualValues(t, 111, n.value())
}

// Its owner builds a new one, for those who wait by then.
func TestBatchThatDidNotRunIsHandedBack(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.Refusal("LOADING Redis is loading the dataset in memory")})
	b, replies := n.batch(1)
	require.True(t, n.Submit(n.target, b))
	reply := redistest.Receive(t, replies, "the replies")[0]
	require.True(t, reply.Retry)
	require.False(t, reply.MaybeRan)
	require.ErrorIs(t, n.LastError(n.target), errs.ErrUnavailable)
	require.Zero(t, n.value())
}

func TestCommandsGrowWithTheRoundTrip(t *testing.T) {
	for roundTrip, want := range map[time.Duration]int{0: 100, 4 * time.Millisecond: 100, 20 * time.Millisecond: 500, time.Second: 1000} {
		require.Equal(t, want, operationLimit(roundTrip), roundTrip)
	}
}
