package rlock

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// unit is the time unit of these tests. Results are rounded to 10 units, so a test may take up to 5 without
// changing them.
const unit = time.Minute

// fairBench is a test bench for a lock with a queue.
type fairBench struct {
	*scripttest.Scripts
	kind                          *lock.Kind
	queue, timeout, alive, shared string
}

func newFairBench(t testing.TB) *fairBench {
	b := &fairBench{Scripts: scripttest.NewScripts(t, redistest.For(t).Client(t)), kind: fairKind(5 * time.Minute)}
	keys := queueKeys(b.Key)
	b.queue, b.timeout, b.alive = keys[1], keys[2], keys[3]
	b.shared = "redisson_lock_alive:{" + b.Key + "}"
	b.Look = b.describe
	return b
}

// describe returns the holder and its TTL, followed by the tickets and their expiry in units of unit,
// rounded to 10. It checks that the list, the sorted set and both keys of heartbeats have the same tickets.
// Redisson's waiters have no heartbeats in our key.
func (b *fairBench) describe() string {
	b.T.Helper()
	ctx := b.T.Context()
	state, now := free, b.Now()
	for holder, count := range b.Redis.HGetAll(ctx, b.Key).Val() { // one
		state = fmt.Sprintf("%s#%s=%v", holder, count, b.TTL(b.Key))
	}
	line := []string{state, "|"}
	owners := b.Redis.LRange(ctx, b.queue, 0, -1).Val()
	kept := b.Redis.ZRangeWithScores(ctx, b.timeout, 0, -1).Val()
	require.Len(b.T, kept, len(owners))
	for i, z := range kept {
		require.Equal(b.T, owners[i], z.Member)
		line = append(line, fmt.Sprintf("%s+%d", z.Member, time.UnixMilli(int64(z.Score)).Sub(now).Round(10*unit)/unit))
	}
	isJava := func(o string) bool { return strings.HasPrefix(o, "java") }
	ours := slices.DeleteFunc(slices.Clone(owners), isJava)
	live := b.Redis.ZRange(ctx, b.alive, 0, -1).Val()
	require.Equal(b.T, slices.Sorted(slices.Values(ours)), slices.Sorted(slices.Values(live)))
	shared := b.Redis.ZRange(ctx, b.shared, 0, -1).Val()
	require.Subset(b.T, owners, shared)
	require.ElementsMatch(b.T, ours, slices.DeleteFunc(shared, isJava))
	if len(ours) > 0 {
		last := time.UnixMilli(int64(kept[len(kept)-1].Score))
		for _, key := range []string{b.alive, b.shared} {
			require.GreaterOrEqual(b.T, b.Redis.PTTL(ctx, key).Val(), last.Sub(now), "the heartbeats must outlast the tickets")
		}
	}
	return strings.Join(line, " ")
}

// queueArgs returns the arguments of a queued waiter's acquire. seq must be larger than all earlier ones.
func queueArgs(ticket string, seq int, lease, wait time.Duration) lock.Args {
	own := lock.TicketArgs{ID: ticket, Timeout: wait}
	return lock.Args{HolderID: renumbered(ticket, seq), Ticket: own, Batch: lock.TicketBatch{Join: []lock.TicketArgs{own}}, Lease: lease, HeartbeatTimeout: 60 * unit}
}

// dequeueArgs returns the arguments that remove a waiter's ticket.
func dequeueArgs(ticket string, seq int, wait time.Duration) lock.Args {
	return lock.Args{HolderID: renumbered(ticket, seq), Batch: lock.TicketBatch{Remove: []lock.TicketArgs{{ID: ticket, Timeout: wait}}}}
}

func renumbered(holder string, seq int) string {
	return fmt.Sprint(holder[:strings.LastIndexByte(holder, ':')+1], seq)
}

// Clients a to d use one fair lock. Delayed duplicates of their acquires can change only the queue.
func TestDelayedFairScriptsKeepTheHolder(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const gone, done, taken, old = scripttest.Gone, scripttest.Done, scripttest.Taken, scripttest.Old
	b := newFairBench(t)
	k := b.kind
	const m300 = 300 * unit
	b.Takes("a acquires", k.Acquire, queueArgs("a:x:1", 2, m30, m300), done, old, "a:x:2#1=30m0s |")
	b.Takes("b waits", k.Acquire, queueArgs("b:x:1", 2, m30, m300), taken, taken, "a:x:2#1=30m0s | b:x:1+330")
	b.Takes("c waits", k.Acquire, queueArgs("c:x:1", 2, m30, 20*unit), taken, taken, "a:x:2#1=30m0s | b:x:1+330 c:x:1+350")
	beside := queueArgs("a:y:3", 4, m30, 10*unit)
	beside.CurrentHolderID = "a:x:2"
	b.Takes("another caller of a waits", k.Acquire, beside, taken, taken, "a:x:2#1=30m0s | b:x:1+330 c:x:1+350 a:y:3+360")
	b.Takes("d tries without waiting", k.Acquire, as("d:x:1", 1, m90), taken, taken, "a:x:2#1=30m0s | b:x:1+330 c:x:1+350 a:y:3+360")
	b.Does("d dequeues without a ticket", k.Queue.Dequeue, dequeueArgs("d:x:2", 3, m30), gone, gone, "a:x:2#1=30m0s | b:x:1+330 c:x:1+350 a:y:3+360")
	b.Does("c dequeues", k.Queue.Dequeue, dequeueArgs("c:x:1", 3, 20*unit), done, gone, "a:x:2#1=30m0s | b:x:1+330 a:y:3+340")
	b.Does("a re-enters", k.Update, as("a:x:2", 2, m90), done, done, "a:x:2#2=1h30m0s | b:x:1+330 a:y:3+340")
	b.Does("a releases", k.Release, as("a:x:2", 0, 0), done, gone, "free | b:x:1+330 a:y:3+340")
	b.Takes("a is too early", k.Acquire, queueArgs("a:y:3", 5, m30, 10*unit), taken, taken, "free | b:x:1+330 a:y:3+340")
	b.Takes("b gets it", k.Acquire, queueArgs("b:x:1", 3, m30, m300), done, old, "b:x:3#1=30m0s | a:y:3+40")
	b.Does("b is forced out", k.ForceRelease, force("b:x:3"), done, gone, "free | a:y:3+40")
	b.Takes("a gets it", k.Acquire, queueArgs("a:y:3", 6, m30, 10*unit), done, old, "a:y:6#1=30m0s |")
	b.Takes("a retries after a lost reply", k.Acquire, queueArgs("a:y:3", 7, m90, 10*unit), done, old, "a:y:7#1=1h30m0s |")
	b.Does("a detaches", k.Transfer, transfer("a:y:7", "h:detached:0", m30), done, done, "h:detached:0#1=1h30m0s |")
	b.Does("c resumes", k.Transfer, resume("h:detached:0", "c:x:4", m30), done, done, "c:x:4#1=1h30m0s |")
	b.Does("c releases", k.Release, as("c:x:4", 0, 0), done, gone, "free |")
	b.Takes("a acquires last", k.Acquire, as("a:x:8", 1, m30), done, old, "a:x:8#1=30m0s |")
}

func TestFairAcquireAppliesItsBatch(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	tickets := func(seqs ...int) (list []lock.TicketArgs) {
		for _, seq := range seqs {
			list = append(list, lock.TicketArgs{ID: fmt.Sprint("a:x:", seq), Timeout: 100 * unit})
		}
		return list
	}
	seq := 100
	var place any // of the last attempt, if it was refused
	attempt := func(first int, batch lock.TicketBatch) []any {
		seq++
		a := lock.Args{HolderID: fmt.Sprint("a:x:", seq), Ticket: tickets(first)[0], Batch: batch, Lease: 30 * unit, HeartbeatTimeout: 60 * unit}
		reply := b.Send(b.kind.Acquire, a, time.Hour).([]any)
		place = reply[len(reply)-1]
		return slices.Concat(reply[:1], reply[4:6]) // the code, the head and the missing tickets
	}
	busy := func(head string, missing ...any) []any {
		return []any{int64(scripttest.Taken), head, append([]any{}, missing...)}
	}

	b.Run(b.kind.Acquire, as("h:x:1", 1, 30*unit), time.Hour)
	require.Equal(t, busy(""), attempt(1, lock.TicketBatch{Join: tickets(1, 2, 3)}))
	b.Run(b.kind.Acquire, queueArgs("b:x:1", 2, 30*unit, 20*unit), time.Hour)
	require.Equal(t, busy(""), attempt(1, lock.TicketBatch{Join: tickets(3, 4, 5)}), "3 keeps its position")
	require.EqualValues(t, 1, place)
	require.Equal(t, busy(""), attempt(4, lock.TicketBatch{}))
	require.EqualValues(t, 5, place)
	require.Equal(t, "h:x:1#1=30m0s | a:x:1+130 a:x:2+230 a:x:3+330 b:x:1+350 a:x:4+450 a:x:5+550", b.Look())

	require.Equal(t, busy("", "a:x:9"), attempt(2, lock.TicketBatch{Remove: tickets(1), Refresh: tickets(3, 9), Leave: tickets(4)}))
	require.Equal(t, "h:x:1#1=30m0s | a:x:2+130 a:x:3+230 b:x:1+250 a:x:5+350", b.Look())

	b.Run(b.kind.Release, as("h:x:1", 0, 0), time.Hour)
	require.Equal(t, busy("a:x:2"), attempt(5, lock.TicketBatch{}))
	require.Equal(t, busy("a:x:2", "a:x:1"), attempt(1, lock.TicketBatch{}), "only Join adds a ticket")
	granted := attempt(2, lock.TicketBatch{Join: tickets(6), Leave: tickets(2, 3)})
	require.EqualValues(t, scripttest.Done, granted[0], "a ticket that leaves gets its last attempt")
	require.Equal(t, "a:x:107#1=30m0s | b:x:1+50 a:x:5+150 a:x:6+250", b.Look())

	b.Run(b.kind.Queue.Dequeue, lock.Args{HolderID: "a:x:200", CurrentHolderID: "a:x:107", Batch: lock.TicketBatch{Remove: tickets(5, 6)}}, time.Hour)
	require.Equal(t, "a:x:107#1=30m0s | b:x:1+50", b.Look())
}

func TestFairAcquireRequeuesItsTicket(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	requeue := func(ticket string, seq int, wait time.Duration) string {
		a := queueArgs(ticket, seq, 30*unit, wait)
		a.Batch = lock.TicketBatch{Requeue: true}
		b.Run(b.kind.Acquire, a, time.Hour)
		return b.Look()
	}
	b.Run(b.kind.Acquire, as("h:x:1", 1, 30*unit), time.Hour)
	b.Run(b.kind.Acquire, queueArgs("a:x:1", 2, 30*unit, 100*unit), time.Hour)
	b.Run(b.kind.Acquire, queueArgs("b:x:1", 2, 30*unit, 20*unit), time.Hour)
	require.Equal(t, "h:x:1#1=30m0s | b:x:1+50 a:x:1+150", requeue("a:x:1", 3, 100*unit))
	require.Equal(t, "h:x:1#1=30m0s | b:x:1+50 a:x:1+150", requeue("a:x:1", 3, 100*unit), "a duplicate")
	require.Equal(t, "h:x:1#1=30m0s | b:x:1+50 a:x:1+150", requeue("c:x:1", 2, 100*unit), "only Join adds a ticket")
	b.Run(b.kind.Release, as("h:x:1", 0, 0), time.Hour)
	require.Equal(t, "b:x:3#1=30m0s | a:x:1+130", requeue("b:x:1", 3, 20*unit), "the attempt comes first")
}

// The first attempt after their heartbeats have expired removes all dead waiters, and the tickets behind them move up.
func TestFairAcquireRemovesDeadWaitersTogether(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	b.Run(b.kind.Acquire, as("h:x:1", 1, 30*unit), time.Hour)
	for _, ticket := range []string{"dead:x:1", "a:x:1", "dead:x:2", "dead:x:3", "b:x:1"} {
		b.Run(b.kind.Acquire, queueArgs(ticket, 9, 30*unit, 100*unit), time.Hour)
	}
	for _, ticket := range []string{"dead:x:1", "dead:x:2", "dead:x:3"} {
		require.NoError(t, b.Redis.ZAdd(t.Context(), b.alive, redis.Z{Score: 1, Member: ticket}).Err())
	}
	b.Run(b.kind.Acquire, queueArgs("b:x:1", 10, 30*unit, 100*unit), time.Hour)
	require.Equal(t, "h:x:1#1=30m0s | a:x:1+130 b:x:1+230", b.Look())
}

// addJava adds a waiter of Redisson, with the times until its ticket and its heartbeat expire. 0 is for no heartbeat.
func (b *fairBench) addJava(ticket string, expiry, heartbeat time.Duration) {
	b.T.Helper()
	ctx := b.T.Context()
	in := func(d time.Duration) redis.Z {
		return redis.Z{Score: float64(b.Now().Add(d).UnixMilli()), Member: ticket}
	}
	require.NoError(b.T, b.Redis.RPush(ctx, b.queue, ticket).Err())
	require.NoError(b.T, b.Redis.ZAdd(ctx, b.timeout, in(expiry)).Err())
	if heartbeat != 0 {
		require.NoError(b.T, b.Redis.ZAdd(ctx, b.shared, in(heartbeat)).Err())
	}
}

func TestFairAcquireJudgesRedissonByItsHeartbeat(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	for name, tc := range map[string]struct {
		expiry, heartbeat time.Duration
		want              string
	}{
		"alive":                   {-m30, m30, "free | java:1+-30 a:x:1+30"},
		"dead":                    {m30, -m30, "a:x:2#1=30m0s |"},
		"alive, before 4.9.0":     {m30, 0, "free | java:1+30 a:x:1+60"},
		"timed out, before 4.9.0": {-m30, 0, "a:x:2#1=30m0s |"},
	} {
		b.Clear()
		b.addJava("java:1", tc.expiry, tc.heartbeat)
		for range 2 {
			b.Run(b.kind.Acquire, queueArgs("a:x:1", 2, m30, m30), m60)
			require.Equal(t, tc.want, b.Look(), name)
		}
	}
}

// Nobody listens for java:2, so the waiter with the latest heartbeat is woken too.
func TestFairReleaseWakesALiveRedissonWaiter(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	holder := as("h:x:1", 1, m30)
	for name, release := range map[string]func(){
		"release": func() { b.Run(b.kind.Release, holder, m60) },
		"force":   func() { b.Run(b.kind.ForceRelease, force(holder.HolderID), m60) },
	} {
		b.Clear()
		b.Run(b.kind.Acquire, holder, m60)
		b.addJava("java:1", m30, -m30)
		b.addJava("java:2", m60, m30)
		b.addJava("java:3", m90, m60)
		const prefix = "channel:"
		sub := b.Redis.Subscribe(t.Context(), prefix+"java:1", prefix+"java:3", prefix+"end")
		for range 3 {
			_, err := sub.Receive(t.Context())
			require.NoError(t, err)
		}
		release()
		require.NoError(t, b.Redis.Publish(t.Context(), prefix+"end", "").Err())
		for _, want := range []string{"java:3", "end"} {
			require.Equal(t, prefix+want, redistest.Receive(t, sub.Channel(), "a message").Channel, name)
		}
		require.NoError(t, sub.Close())
	}
}

// A heartbeat recreates Redisson's key, for example after the ACL has been changed to allow it.
func TestFairHeartbeatGivesRedissonsKeyAnExpiry(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	b.Run(b.kind.Acquire, as("h:x:1", 1, m30), m60)
	for seq := range 2 {
		require.NoError(t, b.Redis.Del(t.Context(), b.shared).Err())
		b.Run(b.kind.Acquire, queueArgs("a:x:1", 2+seq, m30, m90), m60)
		require.Equal(t, "h:x:1#1=30m0s | a:x:1+120", b.Look())
	}
}

// Redisson would remove a ticket that has expired, so the heartbeat of a live waiter postpones it and all later ones.
func TestFairAcquireExtendsATicketThatExpiresSoon(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	b.Run(b.kind.Acquire, as("h:x:1", 1, 30*unit), time.Hour)
	for i, ticket := range []string{"a:x:1", "b:x:1"} {
		b.Run(b.kind.Acquire, queueArgs(ticket, 2, 30*unit, 100*unit), time.Hour)
		expiry := b.Now().Add(time.Duration(10+100*i) * unit)
		require.NoError(t, b.Redis.ZAdd(t.Context(), b.timeout, redis.Z{Score: float64(expiry.UnixMilli()), Member: ticket}).Err())
	}
	b.Run(b.kind.Acquire, queueArgs("a:x:1", 3, 30*unit, 100*unit), time.Hour)
	require.Equal(t, "h:x:1#1=30m0s | a:x:1+130 b:x:1+230", b.Look())
}

// A delayed acquire holds a free lock only until its deadline, and writes nothing after it.
func TestDelayedFairAcquireExpiresAtItsDeadline(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	require.EqualValues(t, scripttest.Late, b.Run(b.kind.Acquire, queueArgs("a:x:1", 2, m120, m60), 0)[0])
	require.Equal(t, "free |", b.Look())
	require.EqualValues(t, scripttest.Done, b.Run(b.kind.Acquire, queueArgs("a:x:1", 2, m120, m60), m30)[0])
	require.EqualValues(t, scripttest.Late, b.Run(b.kind.Acquire, queueArgs("b:x:1", 2, m120, m60), 0)[0])
	require.Equal(t, "a:x:2#1=30m0s |", b.Look())
}

// The short reply can't report missing tickets, and the early grant adds no tickets.
func TestFairAcquireReturnsTheTimeOnlyWithoutAQueue(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	type list = []lock.TicketArgs
	own, other := lock.TicketArgs{ID: "a:x:1", Timeout: 100 * unit}, lock.TicketArgs{ID: "a:y:2", Timeout: 100 * unit}
	for name, tc := range map[string]struct {
		ticket  lock.TicketArgs
		batch   lock.TicketBatch
		missing []any // nil: the reply is the time
		queue   string
	}{
		"no ticket":            {},
		"its ticket joins":     {ticket: own, batch: lock.TicketBatch{Join: list{own}}},
		"another is removed":   {ticket: own, batch: lock.TicketBatch{Remove: list{other}}},
		"another joins":        {ticket: own, batch: lock.TicketBatch{Join: list{other}}, missing: []any{}, queue: " a:y:2+130"},
		"both join":            {ticket: own, batch: lock.TicketBatch{Join: list{own, other}}, missing: []any{}, queue: " a:y:2+130"},
		"another is refreshed": {ticket: own, batch: lock.TicketBatch{Refresh: list{other}}, missing: []any{other.ID}},
	} {
		b.Clear()
		a := lock.Args{HolderID: "a:x:3", Ticket: tc.ticket, Batch: tc.batch, Lease: m30, HeartbeatTimeout: m60}
		before := b.Now().UnixMilli()
		if reply := b.Send(b.kind.Acquire, a, m60); tc.missing == nil {
			require.GreaterOrEqual(t, reply, before, name)
			require.LessOrEqual(t, reply, b.Now().UnixMilli(), name)
		} else {
			require.IsType(t, []any{}, reply, name)
			require.Equal(t, tc.missing, reply.([]any)[5], name)
		}
		require.Equal(t, "a:x:3#1=30m0s |"+tc.queue, b.Look(), name)
		require.EqualValues(t, scripttest.Old, b.Run(b.kind.Acquire, a, m60)[0], name)
		require.Equal(t, "a:x:3#1=30m0s |"+tc.queue, b.Look(), name)

		require.Equal(t, int64(0), b.Send(b.kind.Release, a, m60), name)
		require.EqualValues(t, scripttest.Gone, b.Run(b.kind.Release, a, m60)[0], name)
	}
}

func TestFairAcquireRespectsAQueueThatLostAKey(t *testing.T) {
	t.Parallel()
	b := newFairBench(t)
	for _, lost := range []string{b.queue, b.timeout} {
		b.Clear()
		b.Run(b.kind.Acquire, as("h:x:1", 1, m30), m60)
		b.Run(b.kind.Acquire, queueArgs("a:x:1", 2, m30, m30), m60)
		require.NoError(t, b.Redis.Del(t.Context(), b.Key, lost).Err())
		for range 2 {
			require.EqualValues(t, scripttest.Taken, b.Run(b.kind.Acquire, queueArgs("b:x:1", 2, m30, m30), m60)[0], lost)
			require.Equal(t, "free | a:x:1+60 b:x:1+90", b.Look(), lost)
		}
	}
}
