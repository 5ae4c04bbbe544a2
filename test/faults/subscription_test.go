package faults

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// These tests cover the cost of subscriptions and their cleanup.

// unsubscribeTime is how soon a channel without waiters is unsubscribed: the promised second, plus slack for the machine.
const unsubscribeTime = 2 * time.Second

// subscribers returns the number of connections with subscriptions.
func subscribers(t *testing.T, rdb *redis.Client) int {
	t.Helper()
	list, err := rdb.Do(context.Background(), "client", "list", "type", "pubsub").Text()
	require.NoError(t, err)
	return strings.Count(list, "\n")
}

func channels(t *testing.T, rdb *redis.Client) int {
	t.Helper()
	names, err := rdb.PubSubChannels(context.Background(), "*").Result()
	require.NoError(t, err)
	return len(names)
}

// served returns how often a server ran a command, and how often it rejected it.
func served(t *testing.T, rdb *redis.Client, command string) (calls, rejected int) {
	t.Helper()
	info, err := rdb.Info(context.Background(), "commandstats").Result()
	require.NoError(t, err)
	m := regexp.MustCompile(`cmdstat_` + command + `:calls=(\d+),.*rejected_calls=(\d+)`).FindStringSubmatch(info)
	if m == nil {
		return 0, 0
	}
	calls, err = strconv.Atoi(m[1])
	require.NoError(t, err)
	rejected, err = strconv.Atoi(m[2])
	require.NoError(t, err)
	return calls, rejected
}

func TestNothingStaysSubscribed(t *testing.T) {
	redistest.Long(t)
	const names, batch = 2000, 500
	srv := redistest.Start(t)
	p1 := newParty(t, srv.Client(t), holdfast.WithLease(never))
	p2 := newParty(t, srv.Client(t), holdfast.WithPollFallback(noPolling))
	admin := srv.Client(t)
	key := func(i int) string { return fmt.Sprintf("n%d", i) }

	// The first wait starts the goroutines that last until Close.
	require.NoError(t, admin.HSet(t.Context(), "first", "ghost:1", 1).Err())
	require.ErrorIs(t, locktest.Answered(func() error {
		_, err := p2.Lock("first").TryLock(t.Context(), rlock.Wait(50*time.Millisecond))
		return err
	}), holdfast.ErrNotAcquired)
	eventually(t, "the first channel is gone", func() bool { return channels(t, admin) == 0 })
	idle := subscribers(t, admin)
	goroutines := runtime.NumGoroutine()

	for from := 0; from < names; from += batch {
		holds := make([]*rlock.Hold, batch)
		waiters := make([]<-chan outcome, batch)
		cancels := make([]context.CancelFunc, batch)
		for i := range batch {
			name := key(from + i)
			h, err := p1.Lock(name).Lock(t.Context())
			require.NoError(t, err)
			holds[i] = h
			ctx, cancel := context.WithCancel(t.Context())
			cancels[i] = cancel
			waiters[i] = begin(func() (*rlock.Hold, error) {
				if i%4 == 1 {
					return p2.Lock(name).TryLock(ctx, rlock.Wait(time.Second)) // among 500 waiters an attempt takes a while
				}
				return p2.Lock(name).Lock(ctx)
			})
		}
		if from/batch%2 == 0 { // else in whatever state they are
			eventually(t, "the remaining waiters are subscribed", func() bool { return channels(t, admin) >= batch*3/4 })
		}
		for i := range batch {
			switch i % 4 {
			case 0:
				require.NoError(t, holds[i].Unlock(t.Context()))
			case 2:
				cancels[i]()
			case 3: // the key is overwritten with another type
				require.NoError(t, admin.Set(t.Context(), key(from+i), "x", 0).Err())
				require.NoError(t, admin.Publish(t.Context(), channelOf(key(from+i)), "0").Err())
			}
		}
		for i, w := range waiters {
			v := ended(t, w, prompt)
			cancels[i]()
			switch i % 4 {
			case 0:
				require.NoError(t, v.err)
				require.NoError(t, v.hold.Unlock(t.Context()))
			case 1:
				require.ErrorIs(t, v.err, holdfast.ErrNotAcquired)
			case 2:
				require.ErrorIs(t, v.err, context.Canceled)
			case 3:
				require.ErrorIs(t, v.err, holdfast.ErrInvalid)
			}
		}
	}
	redistest.Eventually(t, func() bool { return channels(t, admin) == 0 }, "channels stay subscribed")
	require.Equal(t, idle, subscribers(t, admin))
	redistest.Eventually(t, func() bool { return runtime.NumGoroutine() <= goroutines+5 }, "goroutines are left")

	require.ErrorIs(t, locktest.Answered(func() error {
		_, err := p2.Lock("first").TryLock(t.Context(), rlock.Wait(50*time.Millisecond))
		return err
	}), holdfast.ErrNotAcquired)
	require.Zero(t, p2.log.count("connection lost"), p2.log)
}

// A wait whose subscription is never confirmed ends normally, and the next waiter on that name is still woken.
func TestTimedOutSubscriptionPoisonsNothing(t *testing.T) {
	redistest.Long(t)
	t.Parallel() // it waits for the hub to abandon the connection
	srv := redistest.Start(t)
	p := faultproxy.New(t, srv.Addr())
	p1 := newParty(t, srv.Client(t), holdfast.WithLease(never))
	p2 := newParty(t, srv.Client(t, through(p)), holdfast.WithPollFallback(noPolling))
	admin := srv.Client(t)
	a, err := p1.Lock("n").Lock(t.Context())
	require.NoError(t, err)
	fault := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: faultproxy.DropReply})
	b := ended(t, begin(func() (*rlock.Hold, error) {
		return p2.Lock("n").TryLock(t.Context(), rlock.Wait(2*time.Second))
	}), 2*time.Second+prompt)
	require.ErrorIs(t, b.err, holdfast.ErrNotAcquired)
	require.Equal(t, 1, fault.Hits())

	// From here on the link works.
	before := p2.replies.count()
	c := begin(func() (*rlock.Hold, error) { return p2.Lock("n").Lock(t.Context()) })
	redistest.Eventually(t, func() bool { return p2.replies.count() >= before+2 }, "not confirmed")
	waits(t, c)
	require.NoError(t, a.Unlock(t.Context()))
	v := granted(t, c, prompt)
	require.NoError(t, v.hold.Unlock(t.Context()))
	redistest.Eventually(t, func() bool { return channels(t, admin) == 0 }, "channels stay subscribed")
}

func TestOneConnectionForAllWaiters(t *testing.T) {
	redistest.Long(t)
	const names, each = 500, 4
	srv := redistest.Start(t)
	p1 := newParty(t, srv.Client(t), holdfast.WithLease(never))
	p2 := newParty(t, srv.Client(t))
	admin := srv.Client(t)
	var holds []*rlock.Hold
	for i := range names {
		h, err := p1.Lock(fmt.Sprint("n", i)).Lock(t.Context())
		require.NoError(t, err)
		holds = append(holds, h)
	}
	var waiters []<-chan outcome
	for i := range names * each {
		waiters = append(waiters, begin(func() (*rlock.Hold, error) {
			h, err := p2.Lock(fmt.Sprint("n", i%names)).TryLock(t.Context(), rlock.Wait(10*time.Second))
			if err == nil {
				err = h.Unlock(t.Context())
			}
			return h, err
		}))
	}
	eventually(t, "all names are listened to", func() bool { return channels(t, admin) == names })
	require.Equal(t, 1, subscribers(t, admin))
	eventually(t, "everybody sleeps", func() bool { return p2.replies.count() >= 2*names })
	for _, h := range holds {
		require.NoError(t, h.Unlock(t.Context()))
	}
	for _, w := range waiters {
		granted(t, w, 10*time.Second)
	}
	calls, _ := served(t, admin, "subscribe")
	// One SUBSCRIBE is in flight at a time, and the next one batches all names that arrived meanwhile. The batch
	// size depends on the machine.
	require.LessOrEqual(t, calls, names/4)
	require.LessOrEqual(t, p2.scripts(), 2*names+2*names*each+names*each/2)
	redistest.Eventually(t, func() bool { return channels(t, admin) == 0 }, "channels stay subscribed")
}

// A delayed subscription uses up the wait, but must not make a free lock appear busy.
func TestDelayedSubscriptionEndsWithAFinalAttempt(t *testing.T) {
	redistest.Long(t)
	for _, callers := range []int{1, 4} {
		t.Run(fmt.Sprint(callers, " callers"), func(t *testing.T) {
			t.Parallel()
			testDelayedSubscription(t, callers)
		})
	}
}

func testDelayedSubscription(t *testing.T, callers int) {
	const wait = 3 * time.Second
	p := faultproxy.New(t, redistest.For(t).Addr())
	p1 := newParty(t, redistest.For(t).Client(t), holdfast.WithLease(never))
	p2 := newParty(t, redistest.For(t).Client(t, through(p)), holdfast.WithPollFallback(noPolling))
	a, err := p1.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	gate := make(chan struct{})
	defer close(gate)
	fault := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.HoldRequest(gate)})
	var waiters []<-chan outcome
	for range callers {
		waiters = append(waiters, begin(func() (*rlock.Hold, error) {
			return p2.Lock(t.Name()).TryLock(t.Context(), rlock.Wait(wait))
		}))
	}
	happens(t, fault.Done(), "SUBSCRIBE")
	require.NoError(t, a.Unlock(t.Context())) // the waiter misses this message
	var got []*rlock.Hold
	for _, w := range waiters {
		v := ended(t, w, wait+prompt)
		// For later callers, the ticket is refreshed just before the first wait ends. That attempt may get the lock.
		if v.err != nil || callers == 1 {
			require.GreaterOrEqual(t, v.took, wait)
		}
		if v.err == nil {
			got = append(got, v.hold)
		} else {
			require.ErrorIs(t, v.err, holdfast.ErrNotAcquired)
		}
	}
	require.Len(t, got, 1, "a free lock was reported as busy")
	require.NoError(t, got[0].Unlock(t.Context()))
}

func TestPubSubNotAllowed(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const poll = 300 * time.Millisecond
	for what, c := range map[string]struct {
		rules []any
		mute  bool // PUBLISH is denied too
	}{
		"no channels":      {[]any{"+@all", "resetchannels"}, true},
		"no SUBSCRIBE":     {[]any{"+@all", "-subscribe", "allchannels"}, false},
		"no pub/sub group": {[]any{"+@all", "-@pubsub", "resetchannels"}, true},
	} {
		t.Run(what, func(t *testing.T) {
			srv := redistest.Start(t)
			admin := srv.Client(t)
			rules := append([]any{"acl", "setuser", "app", "reset", "on", ">secret", "allkeys"}, c.rules...)
			require.NoError(t, admin.Do(t.Context(), rules...).Err())
			as := func(o *redis.Options) { o.Username, o.Password = "app", "secret" }
			p1 := newParty(t, srv.Client(t, as), holdfast.WithLease(never), holdfast.WithPollFallback(noPolling))
			p2 := newParty(t, srv.Client(t, as), holdfast.WithPollFallback(poll))

			a, err := p1.Lock("n").Lock(t.Context())
			require.NoError(t, err)
			require.NoError(t, a.Unlock(t.Context()))
			require.False(t, exists(t, admin, "n"), "the notification's failure kept the lock")

			// A waiter in another process falls back to polling.
			a, err = p1.Lock("n").Lock(t.Context())
			require.NoError(t, err)
			b := begin(func() (*rlock.Hold, error) { return p2.Lock("n").Lock(t.Context()) })
			eventually(t, "the denied SUBSCRIBE is logged", func() bool { return p2.log.count("SUBSCRIBE was refused") > 0 })
			require.Contains(t, p2.log.String(), "NOPERM")
			before, start := p2.scripts(), time.Now()
			_, err = p2.Lock("n").TryLock(t.Context(), rlock.Wait(3*poll))
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			require.LessOrEqual(t, p2.scripts()-before, int(time.Since(start)/poll)+2, "it spins")
			require.NoError(t, a.Unlock(t.Context()))
			v := granted(t, b, poll+prompt)
			publishDenied := func() bool { return p1.log.count("PUBLISH is denied") > 0 }
			if c.mute {
				eventually(t, "the denied PUBLISH is logged", publishDenied)
			}
			require.Equal(t, c.mute, publishDenied(), p1.log)

			// A waiter in the same process is woken directly, without polling.
			d := begin(func() (*rlock.Hold, error) { return p1.Lock("n").Lock(t.Context()) })
			eventually(t, "the denied SUBSCRIBE is logged", func() bool { return p1.log.count("SUBSCRIBE was refused") > 0 })
			waits(t, d)
			opened, err := p1.Lock("n").ForceUnlock(t.Context())
			require.NoError(t, err)
			require.True(t, opened)
			w := granted(t, d, prompt)
			require.ErrorIs(t, v.hold.Unlock(t.Context()), holdfast.ErrLost)
			require.NoError(t, w.hold.Unlock(t.Context()))
			require.False(t, exists(t, admin, "n"))

			_, rejected := served(t, admin, "subscribe")
			require.LessOrEqual(t, rejected, 8, "SUBSCRIBE is sent again and again")
			require.LessOrEqual(t, p2.log.count("SUBSCRIBE was refused"), 4, "the log is flooded")
		})
	}
}

func TestWaitersDontStampede(t *testing.T) {
	redistest.Long(t)
	t.Parallel() // it waits
	const waiters, others = 400, 100
	srv := redistest.Start(t)
	p1 := newParty(t, srv.Client(t))
	p2 := newParty(t, srv.Client(t))
	p3 := newParty(t, srv.Client(t))
	clock := newParty(t, srv.Client(t))
	a, err := p1.Lock("n").Lock(t.Context())
	require.NoError(t, err)
	inside := 0 // guarded by the lock alone
	wait := func(p *party) <-chan outcome {
		return begin(func() (*rlock.Hold, error) {
			h, err := p.Lock("n").Lock(t.Context())
			if err != nil {
				return nil, err
			}
			inside++
			<-time.After(time.Millisecond) // its work
			return h, h.Unlock(t.Context())
		})
	}
	var all []<-chan outcome
	for range waiters {
		all = append(all, wait(p2))
	}
	for range others {
		all = append(all, wait(p3))
	}

	const idle = 6 * time.Second // longer than the poll
	_, err = clock.Lock("n").TryLock(t.Context(), rlock.Wait(idle))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	for _, p := range []*party{p2, p3} {
		require.LessOrEqual(t, p.scripts(), 6, "waiting is no work")
	}
	before := p2.scripts() + p3.scripts()

	require.NoError(t, a.Unlock(t.Context()))
	for _, w := range all {
		granted(t, w, 4*prompt)
	}
	require.Equal(t, waiters+others, inside)
	releases := 1 + waiters + others
	require.LessOrEqual(t, p2.scripts()+p3.scripts()-before, releases+2*releases+releases/5,
		"a release is one unlock, and one try a process")
}

func TestOldSignalsCauseNoBusyLoop(t *testing.T) {
	redistest.Long(t)
	const own, bursts, messages = 2000, 5, 1600 // 10,000 releases
	p1 := newParty(t, redistest.For(t).Client(t), holdfast.WithLease(never))
	p2 := newParty(t, redistest.For(t).Client(t), holdfast.WithPollFallback(noPolling))
	admin := redistest.For(t).Client(t)
	name := t.Name()
	for range own {
		h, err := p2.Lock(name).TryLock(t.Context())
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	}

	h, err := p1.Lock(name).Lock(t.Context())
	require.NoError(t, err)
	for range bursts {
		before := p2.scripts()
		_, err := p2.Lock(name).TryLock(t.Context(), rlock.Wait(300*time.Millisecond))
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.LessOrEqual(t, p2.scripts()-before, 3, "it spins through old signals")
		// These find the channel still subscribed, with nobody waiting.
		pipe := admin.Pipeline()
		for range messages {
			pipe.Publish(t.Context(), channelOf(name), "0")
		}
		_, err = pipe.Exec(t.Context())
		require.NoError(t, err)
		// A connection preserves order, so once this message is received, the others have arrived.
		m, err := p1.Lock(name + "-behind").Lock(t.Context())
		require.NoError(t, err)
		seen := p2.replies.count()
		behind := begin(func() (*rlock.Hold, error) { return p2.Lock(name + "-behind").Lock(t.Context()) })
		eventually(t, "it sleeps", func() bool { return p2.replies.count() >= seen+2 })
		require.NoError(t, m.Unlock(t.Context()))
		require.NoError(t, granted(t, behind, prompt).hold.Unlock(t.Context()))
	}
	require.NoError(t, h.Unlock(t.Context()))
}
