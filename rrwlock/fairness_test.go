package rrwlock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rrwlock"
)

// Readers that waited for a writer hold the lock together, not one after the other.
func TestWaitingReadersAcquireTogether(t *testing.T) {
	t.Parallel()
	c1, c2 := clienttest.Connect(t), clienttest.Connect(t)
	w := mustLock(t, c1.RWLock(t.Name()).Write(), as(t, "writer"))
	var calls []<-chan result
	for i := range 5 {
		c := c1
		if i > 2 {
			c = c2
		}
		calls = append(calls, locking(as(t, fmt.Sprint("reader", i)), c.RWLock(t.Name()).Read()))
	}
	waiting(t, redistest.For(t).Client(t), t.Name(), "readers", 2) // one ticket for each client
	unlock(t, w)
	var holds []*rrwlock.Hold
	for _, call := range calls {
		holds = append(holds, awaitHold(t, call, "a reader that waits for the others to unlock never acquires the lock"))
	}
	for _, h := range holds {
		require.NoError(t, h.Context().Err())
		unlock(t, h)
	}
	nothingLeft(t, redistest.For(t).Client(t), t.Name())
}

// A writer's ticket blocks new readers until it expires, but not those that hold the lock.
func TestTicketOfAWriterBlocksNewReaders(t *testing.T) {
	t.Parallel()
	l, rdb := clienttest.Connect(t).RWLock(t.Name()).Read(), redistest.For(t).Client(t)
	r := mustLock(t, l, as(t, "a"))
	expireAt := func(at time.Time) {
		ticket := redis.Z{Score: float64(at.UnixMilli()), Member: "other:1"}
		require.NoError(t, rdb.ZAdd(t.Context(), "{"+t.Name()+"}:holdfast:writers", ticket).Err())
	}
	now := rdb.Time(t.Context()).Val()
	expireAt(now.Add(redistest.Never))
	requireBusy(t, l, as(t, "b"))
	unlock(t, mustLock(t, l, as(t, "a")))
	expireAt(now)
	unlock(t, mustLock(t, l, as(t, "b")))
	unlock(t, r)
}
