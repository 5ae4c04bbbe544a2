package primitives

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// lossStory is a caller that locks, may lose its lock, and unlocks.
type lossStory struct {
	kind, ownership, loss, unlock string
	reenters                      bool
	hasInnerLayer                 bool // another layer locks and unlocks the name after the loss
	losesOnlyReentry              bool // only the re-entry has the Lease or AtMost
	usesNewValues                 bool // each call gets its lock from the client again
}

func pickFrom(r *rand.Rand, choices ...string) string { return choices[r.IntN(len(choices))] }

func newLossStory(seed uint64) lossStory {
	r := rand.New(rand.NewPCG(seed, 0))
	return lossStory{
		kind:      pickFrom(r, append(slices.Sorted(maps.Keys(checkedKinds)), "multi", "quorum", "quorum")...),
		ownership: pickFrom(r, "an owner", "an enclosing lock", "an inner owner"),
		loss:      pickFrom(r, "none", "Lease", "AtMost", "deleted", "deleted unnoticed"),
		unlock:    pickFrom(r, "ctx", "ctx", "the hold", "its context", "an inner owner of its context"),
		reenters:  r.IntN(2) == 0, hasInnerLayer: r.IntN(2) == 0, usesNewValues: r.IntN(2) == 0, losesOnlyReentry: r.IntN(2) == 0,
	}
}

func TestUnlockReportsEachLossOnce(t *testing.T) {
	stories := make(map[string]lossStory)
	for seed := range sized[uint64](1000, 100) {
		stories[fmt.Sprint(seed)] = newLossStory(seed)
	}
	playEach(t, 3, stories, func(s scene, story lossStory) {
		s.Logf("%+v", story)
		story.play(s)
	})
}

func (story lossStory) play(s scene) {
	c, q := s.Connect(), s.quorum()
	newLock := func() holdfast.Locker {
		if story.kind == "quorum" {
			return rlock.Quorum(q.locks...)
		}
		return checkedKinds[story.kind](c)
	}
	same := newLock()
	lock := func() holdfast.Locker {
		if story.usesNewValues {
			return newLock()
		}
		return same
	}
	ctx := holdfast.WithOwner(s.Ctx)
	if story.ownership != "an owner" {
		enclosing := s.lock(c.Lock("enclosing"))
		defer s.unlock(enclosing)
		if ctx = enclosing.Context(); story.ownership == "an inner owner" {
			ctx = holdfast.WithInnerOwner(ctx)
		}
	}

	opts := map[string][]rlock.Option{"Lease": {holdfast.Lease(time.Second)}, "AtMost": {holdfast.AtMost(time.Second)}}[story.loss]
	keepsOuter, outerOpts := story.reenters && story.losesOnlyReentry && opts != nil, opts
	if keepsOuter {
		outerOpts = nil
	}
	holds := []*holdfast.Hold{s.must(lock().Lock(ctx, outerOpts...))}
	if story.reenters && story.ownership == "an enclosing lock" {
		holds = append(holds, s.must(lock().Lock(holds[0].Context(), opts...)))
	} else if story.reenters {
		holds = append(holds, s.must(lock().Lock(ctx, opts...)))
	}
	time.Sleep(bubble.Moment)
	if story.loss == "deleted" || story.loss == "deleted unnoticed" {
		story.deleteKeys(s)
	}
	if story.loss != "deleted unnoticed" {
		time.Sleep(lease)
	}
	keepsAMember := story.kind == "multi" && story.loss == "deleted" && story.ownership == "an enclosing lock" // which ctx can't re-enter
	if story.hasInnerLayer && story.loss != "none" && story.loss != "deleted unnoticed" && !keepsAMember && !keepsOuter {
		s.must(lock().Lock(ctx))
		require.NoError(s, lock().Unlock(ctx))
	}

	for i, h := range slices.Backward(holds) {
		switch err := story.unlockHold(ctx, lock(), h); {
		case story.loss == "none", keepsOuter && i == 0:
			require.NoError(s, err)
		case story.loss != "deleted unnoticed" || i == 0: // a re-entry ends without a command
			require.ErrorIs(s, err, holdfast.ErrLost)
		}
	}
	err := lock().Unlock(ctx)
	require.ErrorIs(s, err, holdfast.ErrNotHeld)
	require.NotErrorIs(s, err, holdfast.ErrLost, "an old loss is no new alarm")
	s.unlock(s.must(newLock().TryLock(s.Ctx, holdfast.Wait(time.Second))))
}

// deleteKeys removes a quorum from all servers, or else the lock, or the last member of a multi lock.
func (story lossStory) deleteKeys(s scene) {
	switch story.kind {
	case "quorum":
		for i := range s.Servers {
			require.NoError(s, s.Dial(i, bubble.Instant).Del(s.Ctx, "quorum").Err())
		}
	case "multi":
		s.del("b")
	default:
		s.del("a")
	}
}

func (story lossStory) unlockHold(ctx context.Context, l holdfast.Locker, h *holdfast.Hold) error {
	switch story.unlock {
	case "the hold":
		return h.Unlock(ctx)
	case "its context":
		ctx = h.Context()
	case "an inner owner of its context":
		ctx = holdfast.WithInnerOwner(h.Context())
	}
	return l.Unlock(ctx)
}

func TestLostReentryIsUnlockedOnceThroughAnyValueOfAMultiLock(t *testing.T) {
	playEach(t, 1, map[string]func(*holdfast.Client) holdfast.Locker{
		"of locks": checkedKinds["multi"],
		"of multi locks": func(c *holdfast.Client) holdfast.Locker {
			return c.MultiLock(checkedKinds["multi"](c), c.MultiLock(c.Lock("c"), c.Lock("d")))
		},
	}, func(s scene, newLock func(*holdfast.Client) holdfast.Locker) {
		c, ctx := s.Connect(), holdfast.WithOwner(s.Ctx)
		m := newLock(c)
		s.must(m.Lock(ctx))
		s.must(m.Lock(ctx, holdfast.Lease(time.Second)))
		time.Sleep(2 * time.Second)
		require.ErrorIs(s, newLock(c).Unlock(ctx), holdfast.ErrLost)
		require.NoError(s, m.Unlock(ctx))
		require.Empty(s, c.Holds())
	})
}

func TestLostReentryOfAQuorumIsUnlockedOnceIfTheOuterHoldLacksAServer(t *testing.T) {
	playEach(t, 3, map[string]int{"first": 0, "last": 2}, func(s scene, lacking int) {
		q, ctx := s.quorum(), holdfast.WithOwner(s.Ctx)
		outer := s.must(q.Lock(ctx))
		time.Sleep(bubble.Moment)
		require.NoError(s, s.Dial(lacking, bubble.Instant).Del(s.Ctx, "quorum").Err())
		time.Sleep(lease)
		s.must(q.Lock(ctx, holdfast.Lease(time.Second)))
		time.Sleep(2 * time.Second)
		require.ErrorIs(s, rlock.Quorum(q.locks...).Unlock(ctx), holdfast.ErrLost)
		require.NoError(s, outer.Context().Err())
		require.NoError(s, q.Unlock(ctx))
		require.ErrorIs(s, context.Cause(outer.Context()), holdfast.ErrReleased)
	})
}

func TestLostReentryIsRememberedWhenTheHoldBeforeItIsUnlocked(t *testing.T) {
	for name, isMiddleLost := range map[string]bool{"held": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			playEach(t, 1, checkedKinds, func(s scene, newLock func(*holdfast.Client) holdfast.Locker) {
				l, ctx := newLock(s.Connect()), holdfast.WithOwner(s.Ctx)
				outer := s.must(l.Lock(ctx))
				var opts []rlock.Option
				if isMiddleLost {
					opts = append(opts, holdfast.Lease(time.Second))
				}
				middle := s.must(l.Lock(ctx, opts...))
				s.must(l.Lock(ctx, holdfast.Lease(time.Second)))
				time.Sleep(2 * time.Second)
				require.Equal(s, isMiddleLost, errors.Is(middle.Unlock(ctx), holdfast.ErrLost))
				require.ErrorIs(s, l.Unlock(ctx), holdfast.ErrLost)
				require.NoError(s, outer.Context().Err())
				require.NoError(s, l.Unlock(ctx))
			})
		})
	}
}

func TestLossIsRememberedAmongManyOthers(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		requests := make([]context.Context, sized(10_000, 5000))
		for i := range requests {
			requests[i] = holdfast.WithOwner(s.Ctx)
			s.must(c.Lock(fmt.Sprint("lost", i)).Lock(requests[i], holdfast.Lease(time.Second)))
		}
		time.Sleep(2 * time.Second)
		for i := range 5000 {
			ctx, l := holdfast.WithOwner(s.Ctx), c.Lock(fmt.Sprint("other", i))
			s.must(l.Lock(ctx))
			require.NoError(s, l.Unlock(ctx))
		}
		for i, ctx := range requests {
			require.ErrorIs(s, c.Lock(fmt.Sprint("lost", i)).Unlock(ctx), holdfast.ErrLost)
		}
	})
}
