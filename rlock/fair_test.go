package rlock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	// prompt is how long an immediate event may take on a busy machine.
	prompt = 10 * time.Second
	// never is a lease that doesn't expire while a test runs.
	never = 10 * time.Minute
)

// connect returns a client of the test's server. It is closed when the test ends.
func connect(t testing.TB, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rlock.Redis(t), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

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
	n, err := l.rdb.Exists(context.Background(), l.queue(), l.timeout(), l.alive()).Result()
	require.NoError(l.t, err)
	return n == 0
}

// scores returns the time until each ticket expires.
func (l *fairQueue) scores() map[string]time.Duration {
	l.t.Helper()
	now, err := l.rdb.Time(context.Background()).Result()
	require.NoError(l.t, err)
	zs, err := l.rdb.ZRangeWithScores(context.Background(), l.timeout(), 0, -1).Result()
	require.NoError(l.t, err)
	scores := make(map[string]time.Duration)
	for _, z := range zs {
		scores[z.Member.(string)] = time.UnixMilli(int64(z.Score)).Sub(now)
	}
	return scores
}

// order records the order in which waiters acquire a lock.
type order struct {
	mu   sync.Mutex
	got  []string
	wg   sync.WaitGroup
	test testing.TB
}

// wait starts a waiter. When it acquires the lock, it records that and calls then, or Unlock if then is nil.
func (o *order) wait(who string, l rlock.Locker, then func(*rlock.Hold) error, opts ...rlock.Option) {
	o.wg.Go(func() {
		h, err := l.Lock(holdfast.WithOwnerID(context.Background(), who), opts...)
		if err != nil {
			o.test.Errorf("%s: %v", who, err)
			return
		}
		o.mu.Lock()
		o.got = append(o.got, who)
		o.mu.Unlock()
		if then == nil {
			then = func(h *rlock.Hold) error { return h.Unlock(context.Background()) }
		}
		if err := then(h); err != nil {
			o.test.Errorf("%s: %v", who, err)
		}
	})
}

func held(t testing.TB, l rlock.Locker, opts ...rlock.Option) *rlock.Hold {
	t.Helper()
	h, err := l.Lock(t.Context(), opts...)
	require.NoError(t, err)
	return h
}

// Waiters of several clients acquire the lock in order of arrival. Each is notified separately.
func TestFairServesInOrder(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	clients := []*holdfast.Client{connect(t), connect(t), connect(t)}
	h := held(t, clients[0].FairLock(l.name))
	o := order{test: t}
	var want []string
	for i := range 12 {
		who := fmt.Sprint("w", i)
		want = append(want, who)
		o.wait(who, clients[i%3].FairLock(l.name), nil)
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

// The holders never release the lock, and each next waiter acquires it when the lease expires.
func TestFairServesTheNextWaiterAfterExpiry(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	l := newFairQueue(t)
	c := connect(t)
	const lease = 600 * time.Millisecond
	held(t, c.FairLock(l.name), rlock.Lease(5*lease)) // long enough for all waiters to queue
	o := order{test: t}
	var mu sync.Mutex
	var starts []time.Time // of the leases
	for i, who := range []string{"B", "C", "D"} {
		o.wait(who, c.FairLock(l.name), func(*rlock.Hold) error {
			mu.Lock()
			defer mu.Unlock()
			starts = append(starts, time.Now())
			return nil
		}, rlock.Lease(lease))
		l.await(i + 1)
	}
	o.wg.Wait()
	require.Equal(t, []string{"B", "C", "D"}, o.got)
	for i := 1; i < len(starts); i++ {
		require.Less(t, starts[i].Sub(starts[i-1]), lease+2*time.Second, "the waiter needed a poll")
	}
	require.True(t, l.gone())
}

func TestFairServesTheNextWaiterAfterForceOrDelete(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(t *testing.T, l *fairQueue, c *holdfast.Client){
		"forced": func(t *testing.T, l *fairQueue, c *holdfast.Client) {
			opened, err := c.FairLock(l.name).ForceUnlock(t.Context())
			require.NoError(t, err)
			require.True(t, opened)
		},
		"deleted": func(t *testing.T, l *fairQueue, _ *holdfast.Client) {
			require.NoError(t, l.rdb.Del(t.Context(), l.name).Err())
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newFairQueue(t)
			holder, other := connect(t), connect(t, holdfast.WithPollFallback(500*time.Millisecond))
			h := held(t, holder.FairLock(l.name))
			o := order{test: t}
			for i, who := range []string{"B", "C"} {
				o.wait(who, other.FairLock(l.name), nil)
				l.await(i + 1)
			}
			open(t, l, other)
			o.wg.Wait()
			require.Equal(t, []string{"B", "C"}, o.got)
			require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
			require.True(t, l.gone())
		})
	}
}

// A waiter that times out or is canceled removes its ticket.
func TestTimeoutAndCancelLeaveNoTicket(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	c, other := connect(t), connect(t)
	h := held(t, c.FairLock(l.name))
	var wg sync.WaitGroup
	for i := range 2 {
		wg.Go(func() {
			_, err := other.FairLock(l.name).TryLock(context.Background(), rlock.Wait(time.Second))
			if !errors.Is(err, holdfast.ErrNotAcquired) {
				t.Error(err)
			}
		})
		l.await(i + 1)
	}
	ctx, cancel := context.WithCancel(t.Context())
	gone := make(chan error, 1)
	go func() {
		_, err := other.FairLock(l.name).Lock(ctx)
		gone <- err
	}()
	l.await(3)
	cancel()
	require.ErrorIs(t, <-gone, context.Canceled)
	wg.Wait()
	redistest.Eventually(t, l.gone, "all tickets are removed")
	require.NoError(t, h.Unlock(t.Context()))
	h, err := c.FairLock(l.name).TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	require.True(t, l.gone())
}

// A call that doesn't wait gets a busy reply at once. The same reply may also end a waiter of the same
// client that has just timed out. That waiter must still remove its ticket.
func TestTimeoutDuringTryLockLeavesNoTicket(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	h := held(t, connect(t).FairLock(l.name))
	fair := connect(t).FairLock(l.name)
	gone := make(chan error, 1)
	go func() {
		_, err := fair.TryLock(context.Background(), rlock.Wait(50*time.Millisecond))
		gone <- err
	}()
	for waits := true; waits; {
		_, err := fair.TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		select {
		case err := <-gone:
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			waits = false
		default:
		}
	}
	redistest.Eventually(t, l.gone, "its ticket is removed")
	require.NoError(t, h.Unlock(t.Context()))
}

// If a waiter is canceled just as it reaches the head of the queue, the next waiter is notified.
func TestCanceledHeadNotifiesTheNextWaiter(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	c := connect(t)
	for range 30 {
		h := held(t, c.FairLock(l.name))
		ctx, cancel := context.WithCancel(t.Context())
		gone := make(chan error, 1)
		go func() {
			h, err := c.FairLock(l.name).Lock(ctx)
			if err == nil {
				err = h.Unlock(context.Background())
			}
			gone <- err
		}()
		l.await(1)
		o := order{test: t}
		o.wait("next", c.FairLock(l.name), nil)
		l.await(2)
		go cancel()
		require.NoError(t, h.Unlock(t.Context()))
		if err := <-gone; err != nil {
			require.ErrorIs(t, err, context.Canceled)
		}
		start := time.Now()
		o.wg.Wait()
		require.Less(t, time.Since(start), 4*time.Second, "the waiter needed a poll")
		redistest.Eventually(t, l.gone, "nothing is left")
	}
}

// The expiry of tickets doesn't drift, however often waiters join the queue and time out.
func TestTicketExpiryDoesNotDrift(t *testing.T) {
	t.Parallel()
	const lease, fair, wait = 30 * time.Second, time.Second, 20 * time.Millisecond
	l := newFairQueue(t)
	c := connect(t, holdfast.WithLease(lease), holdfast.WithFairTimeout(fair))
	h := held(t, c.FairLock(l.name))
	timeUp := time.After(2 * time.Second)
	stop := make(chan struct{})
	var wg, loops sync.WaitGroup
	for range 3 {
		loops.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				_, err := c.FairLock(l.name).TryLock(context.Background(), rlock.Wait(wait))
				// Redis may not reply within such a short wait.
				if !errors.Is(err, holdfast.ErrNotAcquired) && !errors.Is(err, holdfast.ErrUnavailable) {
					t.Error(err)
				}
			}
		})
	}
	wg.Go(func() { // one waiter stays, and keeps extending its ticket
		h, err := c.FairLock(l.name).Lock(holdfast.WithOwnerID(context.Background(), "stays"))
		if err == nil {
			err = h.Unlock(context.Background())
		}
		if err != nil {
			t.Error(err)
		}
	})
	checks := 0
	for done := false; !done; checks++ {
		select {
		case <-timeUp:
			done = true
		case <-time.After(10 * time.Millisecond):
		}
		for owner, ttl := range l.scores() {
			// The limit is low enough to catch a hundred attempts that each add their own wait.
			require.Less(t, ttl, lease+20*fair, "%s: check %d", owner, checks)
		}
	}
	close(stop)
	loops.Wait()
	redistest.Eventually(t, func() bool { return len(l.owners()) == 1 }, "the others have gone")
	require.NoError(t, h.Unlock(t.Context()))
	wg.Wait()
	require.True(t, l.gone())
}

// A waiter that waits beyond its ticket timeout keeps its position, and so do those behind it.
func TestLiveWaitersKeepTheirTickets(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const fair = time.Second
	l := newFairQueue(t)
	clients := []*holdfast.Client{
		connect(t, holdfast.WithFairTimeout(fair)), connect(t, holdfast.WithFairTimeout(fair)),
	}
	h := held(t, clients[0].FairLock(l.name), rlock.Lease(time.Minute))
	// Without a TTL on the lock, the tickets' expiry depends on the waiters alone.
	require.NoError(t, l.rdb.Persist(t.Context(), l.name).Err())
	o := order{test: t}
	var want []string
	for i, who := range []string{"B", "C", "D"} {
		o.wait(who, clients[i%2].FairLock(l.name), nil)
		l.await(i + 1)
		want = append(want, clients[i%2].ID()+":"+who)
		// Wait longer than a Redisson waiter's ticket would last at this position.
		timeUp := time.After(fair*time.Duration(i+1) + fair/2)
		for waiting := true; waiting; {
			select {
			case <-timeUp:
				waiting = false
			case <-time.After(fair / 20):
			}
			require.Equal(t, want, l.owners())
			for owner, ttl := range l.scores() {
				require.Positive(t, ttl, "Redisson would drop %s", owner)
			}
		}
	}
	require.NoError(t, h.Unlock(t.Context()))
	o.wg.Wait()
	require.Equal(t, []string{"B", "C", "D"}, o.got)
	require.True(t, l.gone())
}

// A waiter whose ticket has disappeared notices that, and joins the queue again.
func TestWaiterRequeuesAfterLosingItsTicket(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	c := connect(t, holdfast.WithFairTimeout(300*time.Millisecond))
	h := held(t, c.FairLock(l.name))
	o := order{test: t}
	for i, who := range []string{"B", "C"} {
		o.wait(who, c.FairLock(l.name), nil)
		l.await(i + 1)
	}
	require.NoError(t, l.rdb.Del(t.Context(), l.queue(), l.timeout(), l.alive()).Err())
	l.await(2)
	require.NoError(t, h.Unlock(t.Context()))
	o.wg.Wait()
	require.ElementsMatch(t, []string{"B", "C"}, o.got)
	require.True(t, l.gone())
}

// An entry in the sorted set without one in the list doesn't block a free lock.
func TestOrphanedTicketDoesNotBlock(t *testing.T) {
	t.Parallel()
	for who, ticket := range map[string]string{"Redisson's": "java:57", "ours": "gone:x:1"} {
		for _, waits := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/waits=%v", who, waits), func(t *testing.T) {
				l := newFairQueue(t)
				c := connect(t)
				later := l.rdb.Time(t.Context()).Val().Add(never)
				require.NoError(t, l.rdb.ZAdd(t.Context(), l.timeout(), redis.Z{Score: float64(later.UnixMilli()), Member: ticket}).Err())
				var opts []rlock.Option
				if waits {
					opts = append(opts, rlock.Wait(prompt))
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
	c := connect(t, holdfast.WithPollFallback(200*time.Millisecond))
	plain, fair := c.Lock(l.name), c.FairLock(l.name)
	for _, pair := range [][2]rlock.Locker{{plain, fair}, {fair, plain}} {
		h := held(t, pair[0])
		requireBusy := func(opts ...rlock.Option) {
			t.Helper()
			require.ErrorIs(t, locktest.Answered(func() error {
				_, err := pair[1].TryLock(t.Context(), opts...)
				return err
			}), holdfast.ErrNotAcquired)
		}
		requireBusy()
		o := order{test: t}
		o.wait("other", pair[1], nil)
		requireBusy(rlock.Wait(50 * time.Millisecond))
		require.NoError(t, h.Unlock(t.Context()))
		o.wg.Wait()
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
	c := connect(t)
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
	stranger.wait("stranger", connect(t).FairLock(l.name), nil)
	l.await(4)
	cancel()
	require.ErrorIs(t, <-gone, context.Canceled)
	l.await(3)
	require.NoError(t, h.Unlock(t.Context()))
	first, second := <-got, <-got
	n, err := fair.HoldCount(owner)
	require.NoError(t, err)
	require.Equal(t, 2, n)
	l.await(1) // the stranger
	require.NoError(t, first.Unlock(t.Context()))
	require.NoError(t, second.Unlock(t.Context()))
	stranger.wg.Wait()
	require.True(t, l.gone())
}

// Close and Shutdown fail the waiters and remove their tickets.
func TestFairCloseLeavesNoTicket(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*holdfast.Client) error{
		"Close":    (*holdfast.Client).Close,
		"Shutdown": func(c *holdfast.Client) error { return c.Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newFairQueue(t)
			h := held(t, connect(t).FairLock(l.name))
			c, err := holdfast.Open(redistest.For(t).URL())
			require.NoError(t, err)
			var wg sync.WaitGroup
			for i := range 10 {
				wg.Go(func() {
					if _, err := c.FairLock(l.name).Lock(context.Background()); !errors.Is(err, holdfast.ErrClosed) {
						t.Errorf("%v", err)
					}
				})
				l.await(i + 1)
			}
			require.NoError(t, end(c))
			wg.Wait()
			require.True(t, l.gone())
			require.NoError(t, h.Unlock(t.Context()))
		})
	}
}
