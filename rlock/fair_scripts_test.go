package rlock

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// sec is a second of these tests, in which what is rounded to 10 of them may take
// as long as 5 on a slow machine.
const sec = 10 * time.Second

// fairBench is a bench with a queue.
type fairBench struct {
	*scripttest.Scripts
	kind                  *lock.Kind
	queue, timeout, alive string
}

func newFairBench(t testing.TB) *fairBench {
	b := &fairBench{Scripts: scripttest.NewScripts(t, server.Client(t)), kind: fairKind(5 * time.Minute)}
	keys := queueKeys(b.Key)
	b.queue, b.timeout, b.alive = keys[1], keys[2], keys[3]
	b.Look = b.look
	return b
}

// look tells who has the lock, for how long, and the queue with the times for which places are
// kept, in seconds, rounded to 10. It has to be the same in list, sorted set and, except for
// Redisson's waiters, private set.
func (b *fairBench) look() string {
	b.T.Helper()
	ctx := b.T.Context()
	state, now := free, b.Now()
	for holder, count := range b.Redis.HGetAll(ctx, b.Key).Val() { // one
		state = fmt.Sprintf("%s#%s=%v", holder, count, life(b.Redis, b.Key))
	}
	line := []string{state, "|"}
	owners := b.Redis.LRange(ctx, b.queue, 0, -1).Val()
	kept := b.Redis.ZRangeWithScores(ctx, b.timeout, 0, -1).Val()
	require.Len(b.T, kept, len(owners))
	for i, z := range kept {
		require.Equal(b.T, owners[i], z.Member)
		line = append(line, fmt.Sprintf("%s+%d", z.Member, time.UnixMilli(int64(z.Score)).Sub(now).Round(10*sec)/sec))
	}
	ours := slices.DeleteFunc(slices.Clone(owners), func(o string) bool { return strings.HasPrefix(o, "java") })
	live := b.Redis.ZRange(ctx, b.alive, 0, -1).Val()
	require.Equal(b.T, slices.Sorted(slices.Values(ours)), slices.Sorted(slices.Values(live)))
	if len(ours) > 0 {
		last := time.UnixMilli(int64(kept[len(kept)-1].Score))
		require.GreaterOrEqual(b.T, b.Redis.PTTL(ctx, b.alive).Val(), last.Sub(now), "the living are known as long as their places")
	}
	return strings.Join(line, " ")
}

// waits is how a waiter asks that stands at a place: by a number that is larger than all before.
func waits(place string, number int, lease, wait time.Duration) lock.Args {
	return lock.Args{HolderID: renumbered(place, number), TicketID: place, Lease: lease, TicketTimeout: wait, HeartbeatTimeout: 60 * sec}
}

// leaves is how one asks that gives up its place.
func leaves(place string, number int, wait time.Duration) lock.Args {
	return lock.Args{HolderID: renumbered(place, number), TicketID: place, TicketTimeout: wait}
}

func renumbered(holder string, number int) string {
	return fmt.Sprint(holder[:strings.LastIndexByte(holder, ':')+1], number)
}

// Clients a to d deal with one fair lock. What late copies of their takes change is who waits.
func TestFairScriptsLeaveHoldersAloneWhenTheyComeLate(t *testing.T) {
	const gone, done, taken, old = scripttest.Gone, scripttest.Done, scripttest.Taken, scripttest.Old
	b := newFairBench(t)
	k := b.kind
	const m5, m15, m50 = 5 * time.Minute, 15 * time.Minute, 50 * time.Minute
	b.Takes("a takes it", k.Acquire, waits("a:x:1", 2, m5, m50), done, old, "a:x:2#1=5m0s |")
	b.Takes("b waits", k.Acquire, waits("b:x:1", 2, m5, m50), taken, taken, "a:x:2#1=5m0s | b:x:1+330")
	b.Takes("c waits", k.Acquire, waits("c:x:1", 2, m5, 20*sec), taken, taken, "a:x:2#1=5m0s | b:x:1+330 c:x:1+350")
	beside := waits("a:y:3", 4, m5, 10*sec)
	beside.CurrentHolderID = "a:x:2"
	b.Takes("another of a waits", k.Acquire, beside, taken, taken, "a:x:2#1=5m0s | b:x:1+330 c:x:1+350 a:y:3+360")
	b.Takes("d comes by", k.Acquire, as("d:x:1", 1, m15), taken, taken, "a:x:2#1=5m0s | b:x:1+330 c:x:1+350 a:y:3+360")
	b.Does("d gives up what it hasn't", k.Queue.Dequeue, leaves("d:x:2", 3, m5), gone, gone, "a:x:2#1=5m0s | b:x:1+330 c:x:1+350 a:y:3+360")
	b.Does("c gives up", k.Queue.Dequeue, leaves("c:x:1", 3, 20*sec), done, gone, "a:x:2#1=5m0s | b:x:1+330 a:y:3+340")
	b.Does("a enters again", k.Update, as("a:x:2", 2, m15), done, done, "a:x:2#2=15m0s | b:x:1+330 a:y:3+340")
	b.Does("a frees it", k.Release, as("a:x:2", 0, 0), done, gone, "free | b:x:1+330 a:y:3+340")
	b.Takes("a is too early", k.Acquire, waits("a:y:3", 5, m5, 10*sec), taken, taken, "free | b:x:1+330 a:y:3+340")
	b.Takes("b gets it", k.Acquire, waits("b:x:1", 3, m5, m50), done, old, "b:x:3#1=5m0s | a:y:3+40")
	b.Does("b is forced out", k.ForceRelease, force("b:x:3"), done, gone, "free | a:y:3+40")
	b.Takes("a gets it", k.Acquire, waits("a:y:3", 6, m5, 10*sec), done, old, "a:y:6#1=5m0s |")
	b.Takes("a asks again: the answer was lost", k.Acquire, waits("a:y:3", 7, m15, 10*sec), done, old, "a:y:7#1=15m0s |")
	b.Does("a detaches", k.Transfer, pass("a:y:7", "h:detached:0", m5), done, done, "h:detached:0#1=15m0s |")
	b.Does("c takes it up", k.Transfer, takingUp("h:detached:0", "c:x:4", m5), done, done, "c:x:4#1=15m0s |")
	b.Does("c frees it", k.Release, as("c:x:4", 0, 0), done, gone, "free |")
	b.Takes("a has the last word", k.Acquire, as("a:x:8", 1, m5), done, old, "a:x:8#1=5m0s |")
}
