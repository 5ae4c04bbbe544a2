package primitives

import (
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// A renewal is sent a third of the lease after the previous one: not earlier, and not later.
func TestLeaseIsRenewedOnTime(t *testing.T) {
	playEach(t, 1, lockers, func(s scene, kind func(*holdfast.Client) holdfast.Locker) {
		h := s.must(kind(s.Connect()).Lock(s.Ctx))
		for range 4 {
			before := h.ExpiresAt()
			due := before.Add(margin - lease + renewal)
			time.Sleep(time.Until(due))
			require.Equal(s, before, h.ExpiresAt())
			time.Sleep(bubble.Moment)
			require.WithinDuration(s, before.Add(renewal), h.ExpiresAt(), time.Millisecond)
			require.GreaterOrEqual(s, bubble.Val(s, s.Admin.PTTL(s.Ctx, "n")), lease-bubble.Moment)
		}
		s.unlock(h)
	})
}

// The next renewal detects a key that was deleted or evicted.
func TestMissingKeyIsReportedAtTheNextRenewal(t *testing.T) {
	play(t, func(s scene) {
		c, start := s.Connect(), time.Now()
		h := s.must(c.Lock("n").Lock(s.Ctx))
		require.NoError(s, s.Admin.Del(s.Ctx, "n").Err())
		require.ErrorIs(s, s.ended(h.Context()), holdfast.ErrLost)
		s.RequireElapsed(start, renewal, 3, "the hold ended") // the first renewal opens a connection
	})
}

// requireMargin requires that the local deadline of a hold precedes the server's expiry by the safety margin.
func (s scene) requireMargin(h *holdfast.Hold) {
	s.Helper()
	ttl, err := s.Admin.PTTL(s.Ctx, h.Name()).Result()
	require.NoError(s, err)
	require.GreaterOrEqual(s, ttl-time.Until(h.ExpiresAt()), margin-time.Millisecond) // the server counts whole milliseconds
}

// The latency of a reply doesn't extend the deadline.
func TestDeadlineIsBeforeTheServersExpiry(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		slow := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Delay(time.Second)})
		h := s.must(c.Lock("n").Lock(s.Ctx))
		for range 3 {
			s.requireMargin(h)
			time.Sleep(renewal)
		}
		require.NoError(s, h.Extend(s.Ctx, 2*lease))
		s.requireMargin(h)
		inner := s.must(c.Lock("n").Lock(h.Context(), holdfast.Lease(lease)))
		s.requireMargin(inner)
		s.unlock(inner)
		s.requireMargin(h)
		s.unlock(h)
		slow.Remove()

		// With retries, the lease counts from the first attempt that may have run.
		p.Add(faultproxy.Rule{Match: s.sending("acquire.lua"), Times: 2, Do: faultproxy.DropReply})
		s.requireMargin(s.must(c.Lock("n").TryLock(s.Ctx)))
	})
}

// A grant that was in flight for longer than its lease is not a hold. The acquire is retried and counts once.
func TestGrantOlderThanItsLeaseIsRetried(t *testing.T) {
	const lease = 2 * time.Second
	playEach(t, 1, map[string][]rlock.Option{"renewed": nil, "fixed": {holdfast.Lease(lease)}}, func(s scene, opts []rlock.Option) {
		p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ContextTimeoutEnabled = false }) // no early retry
		p.Add(faultproxy.Rule{Match: s.sending("acquire.lua"), Times: 1, Do: faultproxy.Delay(lease + bubble.Moment)})
		start := time.Now()
		h := s.must(s.Client(rdb, holdfast.WithLease(lease)).Lock("n").Lock(s.Ctx, opts...))
		require.Greater(s, time.Since(start), lease)
		require.NoError(s, h.Context().Err())
		require.Equal(s, map[string]string{h.Owner(): "1"}, s.holders("n"))
		s.unlock(h)
	})
}

// The link is cut before, during and after the second renewal, which has a connection already.
func TestPartitionedHolderIsNotifiedBeforeTheKeyExpires(t *testing.T) {
	const quarter = bubble.RoundTrip / 4
	playEach(t, 1, map[string]time.Duration{
		"before": renewal / 2, "request": renewal + quarter, "reply": renewal + 3*quarter, "after": renewal + bubble.Moment,
	}, func(s scene, cut time.Duration) {
		c, start := s.Connect(), time.Now()
		h := s.must(c.Lock("n").Lock(s.Ctx))
		time.Sleep(time.Until(start.Add(renewal + cut)))
		s.disconnect(c)
		deadline := h.ExpiresAt()
		require.ErrorIs(s, s.ended(h.Context()), holdfast.ErrLost)
		s.RequireElapsed(deadline, 0, 0, "the hold ended")
		require.GreaterOrEqual(s, bubble.Val(s, s.Admin.PTTL(s.Ctx, "n")), margin-time.Millisecond)
	})
}

// Each holder of a fair lock has its own client and never unlocks. The waiters acquire the lock in queue order as
// the leases expire.
func TestFairWaitersFollowExpiredHoldersInOrder(t *testing.T) {
	play(t, func(s scene) {
		const lease = 2 * time.Second
		s.must(s.Connect().FairLock("n").Lock(s.Ctx, holdfast.Lease(lease)))
		expires := func() time.Time { return time.Now().Add(bubble.Val(s, s.Admin.PTTL(s.Ctx, "n"))) }
		var calls []<-chan bubble.Result
		for range 3 {
			l := s.Connect().FairLock("n")
			calls = append(calls, s.blocked(func() (*holdfast.Hold, error) {
				return l.TryLock(s.Ctx, holdfast.Wait(time.Hour), holdfast.Lease(lease))
			}))
		}
		for _, call := range calls {
			free := expires()
			r := <-call
			require.NoError(s, r.Err)
			s.RequireElapsed(free, 0, 3, "the next waiter acquired the lock")
			require.Equal(s, map[string]string{r.Hold.Owner(): "1"}, s.holders("n"))
		}
		time.Sleep(lease)
		require.Empty(s, s.keys(""))
	})
}

// A writer never unlocks. When its lease expires, all readers of two clients acquire the lock together.
func TestAllReadersFollowAnExpiredWriter(t *testing.T) {
	play(t, func(s scene) {
		const lease = time.Second
		s.must(s.Connect().RWLock("n").Write().Lock(s.Ctx, holdfast.Lease(lease)))
		start := time.Now()
		var calls []<-chan bubble.Result
		for range 2 {
			l := s.Connect().RWLock("n").Read()
			for range 3 {
				calls = append(calls, s.blocked(func() (*holdfast.Hold, error) { return l.Lock(s.Ctx) }))
			}
		}
		var holds []*holdfast.Hold
		for _, call := range calls {
			r := <-call
			holds = append(holds, s.must(r.Hold, r.Err))
			s.RequireElapsed(start, lease, 3, "a reader acquired the lock")
		}
		s.unlock(holds...)
		require.Empty(s, s.keys(""))
	})
}

// Releasing an outer hold while the members of a nested hold expire one by one leaves nothing behind.
func TestUnlockWhileAnInnerLeaseExpires(t *testing.T) {
	play(t, func(s scene) {
		const delay, lease = 400 * time.Millisecond, 5 * time.Second
		p, c := s.via()
		l := c.MultiLock(opaque{c.Lock("a")}, opaque{c.Lock("b")}, opaque{c.Lock("c")})
		outer := s.must(l.Lock(s.Ctx))
		late := p.Add(faultproxy.Rule{Match: s.sending("update.lua"), Times: math.MaxInt, Do: faultproxy.Delay(delay)})
		inner := s.must(l.Lock(outer.Context(), holdfast.Lease(lease)))
		late.Remove()
		time.Sleep(time.Until(inner.ExpiresAt()) + delay/4) // only the first member has expired
		s.unlock(outer)
		time.Sleep(lease)
		require.Empty(s, s.keys(""))
		require.ErrorIs(s, inner.Unlock(s.Ctx), holdfast.ErrLost)
	})
}
