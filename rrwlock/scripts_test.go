package rrwlock

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// The leases differ by more than a test's duration, so that a TTL shows which request set it.
const (
	m30, m60, m90, m120 = 30 * time.Minute, time.Hour, 90 * time.Minute, 2 * time.Hour
)

// newBench returns a bench whose state shows the mode, the holders with the TTL of their read holds,
// the lock's TTL, and the waiting writers and readers.
func newBench(t testing.TB) *scripttest.Scripts {
	b := scripttest.NewScripts(t, redistest.For(t).Client(t))
	b.Look = func() string {
		state := []string{scripttest.Free}
		if all := b.Redis.HGetAll(t.Context(), b.Key).Val(); len(all) > 0 {
			state = []string{all["mode"]}
			delete(all, "mode")
			for _, field := range slices.Sorted(maps.Keys(all)) {
				count, leaseKey := all[field], keys.Suffixed(b.Key, field+":rwlock_timeout:1")
				if holder, writes := strings.CutSuffix(field, ":write"); writes {
					count, leaseKey = count+"+"+cmp.Or(all[holder], "0"), b.Key
				} else if all[field+":write"] != "" {
					continue // a writer's read holds do not matter
				}
				ttl := b.TTL(leaseKey)
				state = append(state, fmt.Sprintf("%s#%s=%v", field, count, ttl))
			}
		}
		more := allKeys(b.Key)
		for _, key := range more[1:3] {
			state = append(state, "|")
			state = append(state, b.Redis.ZRange(t.Context(), key, 0, -1).Val()...)
		}
		return strings.Join(state, " ")
	}
	return b
}

// holding returns the arguments for a holder with these hold counts and leases.
func holding(holder string, reads int, readLease time.Duration, writes int, writeLease time.Duration) lock.Args {
	return lock.Args{
		HolderID: holder, Reads: reads, ReadLease: readLease, Writes: writes, WriteLease: writeLease,
		Lease: max(readLease, writeLease),
	}
}

// withSeq adds the sequence number of an update.
func withSeq(number uint64, s lock.Args) lock.Args {
	s.Seq = number
	return s
}

// withCurrent adds the holder ID under which the client already holds the lock.
func withCurrent(current string, s lock.Args) lock.Args {
	s.CurrentHolderID = current
	return s
}

// withTicket adds a waiter's ticket.
func withTicket(ticket string, s lock.Args) lock.Args {
	s.Ticket.ID, s.HeartbeatTimeout = ticket, time.Hour
	return s
}

// Clients a, b and c use one lock in both modes. Whichever duplicates arrive late, every holder keeps
// the lock and its lease, and nobody acquires it alongside a writer.
func TestDelayedDuplicatesDoNotAffectHolders(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const gone, done, taken, old = scripttest.Gone, scripttest.Done, scripttest.Taken, scripttest.Old
	r, w := readKind, writeKind
	b := newBench(t)
	b.Takes("a reads", r.Acquire, holding("a:x:1", 1, m30, 0, 0), done, old, "read a:x:1#1=30m0s | |")
	b.Does("a reads again", r.Update, withSeq(2, holding("a:x:1", 2, m120, 0, 0)), done, old, "read a:x:1#2=2h0m0s | |")
	b.Does("a releases the longer one", r.Update, withSeq(3, holding("a:x:1", 1, m60, 0, 0)), done, old, "read a:x:1#1=1h0m0s | |")
	b.Takes("b reads", r.Acquire, holding("b:x:1", 1, m90, 0, 0), done, old, "read a:x:1#1=1h0m0s b:x:1#1=1h30m0s | |")
	b.Takes("c can't write", w.Acquire, holding("c:x:1", 0, 0, 1, m120), taken, taken, "read a:x:1#1=1h0m0s b:x:1#1=1h30m0s | |")
	b.Does("c frees what it hasn't", w.Release, holding("c:x:1", 0, 0, 0, 0), gone, gone, "read a:x:1#1=1h0m0s b:x:1#1=1h30m0s | |")
	b.Does("b frees it", r.Release, holding("b:x:1", 0, 0, 0, 0), done, gone, "read a:x:1#1=1h0m0s | |")
	b.Does("a frees it", r.Release, holding("a:x:1", 0, 0, 0, 0), done, gone, "free | |")
	b.Takes("a writes", w.Acquire, holding("a:x:2", 0, 0, 1, m60), done, old, "write a:x:2:write#1+0=1h0m0s | |")
	b.Takes("b can't read", r.Acquire, holding("b:x:2", 1, m120, 0, 0), taken, taken, "write a:x:2:write#1+0=1h0m0s | |")
	b.Does("the writer reads", r.Update, withSeq(3, holding("a:x:2", 1, m30, 1, m60)), done, old, "write a:x:2:write#1+1=1h0m0s | |")
	b.Does("it goes on reading", w.Update, withSeq(4, holding("a:x:2", 1, m30, 0, 0)), done, old, "read a:x:2#1=30m0s | |")
	b.Takes("b reads beside it", r.Acquire, holding("b:x:3", 1, m60, 0, 0), done, old, "read a:x:2#1=30m0s b:x:3#1=1h0m0s | |")
	b.Takes("another of b reads, too", r.Acquire, withCurrent("b:x:3", holding("b:y:4", 2, m90, 0, 0)), done, old, "read a:x:2#1=30m0s b:x:3#2=1h30m0s | |")
	b.Takes("c waits to write", w.Acquire, withTicket("c:x:2", holding("c:x:3", 0, 0, 1, m30)), taken, taken, "read a:x:2#1=30m0s b:x:3#2=1h30m0s | c:x:2 |")
	b.Takes("d lets it go first", r.Acquire, withTicket("d:x:1", holding("d:x:2", 1, m30, 0, 0)), taken, taken, "read a:x:2#1=30m0s b:x:3#2=1h30m0s | c:x:2 | d:x:1")
	b.Does("b frees it", r.Release, holding("b:x:3", 0, 0, 0, 0), done, gone, "read a:x:2#1=30m0s | c:x:2 | d:x:1")
	b.Does("a is forced out", r.ForceRelease, lock.Args{Holders: []string{"a:x:2"}}, done, gone, "free | c:x:2 | d:x:1")
	b.Takes("c writes", w.Acquire, withTicket("c:x:2", holding("c:x:4", 0, 0, 1, m60)), done, old, "write c:x:4:write#1+0=1h0m0s | | d:x:1")
	b.Takes("c retries: the reply was lost", w.Acquire, withTicket("c:x:2", holding("c:x:5", 0, 0, 1, m30)), done, old, "write c:x:5:write#1+0=30m0s | | d:x:1")
	b.Does("c detaches", w.Transfer, lock.Args{HolderID: "c:x:5", ToHolderID: "h:detached:0", Writes: 1, WriteLease: m90}, done, done, "write h:detached:0:write#1+0=1h30m0s | | d:x:1")
	b.Does("a takes it up", w.Transfer, lock.Args{HolderID: "h:detached:0", ToHolderID: "a:x:3", Writes: 1, WriteLease: m60}, done, done, "write a:x:3:write#1+0=1h30m0s | | d:x:1")
	b.Does("d leaves", r.Queue.Dequeue, lock.Args{HolderID: "d:x:3", Batch: lock.TicketBatch{Remove: []lock.TicketArgs{{ID: "d:x:1"}}}}, done, gone, "write a:x:3:write#1+0=1h30m0s | |")
	b.Does("a frees it", w.Release, holding("a:x:3", 0, 0, 0, 0), done, gone, "free | |")
	b.Takes("a has the last word", r.Acquire, holding("a:x:4", 1, m30, 0, 0), done, old, "read a:x:4#1=30m0s | |")
}

// As strings, 9 would come after 10, and 99 after 100.
func TestSequenceNumbersAreComparedAsNumbers(t *testing.T) {
	t.Parallel()
	const done, gone, old = scripttest.Done, scripttest.Gone, scripttest.Old
	r, b := readKind, newBench(t)
	b.Takes("a reads", r.Acquire, holding("a:x:9", 1, m30, 0, 0), done, old, "read a:x:9#1=30m0s | |")
	b.Takes("a retries", r.Acquire, holding("a:x:10", 1, m60, 0, 0), done, old, "read a:x:10#1=1h0m0s | |")
	b.Does("an earlier release arrives", r.Release, holding("a:x:9", 0, 0, 0, 0), gone, gone, "read a:x:10#1=1h0m0s | |")
	b.Does("a reads again", r.Update, withSeq(99, holding("a:x:10", 2, m90, 0, 0)), done, old, "read a:x:10#2=1h30m0s | |")
	b.Does("and again", r.Update, withSeq(100, holding("a:x:10", 3, m120, 0, 0)), done, old, "read a:x:10#3=2h0m0s | |")
}

func TestShortReadLeaseKeepsTheLocksTTL(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	run := func(what string, call func(lock.Args) script.Call, args lock.Args) {
		t.Helper()
		require.EqualValues(t, scripttest.Done, b.Run(call, args, m120)[0], what)
		require.Equal(t, m90, b.TTL(b.Key), what)
	}
	run("a reads", readKind.Acquire, holding("a:x:1", 1, m90, 0, 0))
	run("b reads", readKind.Acquire, holding("b:x:1", 1, m30, 0, 0))
	run("b reads again", readKind.Update, withSeq(2, holding("b:x:1", 2, m30, 0, 0)))
	run("c reads", readKind.Acquire, holding("c:x:1", 1, m30, 0, 0))
	run("c detaches", readKind.Transfer, lock.Args{HolderID: "c:x:1", ToHolderID: "h:detached:0", Reads: 1, ReadLease: m30})
	run("b releases", readKind.Release, holding("b:x:1", 0, 0, 0, 0))

	b.Clear()
	run("a writes", writeKind.Acquire, holding("a:x:2", 0, 0, 1, m90))
	run("the writer reads", readKind.Update, withSeq(3, holding("a:x:2", 1, m30, 1, m60)))
}

// A delayed request arrives shortly before its deadline. Meanwhile a renewal has extended the lease,
// and the client relies on that.
func TestLateRequestDoesNotShortenAReadLease(t *testing.T) {
	t.Parallel()
	redistest.For(t) // one server for all subtests
	r, w := readKind, writeKind
	reader := holding("a:x:1", 1, m60, 0, 0)
	resume := lock.Args{HolderID: "h:detached:0", ToHolderID: "a:x:1", Reads: 2, ReadLease: m30, FirstSeq: 2}
	for name, tc := range map[string]struct {
		take, late   func(lock.Args) script.Call
		held, asked  lock.Args
		beside, want string // beside: another reader
	}{
		"keep": {take: r.Acquire, held: reader, late: r.Update, asked: withSeq(2, holding("a:x:1", 2, m60, 0, 0)), want: "read a:x:1#2=1h0m0s | |"},
		"take": {take: r.Acquire, held: reader, late: r.Acquire, asked: withCurrent("a:x:1", holding("a:y:2", 2, m60, 0, 0)), want: "read a:x:1#2=1h0m0s | |"},
		// A transfer has no sequence number, so it may be older than the request that set the longer lease.
		"pass": {take: r.Acquire, held: reader, beside: "h:detached:0", late: r.Transfer, asked: resume, want: "read a:x:1#2=1h0m0s | |"},
		// The reader relies on the expiry of the whole lock: its own key is gone.
		"downgrade": {take: w.Acquire, held: holding("a:x:1", 0, 0, 1, m60), late: w.Update, asked: withSeq(2, reader), want: "read a:x:1#1=1h0m0s | |"},
		"release of a longer hold": {
			take: r.Acquire, held: holding("a:x:1", 2, m120, 0, 0), late: r.Update, asked: withSeq(2, reader), want: "read a:x:1#1=1h0m0s | |",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			require.EqualValues(t, scripttest.Done, b.Run(tc.take, tc.held, 24*time.Hour)[0])
			if tc.beside != "" {
				require.EqualValues(t, scripttest.Done, b.Run(r.Acquire, holding(tc.beside, 1, m30, 0, 0), 24*time.Hour)[0])
			}
			require.EqualValues(t, scripttest.Done, b.Run(tc.late, tc.asked, 20*time.Minute)[0])
			require.Equal(t, tc.want, b.Look())
			require.Greater(t, b.Redis.PTTL(t.Context(), b.Key).Val(), 50*time.Minute, "expiry of the lock")
		})
	}
}

// A renewal extends only the holds of the given holder ID, and shortens none.
func TestRenewTouchesOnlyTheHolder(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	renew := func(holder string, lease time.Duration, held int64, leaves string) {
		t.Helper()
		for range 2 {
			reply := runner.New(b.Redis).Once(t.Context(), renewal.Call([]string{b.Key}, []string{holder}, lease))
			require.NoError(t, reply.Err)
			require.Equal(t, []any{held}, reply.Val)
			require.Equal(t, leaves, b.Look())
		}
	}
	renew("a:x:1", m90, 0, "free | |")
	b.Run(writeKind.Acquire, holding("a:x:1", 0, 0, 1, m30), m120)
	renew("b:x:1", m90, 0, "write a:x:1:write#1+0=30m0s | |")
	renew("a:x:1", m90, 1, "write a:x:1:write#1+0=1h30m0s | |")

	b.Clear()
	b.Run(readKind.Acquire, holding("a:x:2", 1, m30, 0, 0), m120)
	b.Run(readKind.Acquire, holding("b:x:1", 1, m30, 0, 0), m120)
	renew("a:x:2", m90, 1, "read a:x:2#1=1h30m0s b:x:1#1=30m0s | |")
	renew("a:x:2", m60, 1, "read a:x:2#1=1h30m0s b:x:1#1=30m0s | |")
	require.NoError(t, b.Redis.Del(t.Context(), keys.Suffixed(b.Key, "b:x:1:rwlock_timeout:1")).Err())
	renew("b:x:1", m120, 0, "read a:x:2#1=1h30m0s b:x:1#1=0s | |")
	require.Equal(t, m90, b.TTL(b.Key))
}

func TestRenewSucceedsAtMaxmemory(t *testing.T) {
	t.Parallel()
	for want, acquire := range map[string]func(b *scripttest.Scripts){
		"read a:x:1#1=1h30m0s | |":          func(b *scripttest.Scripts) { b.Run(readKind.Acquire, holding("a:x:1", 1, m30, 0, 0), m120) },
		"write a:x:1:write#1+0=1h30m0s | |": func(b *scripttest.Scripts) { b.Run(writeKind.Acquire, holding("a:x:1", 0, 0, 1, m30), m120) },
	} {
		b := newBench(t)
		acquire(b)
		require.NoError(t, b.Redis.ConfigSet(t.Context(), "maxmemory", "1").Err())
		require.ErrorContains(t, b.Redis.Incr(t.Context(), "other").Err(), "OOM")
		call := renewal.Call([]string{b.Key + "lost", b.Key}, []string{"a:x:1", "a:x:1"}, m90)
		reply := runner.New(b.Redis).Once(t.Context(), call)
		require.NoError(t, reply.Err)
		require.Equal(t, []any{int64(0), int64(1)}, reply.Val)
		require.Equal(t, want, b.Look())
		require.Equal(t, m90, b.TTL(b.Key))
		require.NoError(t, b.Redis.ConfigSet(t.Context(), "maxmemory", "0").Err())
		b.Clear()
	}
}

// Either set of tickets counts by itself, whether the lock is held or free.
func TestAcquireSeesEachSetOfTickets(t *testing.T) {
	t.Parallel()
	const gone, done, taken, old = scripttest.Gone, scripttest.Done, scripttest.Taken, scripttest.Old
	r, w, b := readKind, writeKind, newBench(t)
	for _, step := range []struct {
		what        string
		call        func(lock.Args) script.Call
		args        lock.Args
		code, again int64
		leaves      string
	}{
		{"a reads", r.Acquire, holding("a:x:1", 1, m30, 0, 0), done, old, "read a:x:1#1=30m0s | |"},
		{"b waits to write", w.Acquire, withTicket("b:x:1", holding("b:x:2", 0, 0, 1, m30)), taken, taken, "read a:x:1#1=30m0s | b:x:1 |"},
		{"c can't join a", r.Acquire, holding("c:x:1", 1, m30, 0, 0), taken, taken, "read a:x:1#1=30m0s | b:x:1 |"},
		{"a releases", r.Release, holding("a:x:1", 0, 0, 0, 0), done, gone, "free | b:x:1 |"},
		{"c can't overtake b", r.Acquire, holding("c:x:2", 1, m30, 0, 0), taken, taken, "free | b:x:1 |"},
		{"b writes", w.Acquire, withTicket("b:x:1", holding("b:x:3", 0, 0, 1, m30)), done, old, "write b:x:3:write#1+0=30m0s | |"},
		{"c waits to read", r.Acquire, withTicket("c:x:3", holding("c:x:4", 1, m30, 0, 0)), taken, taken, "write b:x:3:write#1+0=30m0s | | c:x:3"},
		// The second space precedes the marker of the read phase, which is an empty string.
		{"b releases", w.Release, holding("b:x:3", 0, 0, 0, 0), done, gone, "free | |  c:x:3"},
		{"c reads", r.Acquire, withTicket("c:x:3", holding("c:x:5", 1, m30, 0, 0)), done, old, "read c:x:5#1=30m0s | |"},
	} {
		for _, code := range []int64{step.code, step.again} {
			require.Equal(t, code, b.Run(step.call, step.args, m120)[0], step.what)
			require.Equal(t, step.leaves, b.Look(), step.what)
		}
	}
}

// The client computes its lease from the server's time, so the lock must last exactly as long as the client assumes.
func TestAcquireOfAFreeLockReturnsTheTime(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	reader, writer := holding("a:x:1", 1, m60, 0, 0), holding("a:x:1", 0, 0, 1, m60)
	for _, tc := range []struct {
		kind     *lock.Kind
		args     lock.Args
		deadline time.Duration
		leaves   string
	}{
		{readKind, reader, m120, "read a:x:1#1=1h0m0s | |"},
		{readKind, reader, m30, "read a:x:1#1=30m0s | |"},
		{writeKind, writer, m120, "write a:x:1:write#1+0=1h0m0s | |"},
		{writeKind, writer, m30, "write a:x:1:write#1+0=30m0s | |"},
	} {
		b.Clear()
		before := b.Now().UnixMilli()
		reply := b.Send(tc.kind.Acquire, tc.args, tc.deadline)
		require.GreaterOrEqual(t, reply, before, tc.leaves)
		require.LessOrEqual(t, reply, b.Now().UnixMilli(), tc.leaves)
		require.Equal(t, tc.leaves, b.Look())
		require.EqualValues(t, scripttest.Old, b.Run(tc.kind.Acquire, tc.args, tc.deadline)[0], tc.leaves)
		require.Equal(t, tc.leaves, b.Look(), "after a duplicate")
	}
}

func TestReleaseReturnsANumberOnlyOnSuccess(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	const gone, zero = int64(scripttest.Gone), int64(0)
	reader, writer := holding("a:x:1", 1, m60, 0, 0), holding("a:x:1", 0, 0, 1, m60)
	for name, tc := range map[string]struct {
		kind          *lock.Kind
		held          lock.Args
		reservedUntil int64
		expired       bool
		reply         any
		leaves        string
	}{
		"reader":                 {kind: readKind, held: reader, reply: zero, leaves: "free | |"},
		"writer":                 {kind: writeKind, held: writer, reply: zero, leaves: "free | |"},
		"expired reader":         {kind: readKind, held: reader, expired: true, reply: []any{gone, zero, zero, ""}, leaves: "free | |"},
		"after the minimum hold": {kind: writeKind, held: writer, reservedUntil: 1, reply: zero, leaves: "free | |"},
		"within the minimum hold": {
			kind: writeKind, held: writer, reservedUntil: b.Now().Add(m30).UnixMilli(), reply: zero, leaves: "write done.a:x:1:write#1+0=30m0s | |",
		},
	} {
		b.Clear()
		b.Run(tc.kind.Acquire, tc.held, m120)
		if tc.expired {
			require.NoError(t, b.Redis.Del(t.Context(), keys.Suffixed(b.Key, "a:x:1:rwlock_timeout:1")).Err())
		}
		for _, want := range []any{tc.reply, []any{gone, zero}} {
			require.Equal(t, want, b.Send(tc.kind.Release, lock.Args{HolderID: "a:x:1", ReservedUntil: tc.reservedUntil}, m120), name)
			require.Equal(t, tc.leaves, b.Look(), name)
		}
	}
}
