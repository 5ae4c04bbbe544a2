package redisson_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Waiters of both sides acquire in strict arrival order.
func TestFairQueueOfBothSides(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		rdb := server.Client(t)
		name := t.Name()
		first, err := c.FairLock(name).Lock(t.Context())
		require.NoError(t, err)

		const waiters = 12
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		served := make(chan int, waiters)
		for i := range waiters {
			if i%2 == 0 {
				theirs := j.Owner(t, fmt.Sprint("java", i)).Object("FairLock", name)
				got := theirs.Call("lock")
				wg.Go(func() {
					select {
					case <-got.Done():
						served <- i
						theirs.Call("unlock")
					case <-ctx.Done():
					}
				})
			} else {
				wg.Go(func() {
					h, err := c.FairLock(name).Lock(ctx)
					if err == nil {
						served <- i
						err = h.Unlock(context.Background())
					}
					if err != nil {
						t.Errorf("Go waiter %d: %v", i, err)
					}
				})
			}
			redistest.Eventually(t, func() bool {
				return rdb.LLen(t.Context(), "redisson_lock_queue:{"+name+"}").Val() == int64(i+1)
			}, "waiter %d is in the queue", i)
		}
		require.NoError(t, first.Unlock(t.Context()))
		for i := range waiters {
			require.Equal(t, i, redistest.Receive(t, served, "the queue advances"))
		}
		redistest.Eventually(t, func() bool { return rdb.Exists(t.Context(), name).Val() == 0 }, "all gave it back")
	})
}

// A JVM that dies in the queue is skipped once its heartbeat expires or, before 4.9.0, its ticket.
func TestFairQueuePassesADeadJVM(t *testing.T) {
	for _, version := range selected(newest, older) {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			victim := redisson.Start(t, home, alone(version))
			c, _ := connect(t)
			rdb := server.Client(t)
			first, err := c.FairLock(t.Name()).Lock(t.Context())
			require.NoError(t, err)
			dead := victim.Owner(t, "a").Field()
			victim.Owner(t, "a").Object("FairLock", t.Name()).Call("lock")
			redistest.Eventually(t, func() bool {
				return rdb.LLen(t.Context(), "redisson_lock_queue:{"+t.Name()+"}").Val() == 1
			}, "Java is in the queue")
			got := async(func() (*holdfast.Hold, error) { return c.FairLock(t.Name()).Lock(t.Context()) })
			redistest.Eventually(t, func() bool {
				return rdb.LLen(t.Context(), "redisson_lock_queue:{"+t.Name()+"}").Val() == 2
			}, "Go is queued behind it")
			victim.Kill()
			now, err := rdb.Time(t.Context()).Result()
			require.NoError(t, err)
			ticket := redis.Z{Member: dead, Score: float64(now.Add(time.Second).UnixMilli())}
			key := "redisson_lock_timeout:{" + t.Name() + "}"
			if version == newest {
				key = "redisson_lock_alive:{" + t.Name() + "}"
			}
			require.Zero(t, rdb.ZAdd(t.Context(), key, ticket).Val(), "Java has no ticket")
			require.NoError(t, first.Unlock(t.Context()))
			require.NoError(t, receive(t, got, "Go passes the dead JVM").hold.Unlock(t.Context()))
		})
	}
}

// A fairScene is a fair lock that a Go client holds, beside a JVM of the newest version.
type fairScene struct {
	*testing.T
	rdb                    *redis.Client
	jvm                    *redisson.JVM
	client                 *holdfast.Client
	hold                   *holdfast.Hold
	queue, timeout, shared string
}

func newFairScene(t *testing.T) fairScene {
	t.Parallel()
	tag := ":{" + t.Name() + "}"
	s := fairScene{
		T: t, rdb: server.Client(t), jvm: redisson.Start(t, home, alone(newest)),
		queue: "redisson_lock_queue" + tag, timeout: "redisson_lock_timeout" + tag, shared: "redisson_lock_alive" + tag,
	}
	s.client, _ = connect(t)
	var err error
	s.hold, err = s.client.FairLock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	return s
}

// awaitTicket waits until the queue has n tickets, and returns the last.
func (s fairScene) awaitTicket(n int64) string {
	s.Helper()
	redistest.Eventually(s, func() bool { return s.rdb.LLen(s.Context(), s.queue).Val() == n }, "%d are in the queue", n)
	return s.rdb.LIndex(s.Context(), s.queue, -1).Val()
}

// queueJava adds a Java thread as the nth waiter, and returns once it sleeps.
func (s fairScene) queueJava(n int64) (ticket string, lock *redisson.Object, got *redisson.Future) {
	s.Helper()
	owner := s.jvm.Owner(s, fmt.Sprint(n))
	lock = owner.Object("FairLock", s.Name())
	got = lock.Call("lock")
	ticket = s.awaitTicket(n)
	awaitParked(s.T, owner)
	return ticket, lock, got
}

// expireIn changes the time of a ticket in a sorted set, which must have it.
func (s fairScene) expireIn(key, ticket string, d time.Duration) {
	s.Helper()
	now, err := s.rdb.Time(s.Context()).Result()
	require.NoError(s, err)
	require.Zero(s, s.rdb.ZAdd(s.Context(), key, redis.Z{Member: ticket, Score: float64(now.Add(d).UnixMilli())}).Val(), "%s lacks the ticket", key)
}

// The watchdog gives all waiting threads the same expiry, yet each grant in Java takes five minutes off every ticket. So
// a ticket behind two threads expires before its turn, and only its heartbeat keeps it.
func TestJavaDoesNotOvertakeALiveGoWaiter(t *testing.T) {
	s := newFairScene(t)
	require.NoError(t, s.rdb.Persist(t.Context(), t.Name()).Err()) // the lease would postpone Go's ticket
	first, firstLock, firstGot := s.queueJava(1)
	second, secondLock, secondGot := s.queueJava(2)
	for _, ticket := range []string{first, second} {
		s.expireIn(s.timeout, ticket, 330*time.Second)
	}
	got := async(func() (*holdfast.Hold, error) {
		return s.client.FairLock(t.Name()).TryLock(t.Context(), holdfast.Wait(2*time.Minute))
	})
	s.awaitTicket(3)
	_, lastLock, lastGot := s.queueJava(4)

	require.NoError(t, s.hold.Unlock(t.Context()))
	firstGot.OK()
	firstLock.Call("unlock").OK()
	secondGot.OK()
	secondLock.Call("unlock").OK()
	select {
	case <-lastGot.Done():
		require.Fail(t, "the last thread has overtaken Go")
	case r := <-got:
		require.NoError(t, r.err)
		require.NoError(t, r.hold.Unlock(t.Context()))
	}
	lastGot.OK()
	lastLock.Call("unlock").OK()
}

// The same grants make the ticket of a Java thread expire.
func TestGoDoesNotOvertakeALiveJavaWaiter(t *testing.T) {
	s := newFairScene(t)
	ticket, lock, got := s.queueJava(1)
	s.expireIn(s.timeout, ticket, -time.Minute)
	other, _ := connect(t)
	_, err := other.FairLock(t.Name()).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.Equal(t, []string{ticket}, s.rdb.LRange(t.Context(), s.queue, 0, -1).Val())
	info, err := other.Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	require.True(t, info.Queue[0].Alive)
	require.NoError(t, s.hold.Unlock(t.Context()))
	got.OK()
	lock.Call("unlock").OK()
}

func TestGoSkipsAJavaWaiterWhoseHeartbeatHasExpired(t *testing.T) {
	s := newFairScene(t)
	ticket, _, _ := s.queueJava(1)
	s.jvm.Kill()
	s.expireIn(s.shared, ticket, -time.Second)
	require.NoError(t, s.hold.Unlock(t.Context()))
	h, err := s.client.FairLock(t.Name()).TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	require.Zero(t, s.rdb.Exists(t.Context(), t.Name(), s.queue, s.timeout, s.shared).Val())
}

// The Go waiter still counts as alive at the release, and only a message can wake the Java thread.
func TestJavaSkipsAGoWaiterWhoseHeartbeatHasExpired(t *testing.T) {
	s := newFairScene(t)
	link := server.Client(t)
	victim := clienttest.New(t, link)
	async(func() (*holdfast.Hold, error) { return victim.FairLock(t.Name()).Lock(t.Context()) })
	ticket := s.awaitTicket(1)
	channel := "redisson_lock__channel:{" + t.Name() + "}:" + ticket
	listening(t, s.rdb, channel, 1)
	_, lock, got := s.queueJava(2)
	require.NoError(t, link.Close())
	listening(t, s.rdb, channel, 0)
	s.expireIn(s.shared, ticket, time.Second)
	require.NoError(t, s.hold.Unlock(t.Context()))
	got.OK()
	lock.Call("unlock").OK()
	require.Zero(t, s.rdb.Exists(t.Context(), s.queue, s.timeout, s.shared).Val())
}
