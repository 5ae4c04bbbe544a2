package primitives

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// playKinds plays f with each of the named kinds, or with all. connect starts a process.
func playKinds(t *testing.T, names []string, f func(s scene, k kind, connect func(...holdfast.Option) process)) {
	t.Helper()
	t.Parallel()
	for name, k := range contractKinds {
		if names != nil && !slices.Contains(names, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			playSeriallyOn(t, max(k.servers, 1), func(s scene) {
				f(s, k, func(opts ...holdfast.Option) process { return s.Process(bubble.RoundTrip, opts...) })
			})
		})
	}
}

func cutOff(s scene, p process) {
	for _, c := range p {
		s.Link(c).Refuse(true)
		s.Link(c).Cut(false)
	}
}

// Redisson's finally block: if (lock.isHeldByCurrentThread()) lock.unlock();
func TestIsHeldKnowsTheHoldOfACanceledRequest(t *testing.T) {
	playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
		l := k.lock(connect(), "n")
		ctx, cancel := context.WithCancel(holdfast.WithOwner(s.Ctx))
		require.NoError(s, bubble.ErrOf(l.Lock(ctx)))
		cancel()
		held, err := l.IsHeld(ctx)
		require.ErrorIs(s, err, context.Canceled)
		require.True(s, held)
		_ = l.Unlock(ctx) // it doesn't wait for the reply
		time.Sleep(time.Second)
		require.False(s, must(l.IsHeld(ctx)))
		require.False(s, must(l.IsLocked(s.Ctx)))
	})
}

func TestHoldCountInAnOutageLastsUntilTheLeaseEnds(t *testing.T) {
	playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
		p, ctx := connect(), holdfast.WithOwner(s.Ctx)
		l := k.lock(p, "n")
		for range 2 {
			require.NoError(s, bubble.ErrOf(l.Lock(ctx)))
		}
		cutOff(s, p)
		count, err := l.HoldCount(ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.Equal(s, 2, count)
		time.Sleep(30 * time.Second)
		count, _ = l.HoldCount(ctx) // a quorum may still ask Redis
		require.Zero(s, count)
	})
}

func TestQuorumSaysWhenIsHeldDependsOnASilentMember(t *testing.T) {
	playKinds(t, []string{"Quorum"}, func(s scene, k kind, connect func(...holdfast.Option) process) {
		p := connect()
		l := k.lock(p, "n")
		h := must(l.Lock(s.Ctx))
		time.Sleep(time.Second) // for the last member
		cutOff(s, p[2:])
		require.True(s, must(l.IsHeld(h.Context())))
		require.NoError(s, s.Admin.Del(s.Ctx, "n").Err())
		held, err := l.IsHeld(h.Context())
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.True(s, held)
	})
}

func TestDoFailsOnlyIfItsFunctionFailedOrItsHoldEnded(t *testing.T) {
	errWork := errors.New("the work failed")
	playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
		do := func(name string, after time.Duration, result error) error {
			p := connect()
			return k.lock(p, name).Do(s.Ctx, func(context.Context) error {
				cutOff(s, p)
				time.Sleep(after)
				return result
			})
		}
		require.NoError(s, do("done", 0, nil))
		require.Same(s, errWork, do("failed", 0, errWork))
		require.ErrorIs(s, do("lost", time.Minute, nil), holdfast.ErrLost)

		p := connect()
		err := k.lock(p, "closed").Do(s.Ctx, func(context.Context) error {
			for _, c := range p {
				require.NoError(s, c.Close())
			}
			return nil
		})
		require.ErrorIs(s, err, holdfast.ErrClosed)
	})
}

func TestGuardSucceedsIfOnlyTheReleaseFails(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		guarded := holdfast.Guard(c, func(name string) string { return name }, func(context.Context, string) (int, error) {
			cutOff(s, process{c})
			return 42, nil
		})
		result, err := guarded(s.Ctx, "n")
		require.NoError(s, err)
		require.Equal(s, 42, result)
	})
}

func TestStringWithATTLIsABusyLock(t *testing.T) {
	for name, k := range map[string]kind{
		"lock":  {lock: func(p process, n string) rlock.Locker { return p[0].Lock(n) }},
		"multi": {lock: func(p process, n string) rlock.Locker { return p[0].MultiLock(p[0].Lock("a"), p[0].Lock(n)) }, backoff: 50 * time.Millisecond},
		"quorum": {lock: func(p process, n string) rlock.Locker {
			return rlock.Quorum(p[0].Lock(n), p[1].Lock(n), p[2].Lock(n))
		}, servers: 3, backoff: 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			playSeriallyOn(t, max(k.servers, 1), func(s scene) {
				p := process(s.Process(bubble.RoundTrip, holdfast.WithStringLocks()))
				l := k.lock(p, "n")
				send := func(args ...any) {
					for _, c := range p {
						require.NoError(s, s.Redis(c).Do(s.Ctx, args...).Err())
					}
				}
				send("set", "n", "token")
				require.ErrorIs(s, bubble.ErrOf(l.TryLock(s.Ctx)), holdfast.ErrInvalid, "without a TTL")
				send("pexpire", "n", time.Hour.Milliseconds())
				without := k.lock(s.Process(bubble.RoundTrip), "n")
				require.ErrorIs(s, bubble.ErrOf(without.TryLock(s.Ctx)), holdfast.ErrInvalid, "without the option")

				require.ErrorIs(s, bubble.ErrOf(l.TryLock(s.Ctx)), holdfast.ErrNotAcquired)
				require.False(s, must(l.ForceUnlock(s.Ctx)))
				require.True(s, must(l.IsLocked(s.Ctx)))
				require.Greater(s, must(p[0].Lock("n").TTL(s.Ctx)), 59*time.Minute)

				const held = 7 * time.Second // it ends between two fallback polls
				start := time.Now()
				time.AfterFunc(held, func() { send("del", "n") })
				h := must(l.Lock(s.Ctx))
				require.WithinRange(s, time.Now(), start.Add(held), start.Add(held+20*time.Millisecond+k.backoff+10*bubble.RoundTrip))
				require.True(s, must(l.IsHeld(h.Context())))

				send("set", "n", "token", "px", time.Hour.Milliseconds()) // as after an expiry
				require.False(s, must(l.IsHeld(h.Context())))
				require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
				require.Equal(s, "token", s.Admin.Get(s.Ctx, "n").Val())
			})
		})
	}
}
