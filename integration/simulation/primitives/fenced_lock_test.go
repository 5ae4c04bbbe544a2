package primitives

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// tokenKey is where the lock n keeps its last token.
const tokenKey = "redisson_lock_token:{n}"

// Four clients run under load, with dying holders, forced unlocks and deleted keys. A call that starts after a
// grant gets a larger token, and no token is issued twice.
func TestFencingTokensUnderLoad(t *testing.T) {
	play(t, func(s scene) {
		const workers, each = 6, 6
		var clients []*holdfast.Client
		for range 4 {
			clients = append(clients, s.Connect())
		}
		var highest atomic.Int64 // highest token returned so far
		var seen sync.Map
		var granted atomic.Int64
		var wg sync.WaitGroup
		for w := range workers {
			wg.Go(func() {
				rnd := rand.New(rand.NewPCG(1, uint64(w)))
				ctx := holdfast.WithOwner(s.Ctx)
				for range each {
					l := clients[w%len(clients)].FencedLock("n")
					before := highest.Load()
					h, err := l.Lock(ctx, rlock.Wait(time.Minute), rlock.Lease(5*time.Millisecond+time.Duration(rnd.IntN(20))*time.Millisecond))
					if err != nil {
						s.Error(err)
						return
					}
					token := h.Token()
					granted.Add(1)
					if token <= before {
						s.Errorf("token %d issued after token %d", token, before)
					}
					if _, twice := seen.LoadOrStore(token, true); twice {
						s.Errorf("token %d was issued twice", token)
					}
					for old := highest.Load(); token > old && !highest.CompareAndSwap(old, token); old = highest.Load() {
					}
					inner, err := l.TryLock(ctx, rlock.Lease(20*time.Millisecond))
					switch {
					case err == nil && inner.Token() != token && h.Context().Err() == nil:
						s.Errorf("re-entry has token %d instead of %d", inner.Token(), token)
					case err == nil && inner.Token() != token: // the lock was lost in between, so this is a new acquisition
						if _, twice := seen.LoadOrStore(inner.Token(), true); twice {
							s.Errorf("token %d was issued twice", inner.Token())
						}
					case errors.Is(err, holdfast.ErrNotAcquired):
						err = nil
					}
					switch rnd.IntN(8) {
					case 0: // a crash: the lease expires
					case 1:
						_, err = l.ForceUnlock(s.Ctx)
					case 2:
						err = s.Admin.Del(s.Ctx, "n").Err()
					default:
						for err == nil {
							err = l.Unlock(ctx)
						}
						if errors.Is(err, holdfast.ErrNotHeld) {
							err = nil
						}
					}
					if err != nil {
						s.Error(err)
					}
					ctx = holdfast.WithOwner(s.Ctx)
				}
			})
		}
		wg.Wait()
		current, err := clients[0].FencedLock("n").CurrentToken(s.Ctx)
		require.NoError(s, err)
		require.GreaterOrEqual(s, current, highest.Load())
		require.EqualValues(s, workers*each, granted.Load())
	})
}

// A retried fenced acquisition counts once, but may leave a gap between tokens.
func TestFencedAcquireSentTwice(t *testing.T) {
	playEach(t, 1, map[string]faultproxy.Action{
		"reply dropped": faultproxy.DropReply, "closed after it ran": faultproxy.CloseAfterForward,
		"request dropped": faultproxy.DropRequest, "closed before": faultproxy.CloseBeforeForward,
	}, func(s scene, do faultproxy.Action) {
		p, c := s.via(longLease)
		l := c.FencedLock("n")
		faulty := func(ctx context.Context) *holdfast.Hold {
			s.Helper()
			fault := p.Add(faultproxy.Rule{Match: anyScript, Times: 2, Do: do})
			h := s.must(l.Lock(ctx, holdfast.Lease(time.Hour))) // or a re-entry stays local
			require.Equal(s, 2, fault.Hits())
			return h
		}
		last := int64(0)
		for range 2 {
			outer := faulty(s.Ctx)
			require.Greater(s, outer.Token(), last)
			last = outer.Token()
			inner := faulty(outer.Context())
			require.Equal(s, last, inner.Token())
			require.Equal(s, map[string]string{outer.Owner(): "2"}, s.holders("n"))
			s.unlock(inner, outer)
			require.Empty(s, s.holders("n"))
		}
		outer := s.must(c.Lock("n").Lock(s.Ctx))
		require.Zero(s, outer.Token())
		inner := faulty(outer.Context())
		require.Greater(s, inner.Token(), last, "inside a plain hold the token is raised, once")
		again := faulty(inner.Context())
		require.Equal(s, inner.Token(), again.Token())
		s.unlock(again, inner, outer)
		current, err := l.CurrentToken(s.Ctx)
		require.NoError(s, err)
		require.GreaterOrEqual(s, current, inner.Token())
	})
}

// A fenced unlock whose reply was lost succeeds and doesn't change the token.
func TestFencedUnlockSentTwice(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		other := s.Connect()
		h := s.must(c.FencedLock("n").Lock(s.Ctx))
		waiter := s.blocked(func() (*holdfast.Hold, error) { return other.FencedLock("n").Lock(s.Ctx) })
		p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.DropReply})
		s.unlock(h)
		next := s.must(s.soon(waiter))
		require.Greater(s, next.Token(), h.Token())
		s.unlock(next)
	})
}

// A caller that cancels during a fenced grant leaves nothing behind but an unused token.
func TestCancelDuringAFencedGrantLeavesNoHold(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		arrives := make(chan struct{})
		p.Add(faultproxy.Rule{Match: s.sending("acquire_fenced.lua"), Times: 1, Do: faultproxy.HoldReply(arrives)})
		ctx, cancel := context.WithCancel(s.Ctx)
		call := s.blocked(func() (*holdfast.Hold, error) { return c.FencedLock("n").Lock(ctx) })
		cancel()
		require.ErrorIs(s, bubble.ErrOf(s.soon(call)), context.Canceled)
		close(arrives)
		time.Sleep(bubble.Moment)
		require.Equal(s, []string{tokenKey}, s.keys(""))
		unused, err := c.FencedLock("n").CurrentToken(s.Ctx)
		require.NoError(s, err)
		require.Greater(s, s.must(c.FencedLock("n").Lock(s.Ctx)).Token(), unused)
	})
}

// A duplicate that arrives after later commands changes no holder, and doesn't lower the token.
func TestDelayedFencedAcquireChangesNoHolder(t *testing.T) {
	type later struct {
		inPlainHold bool
		then        func(s scene, own, other *rlock.FencedLock, h *holdfast.Hold)
	}
	nothing := func(scene, *rlock.FencedLock, *rlock.FencedLock, *holdfast.Hold) {}
	enter := func(s scene, own, _ *rlock.FencedLock, h *holdfast.Hold) { s.must(own.TryLock(h.Context())) }
	playEach(t, 1, map[string]later{
		"nothing": {false, nothing}, "nothing, inside a plain hold": {true, nothing},
		"enter": {false, enter}, "enter, inside a plain hold": {true, enter},
		"unlock": {false, func(s scene, _, _ *rlock.FencedLock, h *holdfast.Hold) { s.unlock(h) }},
		"unlock, somebody else": {false, func(s scene, _, other *rlock.FencedLock, h *holdfast.Hold) {
			s.unlock(h)
			s.must(other.TryLock(s.Ctx))
		}},
		"unlock, token removed": {false, func(s scene, _, other *rlock.FencedLock, h *holdfast.Hold) {
			s.unlock(h)
			there, err := other.DeleteToken(s.Ctx)
			require.NoError(s, err)
			require.True(s, there)
		}},
		"unlock, force, inside a plain hold": {true, func(s scene, _, other *rlock.FencedLock, h *holdfast.Hold) {
			s.unlock(h)
			require.NoError(s, bubble.ErrOf(other.ForceUnlock(s.Ctx)))
		}},
	}, func(s scene, later later) {
		p, c := s.via(longLease)
		ctx := holdfast.WithOwner(s.Ctx)
		if later.inPlainHold {
			s.must(c.Lock("n").TryLock(ctx))
		}
		arrives := make(chan struct{})
		p.Add(faultproxy.Rule{Match: s.sending("acquire_fenced.lua"), Times: 1, Do: faultproxy.HoldRequest(arrives)})
		later.then(s, c.FencedLock("n"), s.Connect().FencedLock("n"), s.must(c.FencedLock("n").TryLock(ctx)))
		storedToken := func() string {
			token, _ := bubble.Val(s, s.Admin.MGet(s.Ctx, tokenKey))[0].(string) // empty if it was removed
			return token
		}
		state, token := s.holders("n"), storedToken()
		s.deliver(arrives)
		if len(state) > 0 { // otherwise it may acquire the free lock until its deadline
			require.ElementsMatch(s, slices.Collect(maps.Keys(state)), slices.Collect(maps.Keys(s.holders("n"))))
		}
		require.GreaterOrEqual(s, storedToken(), token)
	})
}

// An owner that acquires again while its lost hold still exists in Redis gets a new token, even if the first
// attempt never arrived.
func TestReacquireAfterALocalLossGetsANewToken(t *testing.T) {
	playEach(t, 1, map[string]faultproxy.Action{
		"no fault": faultproxy.Pass, "request dropped": faultproxy.DropRequest, "reply dropped": faultproxy.DropReply,
	}, func(s scene, do faultproxy.Action) {
		p, c := s.via()
		l, ctx := c.FencedLock("n"), holdfast.WithOwner(s.Ctx)
		h := s.must(l.Lock(ctx, holdfast.Lease(time.Second)))
		require.NoError(s, s.Admin.Persist(s.Ctx, "n").Err())
		<-h.Context().Done()
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
		p.Add(faultproxy.Rule{Match: s.sending("acquire_fenced.lua"), Times: 1, Do: do})
		again := s.must(l.TryLock(ctx))
		require.Greater(s, again.Token(), h.Token())
		s.unlock(again)
	})
}
