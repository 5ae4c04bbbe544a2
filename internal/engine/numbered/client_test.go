package numbered

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// counter is a client that counts under one name, behind a proxy.
type counter struct {
	*Client
	t      *testing.T
	proxy  *faultproxy.Proxy
	direct *redis.Client // bypasses the proxy
	target *Target
	key    string
}

func newCounter(t *testing.T) *counter {
	proxy := faultproxy.New(t, redistest.For(t).Addr())
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: redistest.Hang})
	tasks := task.NewGroup()
	t.Cleanup(func() {
		tasks.Stop()
		proxy.Cut() // ends a read that waits for a reply
		tasks.Wait()
		require.NoError(t, rdb.Close())
	})
	log := slog.New(slog.DiscardHandler)
	c := New(Config{Runner: transport.New(rdb, transport.Config{Log: log, Tasks: tasks, Timeouts: timeouts.Set{Overdue: redistest.Hang}}).Runner(), Tasks: tasks, Timeout: redistest.Hang})
	key := t.Name()
	n := &counter{Client: c, t: t, proxy: proxy, direct: redistest.For(t).Client(t), target: c.Target(key, counting), key: key}
	require.EqualValues(t, 0, n.add(t.Context(), Drop, 0).N) // loads the script and learns the server's time
	return n
}

func (n *counter) operation(onCancel OnCancel, by int64) Operation {
	return Operation{Target: n.target, Verb: "add", Args: script.ArgsOf(by), Deadline: time.Now().Add(redistest.Hang), OnCancel: onCancel}
}

func (n *counter) add(ctx context.Context, onCancel OnCancel, by int64) Reply {
	return n.Do(ctx, n.operation(onCancel, by))
}

// start submits an operation without waiting, and reports whether OnLateResult will get its result.
func (n *counter) start(op Operation) bool {
	op.Deadline = time.Now()
	return n.Do(context.Background(), op).Canceled
}

func (n *counter) value() int64 {
	v, err := n.direct.Get(context.Background(), n.key).Int64()
	require.NoError(n.t, err)
	return v
}

var scripts = faultproxy.Cmd("evalsha", "eval")

// After any fault the retry gets the reply, and the operation runs once.
func TestRetriedOperationRunsOnce(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	for i, do := range []faultproxy.Action{
		faultproxy.CloseAfterForward, faultproxy.CloseBeforeForward,
		faultproxy.Refusal("LOADING Redis is loading the dataset in memory"),
	} {
		f := n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: do})
		reply := n.add(t.Context(), Drop, 1)
		require.NoError(t, reply.Err)
		require.EqualValues(t, i+1, reply.N)
		require.Equal(t, 1, f.Hits())
		require.EqualValues(t, i+1, n.value())
	}
}

// Operations that arrive while a command is in flight are batched into the next one.
func TestQueuedOperationsShareOneCommand(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	arrives := make(chan struct{})
	held := n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.HoldReply(arrives)})
	var wg sync.WaitGroup
	wg.Go(func() { n.add(t.Context(), Drop, 1) })
	redistest.Receive(t, held.Done(), "the command is held")
	results := make([]int64, 50)
	for i := range results {
		wg.Go(func() { results[i] = n.add(t.Context(), Drop, 1).N })
	}
	redistest.Eventually(t, func() bool { return n.queued() == 50 }, "they don't wait")
	sent := n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.Pass})
	close(arrives)
	wg.Wait()
	require.Equal(t, 1, sent.Hits())
	seen := map[int64]bool{}
	for _, a := range results {
		seen[a] = true
	}
	require.Len(t, seen, 50, "each operation has its own result")
	require.EqualValues(t, 51, n.value())
}

// A canceled caller returns at once, even on a stuck connection. OnCancel decides what happens to its operation.
func TestCanceledOperationFollowsOnCancel(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for _, c := range []struct {
		onCancel  OnCancel
		sent      bool
		continues bool
	}{
		{Drop, true, true},
		{Resolve, true, true},
		{Deliver, true, true},
		{Drop, false, false},
		{Resolve, false, false},
		{Deliver, false, true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			n := newCounter(t)
			arrives := make(chan struct{})
			held := n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.HoldReply(arrives)})
			if !c.sent { // something else is in flight
				require.True(t, n.start(n.operation(Deliver, 0)))
				redistest.Receive(t, held.Done(), "the command is held")
			}
			ctx, cancel := context.WithCancel(t.Context())
			lateResults := make(chan Reply, 1)
			op := n.operation(c.onCancel, 1)
			op.OnLateResult = func(r Reply) { lateResults <- r }
			returned := make(chan Reply, 1)
			go func() { returned <- n.Do(ctx, op) }()
			if c.sent {
				redistest.Receive(t, held.Done(), "the command is held")
			} else {
				redistest.Eventually(t, func() bool { return n.queued() == 1 }, "it doesn't wait")
			}
			cancel()
			reply := redistest.Receive(t, returned, "the caller returns")
			require.Equal(t, [2]bool{true, c.sent || c.onCancel == Deliver}, [2]bool{reply.Canceled, reply.MaybeRan})
			if !c.continues {
				require.Len(t, lateResults, 1, "the late result is delivered at once")
				require.False(t, redistest.Receive(t, lateResults, "the late result").MaybeRan)
			}
			held.Remove()
			close(arrives)
			if !c.continues {
				require.EqualValues(t, 5, n.add(t.Context(), Drop, 5).N, "it is dropped")
				return
			}
			reply = redistest.Receive(t, lateResults, "the late result")
			if c.onCancel != Drop { // Drop doesn't retry for the result
				require.NoError(t, reply.Err)
				require.EqualValues(t, 1, reply.N)
			}
		})
	}
}

// queued returns the number of operations waiting behind the command in flight.
func (n *counter) queued() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.queues[n.key].waiting.Len()
}

// A Deliver operation runs once after an outage that outlasts its deadline. One that waits behind it is never sent.
func TestDeliveredAfterAnOutage(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	n.proxy.Blackhole(true)
	sent, lateResults := make(chan struct{}), make(chan Reply, 1)
	op := n.operation(Deliver, 1)
	op.OnSend = sync.OnceFunc(func() { close(sent) })
	op.OnLateResult = func(r Reply) { lateResults <- r }
	require.True(t, n.start(op), "its deadline passes")
	redistest.Receive(t, sent, "the operation is sent")

	behind := n.operation(Drop, 10)
	behind.Deadline = time.Now()
	reply := n.Do(t.Context(), behind)
	require.True(t, reply.Canceled)
	require.False(t, reply.MaybeRan)
	require.Zero(t, n.value())
	require.Empty(t, lateResults)

	n.proxy.Cut() // the command is lost, or runs as a delayed duplicate
	n.proxy.Blackhole(false)
	reply = redistest.Receive(t, lateResults, "the late result")
	require.NoError(t, reply.Err)
	require.EqualValues(t, 1, reply.N)
	require.EqualValues(t, 1, n.add(t.Context(), Drop, 0).N)
}

// A client with a wrong estimate of the server's time corrects it and retries. Each operation runs once.
func TestWrongClockEstimateIsCorrected(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	for i, wrong := range []time.Duration{-time.Hour, time.Hour, 0} {
		now := time.Now()
		n.cfg.Runner.Clocks.Observe(n.key, now.Add(wrong).UnixMilli(), now, now)
		require.EqualValues(t, i+1, n.add(t.Context(), Drop, 1).N)
		require.EqualValues(t, i+1, n.value())
		server, _ := n.cfg.Runner.Clocks.At(n.key, time.Now())
		require.InDelta(t, now.UnixMilli(), server, float64(redistest.Hang.Milliseconds()))
	}
}

// Once the record may have expired, the outcome is unknown and the command isn't retried.
func TestOutcomeIsUnknownAfterRecordTTL(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	n.recordTTL = 0
	n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.CloseAfterForward})
	reply := n.add(t.Context(), Deliver, 1)
	require.ErrorIs(t, reply.Err, errs.ErrUnavailable)
	require.True(t, reply.MaybeRan)
	require.EqualValues(t, 1, n.value())
}

func TestOnlyEssentialOperationsRunWhenMemoryIsFull(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	require.NoError(t, n.direct.ConfigSet(t.Context(), "maxmemory", "1").Err())
	require.NoError(t, n.direct.Del(t.Context(), n.key, n.recordKey(n.key)).Err())
	require.ErrorIs(t, n.add(t.Context(), Drop, 10).Err, errs.ErrDenied)
	require.Zero(t, n.direct.DBSize(t.Context()).Val(), "a refused command leaves no record")

	b, beside := n.batch(100)
	release := n.operation(Deliver, 1)
	release.OnSend = sync.OnceFunc(func() { n.Submit(n.target, b) })
	require.NoError(t, n.Do(t.Context(), release).Err)
	require.ErrorIs(t, redistest.Receive(t, beside, "the reply of the batch")[0].Err, errs.ErrDenied, "an operation in the same command")
	require.Equal(t, "1", n.direct.Get(t.Context(), n.key).Val())
}

// A release that arrives after its deadline is sent again, which needs a result and not an error.
func TestLateEssentialOperationGetsAResultWhenMemoryIsFull(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	require.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "1").Err())
	const seq, deadline = 1, 1
	call := script.NewCall(counting, []string{"{n}", "{n}:record"}, seq, recordTTLMillis, deadline, 2, "essential", "add", 1)
	reply := runner.New(rdb).Once(t.Context(), call)
	require.NoError(t, reply.Err)
	require.Contains(t, reply.Val, late)
}

func TestLargeBatchIsSplit(t *testing.T) {
	t.Parallel()
	const operations = 1500
	n := newCounter(t)
	tooLong := n.proxy.Add(faultproxy.Rule{Match: func(cmd []string) bool { return len(cmd) > 3999 }})
	b, replies := n.batch(slices.Repeat([]int64{1}, operations)...)
	n.Submit(n.target, b)
	for i, reply := range redistest.Receive(t, replies, "the replies") {
		require.NoError(t, reply.Err)
		require.EqualValues(t, i+1, reply.N)
	}
	require.Zero(t, tooLong.Hits())
}

// age waits until the queue is idle, and makes its last command older by d.
func (n *counter) age(d time.Duration) {
	redistest.Eventually(n.t, func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		q := n.queues[n.key]
		if !q.running {
			q.keepUntil = q.keepUntil.Add(-d)
		}
		return !q.running
	}, "the queue is idle")
}

// The record of an idle key is deleted, but not while a duplicate may still arrive.
func TestRecordsAreRemoved(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	record := n.recordKey(n.key)
	require.EqualValues(t, 1, n.direct.Exists(t.Context(), record).Val())
	n.age(redistest.Hang + idleGrace)
	redistest.Eventually(t, func() bool { return n.direct.Exists(t.Context(), record).Val() == 0 }, "the record wasn't deleted")
	redistest.Eventually(t, func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.queues) == 0 }, "the queue wasn't removed")

	n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.CloseAfterForward})
	require.NoError(t, n.add(t.Context(), Drop, 1).Err)
	n.age(recordTTL / 2)
	calls, done := n.forgetIdle()
	require.Empty(t, calls)
	require.False(t, done)
}

// Close ends all goroutines, and every pending operation gets a reply.
func TestCloseEndsAllOperations(t *testing.T) {
	t.Parallel()
	n := newCounter(t)
	stuck := n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.DropRequest})
	lateResults := make(chan Reply, 2)
	for range 2 {
		op := n.operation(Deliver, 1)
		op.OnLateResult = func(r Reply) { lateResults <- r }
		require.True(t, n.start(op))
		redistest.Receive(t, stuck.Done(), "the command is stuck")
	}
	returned := make(chan Reply, 1)
	go func() { returned <- n.add(t.Context(), Drop, 1) }()
	redistest.Eventually(t, func() bool { return n.queued() == 2 }, "nobody waits")
	n.cfg.Tasks.Stop()
	require.True(t, redistest.Receive(t, returned, "the caller returns").Canceled)
	n.proxy.Cut()
	for range 2 {
		reply := redistest.Receive(t, lateResults, "the late result")
		require.ErrorIs(t, reply.Err, errs.ErrClosed)
	}
	n.cfg.Tasks.Wait()
	require.ErrorIs(t, n.add(t.Context(), Drop, 1).Err, errs.ErrClosed)
	require.False(t, n.start(n.operation(Deliver, 1)))
}
