package rlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// connectVia returns a fault proxy and a client that connects through it.
func connectVia(t testing.TB, opts ...holdfast.Option) (*faultproxy.Proxy, *holdfast.Client) {
	t.Helper()
	rdb := rlock.Redis(t)
	p := faultproxy.New(t, rdb.Options().Addr)
	for _, text := range rlock.FairScripts() {
		require.NoError(t, rdb.ScriptLoad(t.Context(), text).Err())
	}
	c, err := holdfast.New(rlock.Redis(t, func(o *redis.Options) {
		o.Addr, o.ReadTimeout = p.Addr(), 150*time.Millisecond
	}), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	t.Cleanup(p.Cut) // before Close, which would wait for a read to time out
	return p, c
}

// sending matches the commands that send a script of the fair lock.
func sending(t testing.TB, file string) faultproxy.Match {
	t.Helper()
	text := rlock.FairScripts()[file]
	require.NotEmpty(t, text)
	names := []string{text, redis.NewScript(text).Hash()}
	return func(cmd []string) bool {
		return len(cmd) > 1 && strings.HasPrefix(strings.ToLower(cmd[0]), "eval") && slices.Contains(names, cmd[1])
	}
}

// A caller that is canceled while the reply is delayed leaves neither a hold nor a ticket, whether the
// request acquired the lock or was queued.
func TestFairCancelledLeavesNothing(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, busy := range []bool{false, true} {
		for _, by := range []string{"cancel", "deadline"} {
			t.Run(fmt.Sprintf("busy=%v/%s", busy, by), func(t *testing.T) {
				l := newFairQueue(t)
				p, c := connectVia(t, holdfast.WithLease(never))
				other := connect(t)
				var h *rlock.Hold
				if busy {
					h = held(t, other.FairLock(l.name))
				}
				reply := make(chan struct{})
				// Delay every reply: the request is retried until the deadline.
				kept := p.Add(faultproxy.Rule{Match: sending(t, "acquire_fair.lua"), Do: faultproxy.HoldReply(reply)})
				ctx, cancel := context.WithCancel(t.Context())
				if by == "deadline" {
					ctx, cancel = context.WithTimeout(t.Context(), 1500*time.Millisecond) // after the script
				}
				defer cancel()
				got := make(chan error, 1)
				go func() {
					_, err := c.FairLock(l.name).Lock(ctx)
					got <- err
				}()
				<-kept.Done()
				if by == "cancel" {
					cancel()
				}
				err := <-got
				require.Error(t, ctx.Err())
				require.ErrorIs(t, err, ctx.Err())
				close(reply)
				redistest.Eventually(t, func() bool {
					return l.gone() && (busy || l.rdb.Exists(t.Context(), l.name).Val() == 0)
				}, "nothing is left")
				if busy {
					require.NoError(t, h.Unlock(t.Context()))
				}
				h, err = other.FairLock(l.name).TryLock(t.Context())
				require.NoError(t, err)
				require.NoError(t, h.Unlock(t.Context()))
			})
		}
	}
}

// A waiter that is canceled before it learns of its ticket leaves no subscription.
func TestFairCancelBeforeReplyLeavesNoSubscription(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	h := held(t, connect(t).FairLock(l.name))
	p, c := connectVia(t)
	reply := make(chan struct{})
	kept := p.Add(faultproxy.Rule{Match: sending(t, "acquire_fair.lua"), Times: 1, Do: faultproxy.HoldReply(reply)})
	ctx, cancel := context.WithCancel(t.Context())
	got := make(chan error, 1)
	go func() {
		_, err := c.FairLock(l.name).Lock(ctx)
		got <- err
	}()
	<-kept.Done()
	cancel()
	require.ErrorIs(t, <-got, context.Canceled)
	close(reply)

	// Subscriptions are made in order, so once b is subscribed, a leaked one would be visible too.
	o := order{test: t}
	o.wait("b", c.FairLock(l.name), nil)
	redistest.Eventually(t, func() bool {
		channels, err := redistest.Channels(t.Context(), l.rdb, l.name)
		return err == nil && len(channels) == 1 && strings.Contains(channels[0], ":b:")
	}, "only b is subscribed")
	require.NoError(t, h.Unlock(t.Context()))
	o.wg.Wait()
}

// A request that arrives after its waiter has acquired and released the lock creates an unwanted ticket.
// The client removes it once no further duplicate can arrive.
func TestFairDelayedRequestLeavesNoTicket(t *testing.T) {
	t.Parallel()
	l := newFairQueue(t)
	p, c := connectVia(t, holdfast.WithLease(time.Second))
	hold := make(chan struct{})
	late := p.Add(faultproxy.Rule{Match: sending(t, "acquire_fair.lua"), Times: 1, Do: faultproxy.HoldRequest(hold)})
	h := held(t, c.FairLock(l.name))
	<-late.Done()
	require.NoError(t, h.Unlock(t.Context()))
	other := held(t, connect(t).FairLock(l.name)) // otherwise the delayed request would acquire the lock
	close(hold)
	l.await(1)
	redistest.Eventually(t, l.gone, "its ticket is removed")
	require.NoError(t, other.Unlock(t.Context()))
}

// A script whose reply was lost is retried, and takes effect once: one hold, one ticket, one release.
func TestFairRetriesTakeEffectOnce(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for name, fault := range map[string]faultproxy.Action{
		"reply lost": faultproxy.DropReply, "request lost": faultproxy.DropRequest,
		"closed": faultproxy.CloseAfterForward, "closed before": faultproxy.CloseBeforeForward,
	} {
		t.Run(name, func(t *testing.T) {
			l := newFairQueue(t)
			p, c := connectVia(t, holdfast.WithLease(never))
			fair := c.FairLock(l.name)
			owner := holdfast.WithOwnerID(t.Context(), "a")
			lose := func(file string) *faultproxy.Fault {
				return p.Add(faultproxy.Rule{Match: sending(t, file), Times: 1, Do: fault})
			}
			lost := lose("acquire_fair.lua")
			h, err := fair.Lock(owner)
			require.NoError(t, err)
			<-lost.Done()
			n, err := fair.HoldCount(owner)
			require.NoError(t, err)
			require.Equal(t, 1, n)

			// waitAndLeave cancels a waiter that has others ahead of it. The given script removes its ticket.
			waitAndLeave := func(ahead int, file string) {
				ctx, cancel := context.WithCancel(t.Context())
				gone := make(chan error, 1)
				go func() {
					_, err := fair.Lock(ctx)
					gone <- err
				}()
				l.await(ahead + 1)
				lost := lose(file)
				cancel()
				require.ErrorIs(t, <-gone, context.Canceled)
				<-lost.Done()
				l.await(ahead)
			}
			waitAndLeave(0, "dequeue.lua")

			o := order{test: t}
			lost = lose("acquire_fair.lua") // this time for a waiter that queues
			o.wait("b", fair, nil)
			<-lost.Done()
			l.await(1)
			o.wait("c", fair, nil)
			l.await(2)
			for ticket, kept := range l.scores() {
				require.Less(t, kept, never+11*time.Minute, "a ticket adds its timeout once: %s", ticket)
			}

			waitAndLeave(2, "acquire_fair.lua")

			lost = lose("release_fair.lua")
			require.NoError(t, h.Unlock(t.Context()))
			<-lost.Done()
			o.wg.Wait()
			require.Equal(t, []string{"b", "c"}, o.got)
			require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
			redistest.Eventually(t, l.gone, "nothing is left")
		})
	}
}

// scriptCalls returns how many scripts the server has received.
func scriptCalls(t testing.TB, rdb *redis.Client) (calls int) {
	t.Helper()
	info, err := rdb.InfoMap(t.Context(), "commandstats").Result()
	require.NoError(t, err)
	for _, command := range []string{"cmdstat_evalsha", "cmdstat_eval"} {
		n := 0
		if stats, ok := info["Commandstats"][command]; ok {
			_, err := fmt.Sscanf(stats, "calls=%d", &n)
			require.NoError(t, err)
		}
		calls += n
	}
	return calls
}

// A duplicate acquire that arrives long after its caller has returned can still get a free lock or a
// ticket, but only until its deadline. After that it does nothing.
func TestFairDuplicateExpiresAtItsDeadline(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, busy := range []bool{false, true} {
		for _, expired := range []bool{false, true} {
			t.Run(fmt.Sprintf("busy=%v/expired=%v", busy, expired), func(t *testing.T) {
				l := newFairQueue(t)
				p, c := connectVia(t, holdfast.WithFairTimeout(500*time.Millisecond))
				other := connect(t, holdfast.WithFairTimeout(500*time.Millisecond))
				h := held(t, other.FairLock(l.name))
				if !busy {
					require.NoError(t, h.Unlock(t.Context()))
				}
				arrives, deadlines := make(chan struct{}), make(chan time.Time, 1)
				matches := sending(t, "acquire_fair.lua")
				stuck := p.Add(faultproxy.Rule{Times: 1, Do: faultproxy.HoldRequest(arrives), Match: func(cmd []string) bool {
					if !matches(cmd) {
						return false
					}
					ms, err := strconv.ParseInt(cmd[9], 10, 64) // after EVALSHA, hash, key count, 5 keys and holder
					if err != nil {
						t.Error(err)
					}
					select {
					case deadlines <- time.UnixMilli(ms):
					default:
					}
					return true
				}})
				late, err := c.FairLock(l.name).TryLock(t.Context(), rlock.Wait(1500*time.Millisecond), rlock.Lease(time.Second))
				if busy {
					require.ErrorIs(t, err, holdfast.ErrNotAcquired)
				} else {
					require.NoError(t, err)
					require.NoError(t, late.Unlock(t.Context()))
				}
				<-stuck.Done()
				redistest.Eventually(t, l.gone, "the ticket is removed")
				deadline := <-deadlines
				arriveAt := deadline
				if !expired {
					arriveAt = deadline.Add(-500 * time.Millisecond) // a whole lease would end well after the deadline
				}
				redistest.Eventually(t, func() bool { return l.rdb.Time(t.Context()).Val().After(arriveAt) }, "the time passes")
				before := scriptCalls(t, l.rdb)
				close(arrives)
				redistest.Eventually(t, func() bool { return scriptCalls(t, l.rdb) > before }, "the duplicate runs")
				p.Cut()
				if expired {
					require.True(t, l.gone())
				}
				if busy {
					require.NoError(t, h.Unlock(t.Context()))
				} else if now, ttl := l.rdb.Time(t.Context()).Val(), l.rdb.PTTL(t.Context(), l.name).Val(); ttl > 0 {
					require.False(t, expired, "it took the lock")
					const slack = 100 * time.Millisecond // PEXPIRE reads the clock again, and Redis may be preempted after TIME
					require.Less(t, now.Add(ttl).Sub(deadline), slack, "the key outlives the deadline")
				}
				h = held(t, other.FairLock(l.name))
				require.NoError(t, h.Unlock(t.Context()))
				require.Zero(t, l.rdb.Exists(t.Context(), l.name).Val())
			})
		}
	}
}

// A client whose clock is years behind or ahead queues like any other. It uses the clock of a synctest
// bubble, which starts in the year 2000.
func TestFairOrderIgnoresClockSkew(t *testing.T) {
	for name, ahead := range map[string]time.Duration{"behind": 0, "ahead": 100 * 365 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			l := newFairQueue(t)
			c := connect(t)
			h := held(t, c.FairLock(l.name))
			o := order{test: t}
			o.wait("B", c.FairLock(l.name), nil)
			l.await(1)
			var wg sync.WaitGroup
			addr := l.rdb.Options().Addr
			failed := make(chan error, 1)
			wg.Go(func() {
				synctest.Test(t, func(*testing.T) {
					time.Sleep(ahead)
					failed <- func() error {
						skewed, err := holdfast.Open("redis://" + addr)
						if err != nil {
							return err
						}
						h, err := skewed.FairLock(l.name).Lock(holdfast.WithOwnerID(context.Background(), "C"))
						if err != nil {
							return err
						}
						o.mu.Lock()
						o.got = append(o.got, "C")
						o.mu.Unlock()
						return errors.Join(h.Unlock(context.Background()), skewed.Close())
					}()
				})
			})
			l.await(2)
			o.wait("D", c.FairLock(l.name), nil)
			l.await(3)
			for owner, kept := range l.scores() {
				require.Greater(t, kept, 4*time.Minute, owner)
				require.Less(t, kept, 20*time.Minute, owner)
			}
			require.NoError(t, h.Unlock(t.Context()))
			o.wg.Wait()
			wg.Wait()
			require.NoError(t, <-failed)
			require.Equal(t, []string{"B", "C", "D"}, o.got)
			require.True(t, l.gone())
		})
	}
}
