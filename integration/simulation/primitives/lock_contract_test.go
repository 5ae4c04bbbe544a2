package primitives

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// short is a fixed lease that ends before any poll or heartbeat, and shortMargin is its safety margin.
const short, shortMargin = time.Second, 10 * time.Millisecond

// A quorum gives each server at most 500 ms to reply, so even the rest of its contract depends on time.
func TestQuorumContract(t *testing.T) {
	t.Parallel()
	locktest.RunEach(t, func(t *testing.T, test func(*testing.T, locktest.Kind)) {
		playOn(t, 3, func(s scene) {
			test(s.T, locktest.Kind{
				Redis:  s.Admin,
				More:   []redis.UniversalClient{s.Dial(1, bubble.Instant), s.Dial(2, bubble.Instant)},
				Splits: true, NoHandOver: true,
				New: func(*testing.T) func(string) rlock.Locker {
					p := s.Process(bubble.RoundTrip, clienttest.Options()...)
					return func(name string) rlock.Locker { return contractKinds["Quorum"].lock(p, name) }
				},
			})
		})
	})
}

func TestUnlockWakesTheWaiter(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		for _, l := range []rlock.Locker{k.theirs, k.local} {
			h := take(s, s.Ctx, k.ours)
			w := queue(s, s.Ctx, l)
			released := time.Now()
			s.unlock(h)
			h = w.granted()
			k.requireWoken(released, 0, 2, "the waiter acquired")
			s.unlock(h)
			time.Sleep(settle)
		}
		requireNothingLeft(s)
	})
}

func TestForceUnlockWakesTheWaiter(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		take(s, s.Ctx, k.ours)
		w := queue(s, s.Ctx, k.theirs)
		forced := time.Now()
		opened, err := k.ours.ForceUnlock(s.Ctx)
		require.NoError(s, err)
		require.True(s, opened)
		w.granted()
		k.requireWoken(forced, 0, 3, "the waiter acquired")
	})
}

func TestEachUnlockWakesTheNextProcess(t *testing.T) {
	lacksOrder := func(k kind) bool { return k.rivalShares || k.backoff > 0 } // readers, and waiters that poll
	eachKindBut(t, lacksOrder, func(s scene, k *trial) {
		h := take(s, s.Ctx, k.ours)
		var waiters []*waiter
		for range 3 {
			waiters = append(waiters, queue(s, s.Ctx, k.rival(s.Process(bubble.RoundTrip), lockName)))
		}
		for _, w := range waiters {
			released := time.Now()
			s.unlock(h)
			h = w.granted()
			k.requireAfter(released, 0, 3, "the next waiter acquired")
			time.Sleep(settle)
		}
	})
}

func TestWaitIsBounded(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		take(s, s.Ctx, k.ours)
		for _, l := range []rlock.Locker{k.theirs, k.local} {
			for _, wait := range []time.Duration{-1, 0, time.Millisecond, 50 * time.Millisecond, time.Second} {
				for _, call := range []func(context.Context, ...rlock.Option) (*rlock.Hold, error){l.TryLock, l.Lock} {
					time.Sleep(settle)
					began := time.Now()
					_, err := call(s.Ctx, rlock.Wait(wait))
					require.ErrorIs(s, err, holdfast.ErrNotAcquired)
					k.requireAfter(began, max(wait, 0), 2, "the call failed")
				}
			}
		}
	})
}

func TestWaitEndsWithItsContext(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		h := take(s, s.Ctx, k.ours)
		ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
		defer cancel()
		began := time.Now()
		_, err := k.theirs.Lock(ctx)
		require.ErrorIs(s, err, context.DeadlineExceeded)
		k.requireAfter(began, time.Second, 0, "the call failed")

		ctx, cancel = context.WithCancel(s.Ctx)
		w := queue(s, ctx, k.theirs)
		canceled := time.Now()
		cancel()
		require.ErrorIs(s, w.result(), context.Canceled)
		k.requireAfter(canceled, 0, 0, "the call failed")
		s.unlock(h)
		time.Sleep(settle)
		requireNothingLeft(s)
	})
}

// The hold ends a safety margin before its key. Nothing is published then, so the waiter relies on the TTL.
func TestFixedLeaseExpires(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		for _, l := range []rlock.Locker{k.theirs, k.local} {
			began, owner := time.Now(), holdfast.WithOwner(s.Ctx)
			h := take(s, owner, k.ours, rlock.Lease(short))
			w := queue(s, s.Ctx, l)
			awaitLoss(s, h)
			k.requireAfter(began, short-shortMargin, 0, "the hold ended")
			next := w.granted()
			k.requireWoken(began, short, 4, "the waiter acquired")
			for _, err := range []error{k.ours.Unlock(owner), h.Unlock(owner)} {
				require.ErrorIs(s, err, holdfast.ErrNotHeld)
				require.ErrorIs(s, err, holdfast.ErrLost)
			}
			s.unlock(next)
			time.Sleep(settle)
		}
	})
}

func TestDoFailsIfItsWorkOutlivesTheLease(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		err := k.ours.Do(s.Ctx, func(context.Context) error {
			time.Sleep(short)
			return nil
		}, rlock.Lease(short))
		require.ErrorIs(s, err, holdfast.ErrLost)
	})
}

func TestExtendPostponesTheExpiry(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		h := take(s, s.Ctx, k.ours, rlock.Lease(short))
		w := queue(s, s.Ctx, k.theirs)
		extended := time.Now()
		require.NoError(s, h.Extend(s.Ctx, short))
		awaitLoss(s, h)
		k.requireAfter(extended, short-shortMargin, 0, "the hold ended")
		w.granted()
		k.requireWoken(extended, short, 4, "the waiter acquired")
	})
}

func TestNestedHoldHasItsOwnLease(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		outer := take(s, s.Ctx, k.ours)
		time.Sleep(settle)
		began := time.Now()
		awaitLoss(s, take(s, outer.Context(), k.ours, rlock.Lease(short)))
		k.requireAfter(began, short-shortMargin, 0, "the nested hold ended")
		require.NoError(s, outer.Context().Err())
		requireBusy(s, s.Ctx, k.theirs)
		s.unlock(outer)
		time.Sleep(shortMargin + settle)
		requireNothingLeft(s)
	})
}

// A lease is renewed every period. The watchdog rounds that to a tick.
const (
	period = lease / 3
	tick   = period / 16
)

func TestLeaseIsRenewedUntilTheRelease(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		renewals, last := record(s, "renew.lua"), time.Now()
		h := take(s, s.Ctx, k.ours)
		time.Sleep(3 * lease)
		require.NoError(s, h.Context().Err())
		requireBusy(s, s.Ctx, k.theirs)
		s.unlock(h)
		times := renewals()
		require.InDelta(s, 9, len(times), 1)
		for _, at := range times {
			require.InDelta(s, period, at.Sub(last), float64(tick))
			last = at
		}
		time.Sleep(lease)
		require.Equal(s, times, renewals())
	})
}

func TestResumedHoldIsRenewed(t *testing.T) {
	cannotDetach := func(k kind) bool { return k.servers > 1 } // a quorum
	eachKindBut(t, cannotDetach, func(s scene, k *trial) {
		handle, err := take(s, s.Ctx, k.ours).Detach()
		require.NoError(s, err)
		h, err := k.them[0].Resume(s.Ctx, handle)
		require.NoError(s, err)
		time.Sleep(2 * lease)
		requireBusy(s, s.Ctx, k.local)
		s.unlock(h)
	})
}

// Renewal stops with the release, however the calls interleave with their cancellation.
func TestNothingIsRenewedAfterCanceledCalls(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		var wg sync.WaitGroup
		for i := range 24 {
			l := k.kind.lock(k.us, fmt.Sprint(lockName, i%6, "-"))
			wg.Go(func() {
				ctx, cancel := context.WithCancel(s.Ctx)
				defer time.AfterFunc(time.Duration(i)*bubble.RoundTrip/4, cancel).Stop()
				h, err := l.Lock(ctx)
				if err == nil {
					err = h.Unlock(ctx)
				}
				if err != nil {
					assert.ErrorIs(s, err, context.Canceled)
				}
			})
		}
		wg.Wait()
		time.Sleep(settle)
		requireNothingLeft(s)
		renewals := record(s, "renew.lua")
		time.Sleep(lease)
		require.Empty(s, renewals())
	})
}

func TestRenewalDetectsALoss(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		renewals := record(s, "renew.lua")
		h := take(s, s.Ctx, k.ours)
		time.Sleep(settle)
		opened, err := k.kind.lock(k.them, lockName).ForceUnlock(s.Ctx)
		require.NoError(s, err)
		require.True(s, opened)
		next := take(s, s.Ctx, k.theirs, rlock.Lease(time.Hour))
		awaitLoss(s, h)
		require.NotEmpty(s, renewals())
		k.requireAfter(renewals()[0], 0, 1, "the hold ended")
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
		s.unlock(next)
	})
}

// A holder that can't reach Redis is notified a safety margin before another process gets the lock.
func TestPartitionedHolderIsNotifiedFirst(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		began := time.Now()
		h := take(s, s.Ctx, k.ours)
		time.Sleep(settle)
		for _, c := range k.us {
			s.Link(c).Silence()
		}
		time.Sleep(lease - time.Second)
		w := queue(s, s.Ctx, k.theirs)
		awaitLoss(s, h)
		k.requireAfter(began, lease-margin, 1, "the hold ended")
		next := w.granted()
		k.requireWoken(began, lease, 4, "the waiter acquired")
		for _, c := range k.us {
			s.Link(c).Speak(0)
		}
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
		time.Sleep(time.Second)
		s.unlock(next)
	})
}

// A lock that is released early stays reserved, also against its previous owner. Unlock doesn't wait.
func TestAtLeastKeepsTheLockReserved(t *testing.T) {
	eachKind(t, func(s scene, k *trial) {
		began, owner := time.Now(), holdfast.WithOwner(s.Ctx)
		s.unlock(take(s, owner, k.ours, rlock.AtLeast(short)))
		k.requireAfter(began, 0, 2, "Unlock returned")
		requireBusy(s, owner, k.local)
		count, err := k.ours.HoldCount(owner)
		require.NoError(s, err)
		require.Zero(s, count)
		queue(s, s.Ctx, k.theirs).granted()
		k.requireWoken(began, short, 5, "the waiter acquired")
	})
}

// A process that only wants to be a singleton often drops its hold.
func TestLeakedHoldIsLoggedAndRenewed(t *testing.T) {
	play(t, func(s scene) {
		log := &redistest.Diary{}
		p := s.Process(bubble.RoundTrip, holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		names := []string{"Lock", "Spin", "Fenced", "Fair", "Write"}
		s.startReports(p[0].Lock("first"))
		var site string
		for _, n := range names {
			site = leak(s, contractKinds[n].lock(p, n))
		}
		time.Sleep(lease)
		for _, n := range names {
			redistest.Eventually(s, func() bool {
				runtime.GC()
				return logged(log, "level=ERROR", "dropped without Unlock", "name="+n, site)
			}, "%s is logged", n)
		}
		time.Sleep(2 * lease)
		require.EqualValues(s, len(names), bubble.Val(s, s.Admin.Exists(s.Ctx, names...)))
	})
}

// leak acquires a lock in its own stack frame, so that no reference to the hold remains.
//
//go:noinline
func leak(s scene, l rlock.Locker) (site string) {
	_, site = lockHere(s, s.Ctx, l)
	return site
}

// A ticket that stays would delay the clients behind it. The client has one ticket for all its callers.
func TestClientLeavesTheQueueWhenItsLastCallerGivesUp(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Fenced", "Write"} {
		for how, g := range giveUps {
			playAs(t, kind+"/"+how, func(s scene) {
				tickets := func() int64 {
					time.Sleep(bubble.Moment)
					return bubble.Val(s, s.Admin.ZCard(s.Ctx, sched.QueueKey(lockName)))
				}
				h, c := take(s, s.Ctx, contractKinds[kind].lock(process{s.Connect()}, lockName)), s.Connect()
				l := contractKinds[kind].lock(process{c}, lockName)
				ctx, cancel := context.WithCancel(s.Ctx)
				first := queue(s, ctx, l)
				leave := g.queue(s, c, l)
				cancel()
				require.ErrorIs(s, first.result(), context.Canceled)
				require.EqualValues(s, 1, tickets(), "a caller still waits")
				leave()
				require.Zero(s, tickets())
				s.unlock(h)
			})
		}
	}
}

func TestFreeLockCostsTwoCommands(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Fenced", "Fair", "Spin", "Write", "ReadThenWrite"} {
		playAs(t, kind, func(s scene) {
			const pairs = 5
			rdb, sent := s.Dial(0, bubble.RoundTrip), &redistest.CommandCounter{}
			rdb.AddHook(sent)
			l := contractKinds[kind].lock(process{s.Client(rdb)}, lockName)
			s.unlock(take(s, s.Ctx, l)) // connects, and learns the server's time
			sent.Reset()
			for range pairs {
				s.unlock(start(s, s.Ctx, l).granted())
			}
			time.Sleep(settle)
			require.EqualValues(s, 2*pairs, sent.Total())
			require.EqualValues(s, 2*pairs, sent.Count("evalsha"))
		})
	}
}
