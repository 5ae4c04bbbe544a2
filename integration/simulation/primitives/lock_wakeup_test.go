package primitives

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

func TestReleaseWakesAWaiterOfAnotherClient(t *testing.T) {
	playEach(t, 1, map[string]func(*holdfast.Client) holdfast.Locker{
		"plain":  func(c *holdfast.Client) holdfast.Locker { return c.Lock("n") },
		"fair":   func(c *holdfast.Client) holdfast.Locker { return c.FairLock("n") },
		"fenced": func(c *holdfast.Client) holdfast.Locker { return c.FencedLock("n") },
		"write":  func(c *holdfast.Client) holdfast.Locker { return c.RWLock("n").Write() },
	}, func(s scene, lockOf func(*holdfast.Client) holdfast.Locker) {
		h := s.lock(lockOf(s.party().Client))
		waiter := s.waiter(lockOf(s.party().Client))
		time.Sleep(brief)
		start := time.Now()
		s.unlock(h)
		s.granted(waiter)
		s.RequireElapsed(start, 0, 2, "granted")
	})
}

// The release comes at every point of the waiter's first attempt, subscription and second attempt.
func TestReleaseAtAnyMomentWakesTheWaiter(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.party(), s.party()
		for after := time.Duration(0); after < 5*bubble.RoundTrip; after += bubble.RoundTrip / 4 {
			h := s.lock(a.Lock(after.String()))
			waiter := s.waiter(b.Lock(after.String()))
			time.Sleep(after)
			start := time.Now()
			s.unlock(h)
			s.granted(waiter)
			s.RequireElapsed(start, 0, 6, "granted") // the first wait also connects for pub/sub
		}
	})
}

func TestReleaseBeforeTheSubscriptionIsConfirmed(t *testing.T) {
	playEach(t, 1, map[string]func(<-chan struct{}) faultproxy.Action{
		"message delivered": faultproxy.HoldReply,
		"message lost":      faultproxy.HoldRequest,
	}, func(s scene, hold func(<-chan struct{}) faultproxy.Action) {
		h, b := s.lock(s.Connect().Lock("n")), s.party()
		gate := make(chan struct{})
		late := b.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: hold(gate)})
		waiter := s.waiter(b.Lock("n"))
		<-late.Done()
		s.unlock(h)
		time.Sleep(500 * time.Millisecond)
		require.Equal(s, 1, b.scripts(), "attempts before the confirmation")

		start := time.Now()
		close(gate)
		s.granted(waiter)
		s.RequireElapsed(start, 0, 2, "granted")
		require.Equal(s, 2, b.scripts())
	})
}

func TestMessagesLostDuringReconnect(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.Connect(), s.party(holdfast.WithPollFallback(time.Hour))
		var holds []*holdfast.Hold
		var waiters []<-chan bubble.Result
		for _, name := range []string{"a", "b", "c"} {
			holds, waiters = append(holds, s.lock(a.Lock(name))), append(waiters, s.waiter(b.Lock(name)))
		}
		time.Sleep(bubble.Moment)
		b.sent.Reset()
		b.disconnect()
		for _, h := range holds {
			s.unlock(h)
		}
		time.Sleep(2 * time.Second)
		require.GreaterOrEqual(s, b.logged("pub/sub connection lost"), 4)
		require.Zero(s, b.scripts(), "attempts to connect wake nobody")

		b.reconnect()
		<-b.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe")}).Done()
		start := time.Now()
		for _, w := range waiters {
			s.granted(w)
		}
		s.RequireElapsed(start, 0, 20, "granted")
	})
}

// An expiry publishes nothing, and the lease is shorter than the poll interval.
func TestWaiterAcquiresWhenTheLeaseExpires(t *testing.T) {
	play(t, func(s scene) {
		const fixed = brief
		a, b, c := s.party(), s.party(), s.party()
		start := time.Now()
		s.lock(a.Lock("n"), holdfast.Lease(fixed))
		second := s.lock(b.Lock("n"), holdfast.Lease(fixed))
		s.RequireElapsed(start, fixed, 4, "granted to another client")
		require.Equal(s, 3, b.scripts(), "one attempt at first, one after subscribing and one at the expiry")

		start = time.Now()
		s.lock(b.Lock("n"), holdfast.Lease(fixed))
		s.RequireElapsed(start, fixed-fixed/100, 7, "granted to the same client")
		require.ErrorIs(s, context.Cause(second.Context()), holdfast.ErrLost)

		start = time.Now()
		s.lock(c.Lock("n"))
		s.RequireElapsed(start, fixed, 3, "granted to a third client")
	})
}

func TestKeyThatExpiresDuringAnAttempt(t *testing.T) {
	play(t, func(s scene) {
		p := s.party()
		for ttl := time.Millisecond; ttl < 5*bubble.RoundTrip; ttl += time.Millisecond {
			require.NoError(s, s.Admin.HSet(s.Ctx, ttl.String(), "ghost:1", 1).Err())
			require.NoError(s, s.Admin.PExpire(s.Ctx, ttl.String(), ttl).Err())
			start := time.Now()
			p.sent.Reset()
			s.lock(p.Lock(ttl.String()))
			s.RequireElapsed(start, ttl, 4, "granted")
			require.LessOrEqual(s, p.scripts(), 3)
		}
	})
}

func TestDeletedKeyIsSeenAtTheNextPoll(t *testing.T) {
	playEach(t, 1, map[string]time.Duration{"default": poll, "configured": 300 * time.Millisecond}, func(s scene, interval time.Duration) {
		var opts []holdfast.Option
		if interval != poll {
			opts = append(opts, holdfast.WithPollFallback(interval))
		}
		s.lock(s.Connect().Lock("n"), holdfast.Lease(time.Minute))
		b, c := s.party(opts...), s.party(opts...)
		start := time.Now()
		waiters := []<-chan bubble.Result{s.passer(b.Lock("n")), s.passer(b.Lock("n")), s.passer(c.Lock("n"))}
		time.Sleep(bubble.Moment)
		s.del("n")
		for _, w := range waiters {
			s.granted(w)
		}
		s.RequireElapsed(start, interval, 15, "all three were granted")
	})
}

func TestHashWithoutExpiryIsPolled(t *testing.T) {
	play(t, func(s scene) {
		require.NoError(s, s.Admin.HSet(s.Ctx, "n", "ghost:1", 1).Err())
		p, start := s.party(), time.Now()
		_, err := p.Lock("n").TryLock(s.Ctx, holdfast.Wait(brief))
		s.RequireElapsed(start, brief, 2, "refused")
		var busy *holdfast.NotAcquiredError
		require.ErrorAs(s, err, &busy)
		require.Negative(s, busy.Remaining)
		require.LessOrEqual(s, p.scripts(), 3)

		p, start = s.party(), time.Now()
		waiter := s.waiter(p.Lock("n"))
		time.Sleep(2*poll + time.Second)
		require.Equal(s, 4, p.scripts(), "two attempts and two polls")
		require.NoError(s, s.Admin.PExpire(s.Ctx, "n", poll).Err()) // the next poll sees it
		s.granted(waiter)
		s.RequireElapsed(start, 3*poll+time.Second, 5, "granted")
	})
}

// stopper is a hook that blocks the sender of a script for one key, once it is armed and until gate is closed.
type stopper struct {
	key   string
	armed atomic.Bool
	gate  chan struct{}
}

func (s *stopper) DialHook(next redis.DialHook) redis.DialHook { return next }

func (s *stopper) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			s.pass(cmd)
		}
		return next(ctx, cmds)
	}
}

func (s *stopper) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		s.pass(cmd)
		return next(ctx, cmd)
	}
}

func (s *stopper) pass(cmd redis.Cmder) {
	if args := cmd.Args(); s.armed.Load() && len(args) > 3 && args[3] == s.key {
		<-s.gate
	}
}

// publish sends n release messages for a lock.
func (s scene) publish(name string, n int) {
	s.Helper()
	pipe := s.Admin.Pipeline()
	for range n {
		pipe.Publish(s.Ctx, channelOf(name), "0")
	}
	_, err := pipe.Exec(s.Ctx)
	require.NoError(s, err)
	time.Sleep(bubble.Moment)
}

func TestSlowReceiverBlocksNoOtherWaiter(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.party(), s.party()
		stop := &stopper{key: "slow", gate: make(chan struct{})}
		s.Redis(b.Client).AddHook(stop)
		slowHold, otherHold := s.lock(a.Lock("slow")), s.lock(a.Lock("other"))
		slow, other := s.waiter(b.Lock("slow")), s.waiter(b.Lock("other"))
		time.Sleep(bubble.Moment)
		stop.armed.Store(true)
		s.publish("slow", 1)
		s.publish("slow", 500)

		start := time.Now()
		s.unlock(otherHold)
		s.granted(other)
		s.RequireElapsed(start, 0, 3, "granted")

		b.sent.Reset()
		close(stop.gate)
		time.Sleep(bubble.Moment)
		require.LessOrEqual(s, b.scripts(), 2, "the burst counts as one message")
		s.unlock(slowHold)
		s.granted(slow)
		require.Zero(s, b.logged("connection lost"))
	})
}
