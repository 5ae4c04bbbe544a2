package primitives

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// requireRenewed requires that a key has just got a full lease.
func (s scene) requireRenewed(key string) {
	s.Helper()
	require.InDelta(s, lease, bubble.Val(s, s.Admin.PTTL(s.Ctx, key)), float64(2*bubble.Moment), key)
}

func TestLeaseIsRenewedAfterEachThird(t *testing.T) {
	play(t, func(s scene) {
		p, start := s.party(), time.Now()
		h := s.lock(p.Lock("n"))
		for range 4 {
			sent := p.proxy.Add(faultproxy.Rule{Match: s.sending("renew.lua"), Times: 1})
			select {
			case <-sent.Done():
			case <-h.Context().Done():
			}
			s.RequireElapsed(start, renewal-bubble.RoundTrip, 3, "renewed")
			start = time.Now()
			time.Sleep(bubble.Moment)
			s.requireRenewed("n")
			require.WithinDuration(s, start.Add(lease-margin), h.ExpiresAt(), bubble.RoundTrip)
		}
	})
}

// One lost reply must not stop renewal, whether it is noticed before or after the lease expires. An expired lease
// must not prevent the renewal of the next hold of that name.
func TestRenewalOutlivesFailures(t *testing.T) {
	playEach(t, 1, map[string]time.Duration{
		"short read timeout": lease / 6, "long read timeout": lease * 3 / 2, "very long read timeout": lease * 10 / 3,
	}, func(s scene, readTimeout time.Duration) {
		p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = readTimeout })
		l := s.Client(rdb).Lock("n")
		h := s.lock(l)
		p.Add(faultproxy.Rule{Match: s.sending("renew.lua"), Times: 1, Do: faultproxy.DropReply})
		time.Sleep(3 * lease)
		require.NoError(s, h.Context().Err())
		require.Equal(s, []string{"n"}, s.keys("n"))

		fails := p.Add(faultproxy.Rule{Match: s.sending("renew.lua"), Do: faultproxy.DropRequest})
		time.Sleep(lease + bubble.Moment)
		require.Empty(s, s.keys("n"))
		require.Error(s, h.Context().Err())
		s.requireLost(h)
		fails.Remove()
		h = s.lock(l)
		time.Sleep(2 * lease)
		s.unlock(h)
	})
}

// An unlock that couldn't be sent still stops the renewal, and continues in the background.
func TestRenewalEndsWithAFailedUnlock(t *testing.T) {
	playEach(t, 1, map[string]bool{"the link returns": true, "only renewals would arrive": false}, func(s scene, returns bool) {
		p, other, start := s.party(), s.party(), time.Now()
		h := s.lock(p.Lock("n"))
		fails := p.proxy.Add(faultproxy.Rule{Match: faultproxy.All(anyScript, faultproxy.Not(s.sending("renew.lua"))), Do: faultproxy.CloseBeforeForward})
		unlocking := time.Now()
		err := h.Unlock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		s.RequireElapsed(unlocking, commandTimeout, 1, "Unlock failed")
		if returns {
			fails.Remove()
			s.lock(other.Lock("n"), holdfast.Wait(script.MaxBackoff+bubble.Moment))
			return
		}
		s.lock(other.Lock("n"))
		s.RequireElapsed(start, lease, 5, "granted")
	})
}

// Bookkeeping survives re-entry and many holders.
func TestRenewalAfterReentry(t *testing.T) {
	play(t, func(s scene) {
		p, ctx := s.party(), holdfast.WithOwner(s.Ctx)
		l := p.Lock("n")
		require.NoError(s, l.Do(ctx, func(ctx context.Context) error { return l.Do(ctx, nothing) }))
		require.Empty(s, s.keys("n"))
		_, err := l.Lock(ctx)
		require.NoError(s, err)
		time.Sleep(2 * lease)
		require.Greater(s, bubble.Val(s, s.Admin.PTTL(s.Ctx, "n")), lease-renewal-renewalSlack)
		require.NoError(s, l.Unlock(ctx))

		for range 20 {
			s.unlock(s.lock(l))
		}
		p.sent.Reset()
		time.Sleep(2 * lease)
		require.Zero(s, p.sent.Total(), "something is still renewed")
	})
}

func TestRenewalLeavesAForeignHoldAlone(t *testing.T) {
	play(t, func(s scene) {
		const fixed = 2 * renewal
		a, b, start := s.party(), s.party(), time.Now()
		h := s.lock(a.Lock("n"))
		s.del("n")
		theirs := s.lock(b.Lock("n"), holdfast.Lease(fixed))
		s.requireLost(h)
		s.RequireElapsed(start, renewal, 4, "lost")
		time.Sleep(time.Until(start.Add(fixed + bubble.Moment)))
		require.Empty(s, s.keys("n"))
		s.requireLost(theirs)
	})
}

// Holds are renewed in batches, and one that can't be renewed doesn't affect the others. A benchmark runs 20,000.
func TestManyHoldsAreRenewedInBatches(t *testing.T) {
	play(t, func(s scene) {
		const holds, batch, rounds = 120, 100, 4
		p := s.party()
		var all []*holdfast.Hold
		for i := range holds {
			all = append(all, s.lock(p.Lock(fmt.Sprint("n", i))))
		}
		s.del("n7")
		require.NoError(s, s.Admin.LPush(s.Ctx, "n7", "a list").Err())
		p.sent.Reset()
		time.Sleep(rounds*renewal + bubble.Moment)
		require.LessOrEqual(s, p.scripts(), rounds*(holds/batch+1)+2)
		s.requireLost(all[7])
		for _, h := range slices.Delete(all, 7, 8) {
			require.NoError(s, h.Context().Err())
			require.Greater(s, s.Servers[0].DB().TTL(h.Name()), lease-renewal)
		}
	})
}
