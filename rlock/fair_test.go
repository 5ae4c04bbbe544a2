package rlock_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// fairQueue inspects the queue of one fair lock.
type fairQueue struct {
	t    testing.TB
	rdb  *redis.Client
	name string
}

func newFairQueue(t testing.TB) *fairQueue {
	return &fairQueue{t, rlock.Redis(t), t.Name()}
}

func (l *fairQueue) queue() string   { return "redisson_lock_queue:{" + l.name + "}" }
func (l *fairQueue) timeout() string { return "redisson_lock_timeout:{" + l.name + "}" }
func (l *fairQueue) alive() string   { return "{" + l.name + "}:holdfast:alive" }
func (l *fairQueue) shared() string  { return "redisson_lock_alive:{" + l.name + "}" }

// owners returns the waiters in queue order, as <client>:<owner> without the sequence number.
func (l *fairQueue) owners() []string {
	l.t.Helper()
	tickets, err := l.rdb.LRange(context.Background(), l.queue(), 0, -1).Result()
	require.NoError(l.t, err)
	for i, ticket := range tickets {
		tickets[i] = ticket[:strings.LastIndexByte(ticket, ':')]
	}
	return tickets
}

// await blocks until the queue has n waiters.
func (l *fairQueue) await(n int) {
	l.t.Helper()
	redistest.Eventually(l.t, func() bool { return len(l.owners()) == n }, "%d in the queue", n)
}

// gone reports whether all keys of the queue have been deleted.
func (l *fairQueue) gone() bool {
	l.t.Helper()
	n, err := l.rdb.Exists(context.Background(), l.queue(), l.timeout(), l.alive(), l.shared()).Result()
	require.NoError(l.t, err)
	return n == 0
}

// order records the order in which waiters acquire a lock.
type order struct {
	mu   sync.Mutex
	got  []string
	wg   sync.WaitGroup
	test testing.TB
}

// wait starts a waiter. When it acquires the lock, it records that and unlocks.
func (o *order) wait(who string, l rlock.Locker) {
	o.wg.Go(func() {
		ctx, cancel := context.WithCancel(holdfast.WithOwnerID(o.test.Context(), who))
		defer time.AfterFunc(redistest.Hang, cancel).Stop() // a deadline would change the waiter's ticket
		h, err := l.Lock(ctx)
		if err != nil {
			o.test.Errorf("%s: %v", who, err)
			return
		}
		o.mu.Lock()
		o.got = append(o.got, who)
		o.mu.Unlock()
		if err := h.Unlock(ctx); err != nil {
			o.test.Errorf("%s: %v", who, err)
		}
	})
}

func held(t testing.TB, l rlock.Locker) *rlock.Hold {
	t.Helper()
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	return h
}

// Waiters of several clients acquire the lock in order of arrival. Each is notified separately.
func TestFairServesInOrder(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	clients := []*holdfast.Client{clienttest.Connect(t), clienttest.Connect(t), clienttest.Connect(t)}
	h := held(t, clients[0].FairLock(l.name))
	o := order{test: t}
	var want []string
	for i := range 12 {
		who := fmt.Sprint("w", i)
		want = append(want, who)
		o.wait(who, clients[i%3].FairLock(l.name))
		l.await(i + 1)
	}
	_, err := clients[1].FairLock(l.name).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.Len(t, l.owners(), 12, "a call that doesn't wait must not queue")
	require.NoError(t, h.Unlock(t.Context()))
	o.wg.Wait()
	require.Equal(t, want, o.got)
	require.True(t, l.gone())
	h, err = clients[1].FairLock(l.name).TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
}

func TestFairServesTheNextWaiterAfterForceUnlock(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	h, fair := held(t, clienttest.Connect(t).FairLock(l.name)), clienttest.Connect(t).FairLock(l.name)
	o := order{test: t}
	for i, who := range []string{"B", "C"} {
		o.wait(who, fair)
		l.await(i + 1)
	}
	opened, err := fair.ForceUnlock(t.Context())
	require.NoError(t, err)
	require.True(t, opened)
	o.wg.Wait()
	require.Equal(t, []string{"B", "C"}, o.got)
	require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
	require.True(t, l.gone())
}

// A waiter whose ticket has disappeared notices that, and joins the queue again.
func TestWaiterRequeuesAfterLosingItsTicket(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	c := clienttest.Connect(t, holdfast.WithFairTimeout(300*time.Millisecond))
	h := held(t, c.FairLock(l.name))
	o := order{test: t}
	for i, who := range []string{"B", "C"} {
		o.wait(who, c.FairLock(l.name))
		l.await(i + 1)
	}
	require.NoError(t, l.rdb.Del(t.Context(), l.queue(), l.timeout(), l.alive(), l.shared()).Err())
	l.await(2)
	require.NoError(t, h.Unlock(t.Context()))
	o.wg.Wait()
	require.ElementsMatch(t, []string{"B", "C"}, o.got)
	require.True(t, l.gone())
}

// An entry in the sorted set without one in the list doesn't block a free lock.
func TestOrphanedTicketDoesNotBlock(t *testing.T) {
	t.Parallel()
	redistest.For(t) // one server for all subtests
	for who, ticket := range map[string]string{"Redisson's": "java:57", "ours": "gone:x:1"} {
		for _, waits := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/waits=%v", who, waits), func(t *testing.T) {
				l := newFairQueue(t)
				c := clienttest.Connect(t)
				later := l.rdb.Time(t.Context()).Val().Add(redistest.Never)
				require.NoError(t, l.rdb.ZAdd(t.Context(), l.timeout(), redis.Z{Score: float64(later.UnixMilli()), Member: ticket}).Err())
				var opts []rlock.Option
				if waits {
					opts = append(opts, rlock.Wait(redistest.Hang))
				}
				h, err := c.FairLock(l.name).TryLock(t.Context(), opts...)
				require.NoError(t, err)
				require.NoError(t, h.Unlock(t.Context()))
				require.True(t, l.gone())
			})
		}
	}
}

// Plain and fair locks with the same name exclude each other. A key of another type is rejected.
func TestPlainAndFairExclude(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	c := clienttest.Connect(t)
	plain, fair := c.Lock(l.name), c.FairLock(l.name)
	for _, pair := range [][2]rlock.Locker{{plain, fair}, {fair, plain}} {
		h := held(t, pair[0])
		_, err := pair[1].TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.NoError(t, h.Unlock(t.Context()))
		require.True(t, l.gone())
	}
	require.NoError(t, l.rdb.Set(t.Context(), l.name, 3, 0).Err()) // a semaphore
	_, err := fair.TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = fair.Lock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.ErrorContains(t, err, l.name)
	require.Equal(t, "3", l.rdb.Get(t.Context(), l.name).Val())
	require.True(t, l.gone())

	// One of the queue's keys has another type.
	require.NoError(t, l.rdb.Del(t.Context(), l.name).Err())
	for _, key := range []string{l.queue(), l.timeout(), l.alive()} {
		require.NoError(t, l.rdb.Set(t.Context(), key, "x", 0).Err())
		h := held(t, plain)
		_, err = fair.Lock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, key)
		require.Equal(t, "x", l.rdb.Get(t.Context(), key).Val())
		require.NoError(t, h.Unlock(t.Context()))
		require.NoError(t, l.rdb.Del(t.Context(), key).Err())
		require.True(t, l.gone())

		h = held(t, fair)
		require.NoError(t, l.rdb.Set(t.Context(), key, "x", 0).Err())
		require.NoError(t, h.Unlock(t.Context()), "a held lock can still be released")
		require.NoError(t, l.rdb.Del(t.Context(), key).Err())
	}
}

// Concurrent calls of one explicit owner have one ticket each. When one acquires the lock, the others
// re-enter it, and their tickets are removed.
func TestFairCallsOfOneOwnerEnterTogether(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	c := clienttest.Connect(t)
	fair := c.FairLock(l.name)
	h := held(t, fair)
	owner := holdfast.WithOwner(t.Context())
	ctx, cancel := context.WithCancel(owner)
	gone, got := make(chan error, 1), make(chan *rlock.Hold, 2)
	go func() {
		_, err := fair.Lock(ctx)
		gone <- err
	}()
	l.await(1)
	for i := range 2 {
		go func() {
			h, err := fair.Lock(owner)
			if err != nil {
				t.Error(err)
			}
			got <- h
		}()
		l.await(2 + i)
	}
	stranger := order{test: t}
	stranger.wait("stranger", clienttest.Connect(t).FairLock(l.name))
	l.await(4)
	cancel()
	require.ErrorIs(t, redistest.Receive(t, gone, "the call returns"), context.Canceled)
	l.await(3)
	require.NoError(t, h.Unlock(t.Context()))
	first, second := redistest.Receive(t, got, "one call acquires"), redistest.Receive(t, got, "the other re-enters")
	n, err := fair.HoldCount(owner)
	require.NoError(t, err)
	require.Equal(t, 2, n)
	l.await(1) // the stranger
	require.NoError(t, first.Unlock(t.Context()))
	require.NoError(t, second.Unlock(t.Context()))
	stranger.wg.Wait()
	require.True(t, l.gone())
}
