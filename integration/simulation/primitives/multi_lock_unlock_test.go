package primitives

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// delayedMember is a member whose Unlock waits until over is closed, which the release of another member does.
type delayedMember struct {
	rlock.Locker
	over <-chan struct{}
}

func (b *delayedMember) Unlock(ctx context.Context) error {
	<-b.over
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("cut short: %w", err)
	}
	return b.Locker.Unlock(ctx)
}

// playOnThree runs f with the lock n on each of three servers.
func playOnThree(t *testing.T, f func(s scene, clients []*holdfast.Client, locks []holdfast.Locker)) {
	t.Helper()
	playOn(t, 3, func(s scene) {
		clients := s.Process(bubble.RoundTrip)
		f(s, clients, []holdfast.Locker{clients[0].Lock("n"), clients[1].Lock("n"), clients[2].Lock("n")})
		time.Sleep(bubble.Moment)
		for _, srv := range s.Servers {
			require.False(s, srv.DB().Exists("n"))
		}
	})
}

// Nested holds of a quorum lock may have different members. Unlock on the lock leaves the outer hold its majority.
func TestQuorumUnlockKeepsTheOuterMajority(t *testing.T) {
	playOnThree(t, func(s scene, _ []*holdfast.Client, locks []holdfast.Locker) {
		quorum := rlock.Quorum(locks...)
		other := s.must(locks[2].Lock(s.Ctx)) // blocks the outer hold from the third member
		outer := s.must(quorum.Lock(s.Ctx))
		s.unlock(other)
		sibling := s.must(locks[0].Lock(outer.Context()))                       // blocks the inner hold from the first
		inner := s.must(quorum.Lock(outer.Context(), rlock.Lease(time.Minute))) // or the re-entry stays local
		s.unlock(sibling)

		require.NoError(s, quorum.Unlock(inner.Context()))
		require.ErrorIs(s, context.Cause(inner.Context()), holdfast.ErrReleased)
		require.NoError(s, outer.Context().Err())
		s.unlock(outer)
		require.ErrorIs(s, quorum.Unlock(outer.Context()), holdfast.ErrNotHeld)
	})
}

// Members that were acquired separately are released by their own Unlock, which the release of another member
// doesn't cancel.
func TestCompositeUnlockReleasesMembersThatWereAcquiredSeparately(t *testing.T) {
	playOnThree(t, func(s scene, clients []*holdfast.Client, locks []holdfast.Locker) {
		s.disconnect(clients[0]) // so that the quorum needs both others
		last := &delayedMember{Locker: locks[2]}
		for _, l := range []holdfast.Locker{clients[1].MultiLock(locks[1], last), rlock.Quorum(locks[0], locks[1], last)} {
			h := s.must(locks[1].TryLock(s.Ctx))
			s.must(last.TryLock(h.Context()))
			last.over = h.Context().Done()
			require.NoError(s, l.Unlock(h.Context()))
		}
	})
}
