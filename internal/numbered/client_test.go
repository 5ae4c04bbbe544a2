package numbered

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const prompt = 10 * time.Second // for what happens at once, on a busy machine

// counter is a client that counts under one name, behind a proxy.
type counter struct {
	*Client
	t       *testing.T
	proxy   *faultproxy.Proxy
	direct  *redis.Client // beside the proxy
	target  *Target
	key     string
	timeout time.Duration
}

func newCounter(t *testing.T, timeout time.Duration) *counter {
	proxy := faultproxy.New(t, server.Addr())
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 100 * time.Millisecond})
	tasks := task.NewGroup()
	t.Cleanup(func() {
		tasks.Stop()
		tasks.Wait()
		require.NoError(t, rdb.Close())
	})
	log := slog.New(slog.DiscardHandler)
	c := New(Config{Runner: script.NewRunner(rdb, log, tasks), Tasks: tasks, Timeout: timeout})
	key := fmt.Sprint(t.Name(), time.Now().UnixNano())
	n := &counter{Client: c, t: t, proxy: proxy, direct: server.Client(t), target: c.Target(key, counting), key: key, timeout: timeout}
	require.EqualValues(t, 0, n.add(t.Context(), Drop, 0).N) // the script is loaded, the time known
	return n
}

func (n *counter) operation(onCancel OnCancel, by int64) Operation {
	return Operation{Target: n.target, Verb: "add", Args: []any{by}, Deadline: time.Now().Add(n.timeout), OnCancel: onCancel}
}

func (n *counter) add(ctx context.Context, onCancel OnCancel, by int64) Reply {
	return n.Do(ctx, n.operation(onCancel, by))
}

// start has an operation delivered that nobody waits for, and reports whether it will be settled.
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

// Whatever a fault does to a copy, the next one is answered, and both count once.
func TestRetriedOperationRunsOnce(t *testing.T) {
	n := newCounter(t, prompt)
	for i, do := range []faultproxy.Action{
		faultproxy.DropReply, faultproxy.DropRequest, faultproxy.CloseAfterForward, faultproxy.CloseBeforeForward,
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

// A copy that arrives after newer commands does nothing, nor does one that arrives after
// its end.
func TestDelayedDuplicatesDoNothing(t *testing.T) {
	n := newCounter(t, 500*time.Millisecond)
	arrives := make(chan struct{})
	held := n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.HoldRequest(arrives)})
	require.EqualValues(t, 1, n.add(t.Context(), Drop, 1).N, "a further copy is answered")
	require.EqualValues(t, 3, n.add(t.Context(), Drop, 2).N)
	held.Remove()

	held = n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.HoldRequest(arrives)})
	reply := n.add(t.Context(), Drop, 100)
	require.True(t, reply.Canceled && reply.MaybeRan)
	held.Remove()
	before := calls(t, n.direct)
	close(arrives) // all of them, after the end of the last
	redistest.Eventually(t, prompt, func() bool { return calls(t, n.direct) >= before+1+held.Hits() }, "the late copies didn't run")
	require.EqualValues(t, 3, n.value())
}

// calls counts the scripts that the server has run.
func calls(t *testing.T, rdb *redis.Client) (calls int) {
	info, err := rdb.InfoMap(context.Background(), "commandstats").Result()
	require.NoError(t, err)
	_, err = fmt.Sscanf(info["Commandstats"]["cmdstat_evalsha"], "calls=%d", &calls)
	require.NoError(t, err)
	return calls
}

// What is wanted while a command is in flight travels together in the next one.
func TestQueuedOperationsShareOneCommand(t *testing.T) {
	n := newCounter(t, prompt)
	arrives := make(chan struct{})
	held := n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.HoldReply(arrives)})
	var wg sync.WaitGroup
	wg.Go(func() { n.add(t.Context(), Drop, 1) })
	<-held.Done()
	results := make([]int64, 50)
	for i := range results {
		wg.Go(func() { results[i] = n.add(t.Context(), Drop, 1).N })
	}
	redistest.Eventually(t, prompt, func() bool { return n.queued() == 50 }, "they don't wait")
	sent := n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.Pass})
	close(arrives)
	wg.Wait()
	require.LessOrEqual(t, sent.Hits(), 2, "one command, and perhaps a copy of the first")
	seen := map[int64]bool{}
	for _, a := range results {
		seen[a] = true
	}
	require.Len(t, seen, 50, "each has an answer of its own")
	require.EqualValues(t, 51, n.value())
}

// A caller whose context ends leaves at once, whatever the link does, and says what is
// to become of its operation.
func TestCanceledOperationFollowsOnCancel(t *testing.T) {
	for _, c := range []struct {
		leaving OnCancel
		sent    bool
		goesOn  bool
	}{
		{Drop, true, true},
		{Resolve, true, true},
		{Deliver, true, true},
		{Drop, false, false},
		{Resolve, false, false},
		{Deliver, false, true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			n := newCounter(t, time.Minute)
			arrives := make(chan struct{})
			held := n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.HoldReply(arrives)})
			if !c.sent { // something else is in flight
				require.True(t, n.start(n.operation(Deliver, 0)))
				<-held.Done()
			}
			ctx, cancel := context.WithCancel(t.Context())
			lateResults := make(chan Reply, 1)
			op := n.operation(c.leaving, 1)
			op.OnLateResult = func(r Reply) { lateResults <- r }
			returned := make(chan Reply, 1)
			go func() { returned <- n.Do(ctx, op) }()
			if c.sent {
				<-held.Done()
			} else {
				redistest.Eventually(t, prompt, func() bool { return n.queued() == 1 }, "it doesn't wait")
			}
			cancel()
			reply := <-returned
			require.Equal(t, [2]bool{true, c.sent || c.leaving == Deliver}, [2]bool{reply.Canceled, reply.MaybeRan})
			if !c.goesOn {
				require.Len(t, lateResults, 1, "it is settled at once")
				require.False(t, (<-lateResults).MaybeRan)
			}
			held.Remove()
			close(arrives)
			if !c.goesOn {
				require.EqualValues(t, 5, n.add(t.Context(), Drop, 5).N, "it is dropped")
				return
			}
			reply = <-lateResults
			if c.leaving != Drop { // else nobody asked
				require.NoError(t, reply.Err)
				require.EqualValues(t, 1, reply.N)
			}
		})
	}
}

// queued is how many operations stand behind the command in flight.
func (n *counter) queued() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.queues[n.key].waiting)
}

// What is released arrives after an outage that was longer than its end, once.
func TestDeliveredAfterAnOutage(t *testing.T) {
	n := newCounter(t, 200*time.Millisecond)
	lateResults := make(chan Reply, 1)
	n.proxy.Blackhole(true)
	op := n.operation(Deliver, 1)
	op.OnLateResult = func(r Reply) { lateResults <- r }
	reply := n.Do(t.Context(), op)
	require.True(t, reply.Canceled && reply.MaybeRan)
	failing := n.operation(Drop, 10)
	reply = n.Do(t.Context(), failing)
	require.True(t, reply.Canceled && !reply.MaybeRan, "it waited behind the other, and was never sent")
	n.proxy.Blackhole(false)
	require.NoError(t, (<-lateResults).Err)
	require.EqualValues(t, 1, n.value())
}

// A client whose idea of the server's time is wrong, by whatever it comes, learns and asks
// again: nothing is lost, and nothing counts twice.
func TestWrongClockEstimateIsCorrected(t *testing.T) {
	n := newCounter(t, prompt)
	for i, wrong := range []time.Duration{-time.Hour, time.Hour, 0} {
		now := time.Now()
		n.cfg.Runner.Clocks.Observe(n.key, now.Add(wrong).UnixMilli(), now, now)
		require.EqualValues(t, i+1, n.add(t.Context(), Drop, 1).N)
		require.EqualValues(t, i+1, n.value())
		server, _ := n.cfg.Runner.Clocks.At(n.key, time.Now())
		require.WithinDuration(t, time.Now(), time.UnixMilli(server), time.Minute)
	}
}

// When the record may have gone nobody knows what became of a command: it isn't sent
// again.
func TestOutcomeIsUnknownAfterRecordTTL(t *testing.T) {
	n := newCounter(t, 50*time.Millisecond)
	n.recordTTL = 300 * time.Millisecond
	n.proxy.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.DropReply})
	lateResults := make(chan Reply, 1)
	op := n.operation(Deliver, 1)
	op.OnLateResult = func(r Reply) { lateResults <- r }
	require.True(t, n.Do(t.Context(), op).Canceled)
	reply := <-lateResults
	require.ErrorIs(t, reply.Err, errs.ErrUnavailable)
	require.True(t, reply.MaybeRan)
	require.EqualValues(t, 1, n.value())
}

// A full memory refuses nothing that is numbered: what is released arrives.
func TestOperationsRunWhenMemoryIsFull(t *testing.T) {
	full := redistest.Start(t)
	rdb := full.Client(t)
	runner := script.NewRunner(rdb, nil, nil)
	command := func(number int) script.Reply {
		end := time.Now().Add(time.Minute).UnixMilli()
		return runner.Once(t.Context(), script.NewCall(counting, []string{"{n}", "{n}:record"}, number, recordTTLMillis, end, 1, "add", 1))
	}
	require.NoError(t, command(1).Err)
	require.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "1").Err())
	require.ErrorContains(t, rdb.Incr(t.Context(), "other").Err(), "OOM")
	require.NoError(t, command(2).Err)
	require.NoError(t, rdb.Del(t.Context(), "{n}", "{n}:record").Err())
	require.NoError(t, command(3).Err)
	require.Equal(t, "1", rdb.Get(t.Context(), "{n}").Val())
}

// Records of names that nobody uses any more are removed; while a stray copy may come
// they stay.
func TestRecordsAreRemoved(t *testing.T) {
	n := newCounter(t, time.Second)
	record := n.recordKey(n.key)
	require.EqualValues(t, 1, n.direct.Exists(t.Context(), record).Val())
	redistest.Eventually(t, prompt, func() bool { return n.direct.Exists(t.Context(), record).Val() == 0 }, "the record stays")
	redistest.Eventually(t, prompt, func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.queues) == 0 }, "the line stays")

	n.proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.DropReply})
	require.NoError(t, n.add(t.Context(), Drop, 1).Err)
	redistest.Eventually(t, prompt, func() bool { n.mu.Lock(); defer n.mu.Unlock(); return !n.queues[n.key].running }, "the line doesn't rest")
	n.mu.Lock()
	q := n.queues[n.key]
	q.keepUntil = q.keepUntil.Add(-recordTTL / 2) // as if minutes had passed
	n.mu.Unlock()
	calls, done := n.forgetIdle()
	require.Empty(t, calls)
	require.False(t, done)
}

// Nothing outlives Close, and who waits is told.
func TestCloseEndsAllOperations(t *testing.T) {
	n := newCounter(t, time.Minute)
	n.proxy.Blackhole(true)
	lateResults := make(chan Reply, 2)
	for range 2 {
		op := n.operation(Deliver, 1)
		op.OnLateResult = func(r Reply) { lateResults <- r }
		require.True(t, n.start(op))
	}
	returned := make(chan Reply, 1)
	go func() { returned <- n.add(t.Context(), Drop, 1) }()
	redistest.Eventually(t, prompt, func() bool { return n.queued() > 0 }, "nobody waits")
	n.cfg.Tasks.Stop()
	require.True(t, (<-returned).Canceled)
	for range 2 {
		reply := <-lateResults
		require.ErrorIs(t, reply.Err, errs.ErrClosed)
	}
	n.cfg.Tasks.Wait()
	require.ErrorIs(t, n.add(t.Context(), Drop, 1).Err, errs.ErrClosed)
	require.False(t, n.start(n.operation(Deliver, 1)))
}
