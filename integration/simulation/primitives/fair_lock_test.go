package primitives

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	queueKey   = "redisson_lock_queue:{" + lockName + "}"
	timeoutKey = "redisson_lock_timeout:{" + lockName + "}"
	// fairTimeout is what the ticket of a waiter without a limit adds to the queue.
	fairTimeout = 5 * time.Minute
	// heartbeatTimeout is how long a waiter keeps its ticket without a heartbeat.
	heartbeatTimeout = 15 * time.Second
)

func tickets(s scene) []string {
	s.Helper()
	all, err := s.Admin.LRange(s.Ctx, queueKey, 0, -1).Result()
	require.NoError(s, err)
	return all
}

// expiries returns the time until each ticket expires, on the server's clock.
func expiries(s scene) (left []time.Duration) {
	s.Helper()
	scores, err := s.Admin.ZRangeWithScores(s.Ctx, timeoutKey, 0, -1).Result()
	require.NoError(s, err)
	for _, z := range scores {
		left = append(left, time.UnixMilli(int64(z.Score)).Sub(s.Servers[0].Now()))
	}
	return left
}

// requireServed releases h, and requires that each waiter acquires the lock as soon as the one before it has released it.
func requireServed(s scene, h *rlock.Hold, waiters ...*waiter) {
	s.Helper()
	for _, w := range waiters {
		released := time.Now()
		s.unlock(h)
		h = w.granted()
		s.RequireElapsed(released, 0, 2, "the next waiter acquired")
		time.Sleep(settle)
	}
	s.unlock(h)
	requireNothingLeft(s)
}

// The holders never release the lock.
func TestFairServesTheNextWaiterAfterExpiry(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		take(s, s.Ctx, c.FairLock(lockName), rlock.Lease(short))
		granted := time.Now()
		var waiters []*waiter
		for _, c := range []*holdfast.Client{c, c, s.Connect()} {
			waiters = append(waiters, queue(s, s.Ctx, c.FairLock(lockName), rlock.Lease(short)))
		}
		for _, w := range waiters {
			w.granted()
			s.RequireElapsed(granted, short-bubble.RoundTrip, 5, "the next waiter acquired")
			granted = time.Now()
		}
		require.Empty(s, tickets(s))
	})
}

// Nothing is published for a deleted key, nor to the waiters of the other kind.
func TestWaiterPollsForALockThatIsFreedSilently(t *testing.T) {
	t.Parallel()
	for subtest, c := range map[string]struct{ holder, waiter string }{
		"deleted": {"Fair", "Fair"}, "plain release": {"Lock", "Fair"}, "fair release": {"Fair", "Lock"},
	} {
		playAs(t, subtest, func(s scene) {
			h := take(s, s.Ctx, contractKinds[c.holder].lock(s.Process(bubble.RoundTrip), lockName))
			began := time.Now()
			w := queue(s, s.Ctx, contractKinds[c.waiter].lock(s.Process(bubble.RoundTrip), lockName))
			if c.holder == c.waiter {
				require.NoError(s, s.Admin.Del(s.Ctx, lockName).Err())
			} else {
				s.unlock(h)
			}
			w.granted()
			s.RequireElapsed(began, poll, 10, "the waiter acquired")
		})
	}
}

// A holder whose key was deleted loses its hold as soon as a waiter of the same client acquires the lock, not at its
// next renewal.
func TestHoldIsLostWhenItsOwnClientReacquires(t *testing.T) {
	play(t, func(s scene) {
		l := s.Connect(holdfast.WithLease(time.Hour)).FairLock(lockName)
		h := take(s, s.Ctx, l)
		w := queue(s, s.Ctx, l)
		require.NoError(s, s.Admin.Del(s.Ctx, lockName).Err())
		w.granted()
		require.Error(s, h.Context().Err(), "two callers hold the lock")
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
	})
}

func TestFairWaiterThatGivesUpRemovesItsTicket(t *testing.T) {
	t.Parallel()
	for how, g := range giveUps {
		for _, behind := range []string{"nobody", "another client", "the same client"} {
			if behind == "the same client" && errors.Is(g.err, holdfast.ErrClosed) {
				continue
			}
			playAs(t, how+"/before "+behind, func(s scene) {
				h, c := take(s, s.Ctx, s.Connect().FairLock(lockName)), s.Connect()
				leave := g.queue(s, c, c.FairLock(lockName))
				var rest []*waiter
				switch behind {
				case "another client":
					rest = append(rest, queue(s, s.Ctx, s.Connect().FairLock(lockName)))
				case "the same client":
					rest = append(rest, queue(s, s.Ctx, c.FairLock(lockName)))
				}
				before := tickets(s)
				require.Len(s, before, 1+len(rest))
				leave()
				if !errors.Is(g.err, holdfast.ErrClosed) { // a closed client has finished
					time.Sleep(2 * bubble.RoundTrip)
				}
				require.Equal(s, before[1:], tickets(s))
				time.Sleep(settle)
				requireServed(s, h, rest...)
			})
		}
	}
}

// A call that doesn't wait gets a busy reply at once. The same reply may also end a waiter of the same client that has
// just timed out. That waiter must still remove its ticket.
func TestTimeoutDuringTryLockLeavesNoTicket(t *testing.T) {
	play(t, func(s scene) {
		take(s, s.Ctx, s.Connect().FairLock(lockName))
		l := s.Connect().FairLock(lockName)
		for early := time.Duration(0); early < 2*bubble.RoundTrip; early += bubble.RoundTrip / 4 {
			w := queue(s, s.Ctx, l, rlock.Wait(settle+early+1))
			requireBusy(s, s.Ctx, l)
			require.ErrorIs(s, w.result(), holdfast.ErrNotAcquired)
			time.Sleep(2 * bubble.RoundTrip)
			require.Empty(s, tickets(s))
		}
	})
}

// If a waiter is canceled just as it reaches the head of the queue, the next waiter is notified.
func TestCanceledHeadNotifiesTheNextWaiter(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		playAs(t, fmt.Sprint("shared=", shared), func(s scene) {
			holder, first, second := s.Connect().FairLock(lockName), s.Connect().FairLock(lockName), s.Connect().FairLock(lockName)
			if shared {
				first, second = holder, holder
			}
			for after := time.Duration(0); after < 2*bubble.RoundTrip; after += bubble.RoundTrip / 3 {
				h := take(s, s.Ctx, holder)
				ctx, cancel := context.WithCancel(s.Ctx)
				head, next := queue(s, ctx, first), queue(s, s.Ctx, second)
				released := time.Now()
				time.AfterFunc(after, cancel)
				s.unlock(h)
				if err := head.result(); err != nil {
					require.ErrorIs(s, err, context.Canceled)
				} else {
					s.unlock(head.hold)
				}
				h = next.granted()
				s.RequireElapsed(released, 0, 5, "the next waiter acquired")
				requireServed(s, h)
			}
		})
	}
}

// The expiry of tickets doesn't drift, however often waiters join the queue and time out.
func TestTicketExpiryDoesNotDrift(t *testing.T) {
	play(t, func(s scene) {
		const wait = time.Second
		l := s.Connect().FairLock(lockName)
		h := take(s, s.Ctx, l)
		last := queue(s, s.Ctx, l, rlock.Wait(wait))
		stays := queue(s, s.Ctx, l)
		for range 20 { // each joins before the one ahead of it leaves
			next := queue(s, s.Ctx, l, rlock.Wait(wait))
			for _, left := range expiries(s) {
				require.LessOrEqual(s, left, lease+fairTimeout+2*wait)
			}
			require.ErrorIs(s, last.result(), holdfast.ErrNotAcquired)
			last = next
		}
		require.ErrorIs(s, last.result(), holdfast.ErrNotAcquired)
		time.Sleep(settle)
		requireServed(s, h, stays)
	})
}

// A waiter that waits beyond its ticket timeout keeps its position, and so do those behind it.
func TestLiveWaitersKeepTheirTickets(t *testing.T) {
	play(t, func(s scene) {
		const timeout = 3 * time.Second
		clients := []*holdfast.Client{s.Connect(holdfast.WithFairTimeout(timeout)), s.Connect(holdfast.WithFairTimeout(timeout))}
		h := take(s, s.Ctx, clients[0].FairLock(lockName), rlock.Lease(time.Hour))
		// Without a TTL on the lock, the tickets' expiry depends on the waiters alone.
		require.NoError(s, s.Admin.Persist(s.Ctx, lockName).Err())
		var waiters []*waiter
		for i := range 3 {
			waiters = append(waiters, queue(s, s.Ctx, clients[i%2].FairLock(lockName)))
		}
		want := tickets(s)
		for range 50 {
			time.Sleep(timeout / 10)
			require.Positive(s, slices.Min(expiries(s)), "Redisson would drop the ticket")
		}
		require.Equal(s, want, tickets(s))
		requireServed(s, h, waiters...)
	})
}

// A process with many waiters is killed. The next waiter acquires the lock after one heartbeat timeout, whether or not
// it was already queued.
func TestDeadWaitersAreSkippedTogether(t *testing.T) {
	t.Parallel()
	for _, queued := range []bool{true, false} {
		playAs(t, fmt.Sprint("queued=", queued), func(s scene) {
			const crowd = 50
			l, dead := s.Connect().FairLock(lockName), s.Connect()
			h := take(s, s.Ctx, l)
			began := time.Now()
			for range crowd {
				start(s, s.Ctx, dead.FairLock(lockName))
			}
			time.Sleep(settle)
			require.Len(s, tickets(s), crowd)
			s.Kill(dead)
			var w *waiter
			if queued {
				w = queue(s, s.Ctx, l)
			}
			s.unlock(h)
			if !queued {
				w = queue(s, s.Ctx, l)
			}
			h = w.granted()
			s.RequireElapsed(began, heartbeatTimeout, 10, "the live waiter acquired")
			requireServed(s, h)
		})
	}
}

// Tickets are timed by the server's clock alone.
func TestFairOrderIgnoresClockSkew(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	for subtest, skew := range map[string]time.Duration{"behind": 100 * year, "ahead": -20 * year} {
		playAs(t, subtest, func(s scene) {
			s.Servers[0].MoveClock(skew)
			h := take(s, s.Ctx, s.Connect().FairLock(lockName))
			var waiters []*waiter
			for range 3 {
				waiters = append(waiters, queue(s, s.Ctx, s.Connect().FairLock(lockName)))
			}
			for i, left := range expiries(s) {
				require.InDelta(s, lease+time.Duration(i+1)*fairTimeout-3*settle, left, float64(2*bubble.RoundTrip+time.Millisecond)) // a ticket has whole ms
			}
			requireServed(s, h, waiters...)
		})
	}
}

// Half a command is for the heartbeats.
func TestFairWaiterCostsFourCommands(t *testing.T) {
	play(t, func(s scene) {
		h, sent := take(s, s.Ctx, s.Connect().FairLock(lockName)), &redistest.CommandCounter{}
		var locks [4]rlock.Locker
		for i := range locks {
			c := s.Connect()
			s.Redis(c).AddHook(sent)
			locks[i] = c.FairLock(lockName)
			requireBusy(s, s.Ctx, locks[i]) // connects
		}
		sent.Reset()
		var waiters [48]*waiter
		for i := range waiters {
			waiters[i] = start(s, s.Ctx, locks[i%len(locks)])
			time.Sleep(5 * bubble.RoundTrip)
		}
		for _, w := range waiters {
			s.unlock(h)
			h = w.granted()
		}
		s.unlock(h)
		require.LessOrEqual(s, float64(sent.Count("evalsha"))/float64(len(waiters)), 4.5)
	})
}
