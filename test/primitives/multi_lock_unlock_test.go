package primitives

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// MultiLock.Unlock runs while a re-entry of the same owner has one member and awaits the reply for the other. It
// releases the existing hold and leaves the re-entry alone.
func TestMultiUnlockLeavesAConcurrentReentryAlone(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	p, c := connectVia(t, redistest.For(t), unhurried)
	names := []string{t.Name() + "-0", t.Name() + "-1"}
	l := c.MultiLock(c.FairLock(names[1]), c.FairLock(names[0]))
	ctx := func() context.Context { return holdfast.WithOwnerID(t.Context(), t.Name()) }
	outer, err := l.Lock(ctx())
	require.NoError(t, err)

	arrives := make(chan struct{})
	held := p.Add(faultproxy.Rule{
		Match: func(cmd []string) bool { return anyScript(cmd) && slices.Contains(cmd, names[1]) },
		Times: 1, Do: faultproxy.HoldReply(arrives),
	})
	enters := async(func() (*holdfast.Hold, error) { return l.TryLock(ctx(), holdfast.Lease(redistest.Never)) }) // the lease forces a round trip
	redistest.Receive(t, held.Done(), "the re-entry has run")
	leaves := async(func() (*holdfast.Hold, error) { return nil, l.Unlock(ctx()) })
	redistest.Receive(t, outer.Context().Done(), "the outer hold ends")
	close(arrives)
	require.NoError(t, redistest.Receive(t, leaves, "the other member has replied").err)
	in := redistest.Receive(t, enters, "the member has replied")
	require.NoError(t, in.err)
	require.NoError(t, in.hold.Context().Err())
	for _, name := range names {
		n, err := c.FairLock(name).HoldCount(ctx())
		require.NoError(t, err)
		require.Equal(t, 1, n, name)
	}
	require.ErrorIs(t, outer.Unlock(t.Context()), holdfast.ErrNotHeld)
	require.NoError(t, in.hold.Unlock(t.Context()))
	require.ErrorIs(t, l.Unlock(ctx()), holdfast.ErrNotHeld)
	requireNoKeys(t, rdb, t.Name())
}

// gated is a member whose Unlock blocks.
type gated struct {
	rlock.Locker
	gate <-chan struct{}
}

func (g gated) Unlock(ctx context.Context) error {
	<-g.gate
	return g.Locker.Unlock(ctx)
}

// If the lock and the hold release the same hold concurrently, one succeeds. The other releases no member, neither
// of that hold nor of the enclosing one.
func TestOneOfTwoConcurrentMultiUnlocksWins(t *testing.T) {
	t.Parallel()
	c := connectUnhurried(t)
	gate := make(chan struct{})
	l := c.MultiLock(c.FairLock(t.Name()+"-0"), gated{c.FairLock(t.Name() + "-1"), gate})
	ctx := holdfast.WithOwner(t.Context())
	outer, err := l.Lock(ctx)
	require.NoError(t, err)
	inner, err := l.Lock(ctx)
	require.NoError(t, err)
	byLock := async(func() (*holdfast.Hold, error) { return nil, l.Unlock(ctx) })
	redistest.Receive(t, inner.Context().Done(), "the inner hold ends")
	require.ErrorIs(t, inner.Unlock(t.Context()), holdfast.ErrNotHeld)
	close(gate)
	require.NoError(t, redistest.Receive(t, byLock, "nothing to wait for").err)
	require.NoError(t, outer.Context().Err())
	require.NoError(t, outer.Unlock(t.Context()))
	require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), t.Name()))

	// Repeat, so that both orders occur.
	for range 20 {
		outer, err := l.Lock(ctx)
		require.NoError(t, err)
		inner, err := l.Lock(ctx)
		require.NoError(t, err)
		byLock := async(func() (*holdfast.Hold, error) { return nil, l.Unlock(ctx) })
		err = inner.Unlock(t.Context())
		require.NoError(t, redistest.Receive(t, byLock, "nothing to wait for").err)
		if err != nil {
			require.ErrorIs(t, err, holdfast.ErrNotHeld)
			require.NoError(t, outer.Unlock(t.Context()))
		} else {
			require.ErrorIs(t, outer.Unlock(t.Context()), holdfast.ErrNotHeld)
		}
		require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), t.Name()))
	}
}

// ofThree runs a test on a multi lock of three members, both plain and wrapped.
func ofThree(t *testing.T, test func(t *testing.T, ls []rlock.Locker, l *rlock.MultiLock)) {
	for way, wrap := range multiWays {
		t.Run(way, func(t *testing.T) {
			c := connectUnhurried(t)
			ls := members(t, c, wrap, 3)
			test(t, ls, c.MultiLock(ls...))
		})
	}
}

// Unlock releases the remaining members of the newest hold and reports the missing ones. The enclosing hold is not
// affected.
func TestMultiUnlockReleasesTheRemainingMembers(t *testing.T) {
	t.Parallel()
	ofThree(t, func(t *testing.T, ls []rlock.Locker, l *rlock.MultiLock) {
		outer, err := l.Lock(t.Context())
		require.NoError(t, err)
		_, err = l.Lock(outer.Context())
		require.NoError(t, err)
		require.NoError(t, ls[1].Unlock(outer.Context()))
		require.ErrorIs(t, l.Unlock(outer.Context()), holdfast.ErrNotHeld)
		require.NoError(t, outer.Context().Err())
		require.NoError(t, l.Unlock(outer.Context()))
		require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), t.Name()))
	})
}

// A second Unlock of a multi lock that lost a member still reports a loss, although the other members were
// released. errors.As agrees with errors.Is.
func TestMultiUnlockAfterALoss(t *testing.T) {
	t.Parallel()
	ofThree(t, func(t *testing.T, ls []rlock.Locker, l *rlock.MultiLock) {
		h, err := l.Lock(holdfast.WithOwner(t.Context()))
		require.NoError(t, err)
		require.NoError(t, redistest.For(t).Client(t).Del(t.Context(), ls[1].Name()).Err())
		requireLost(t, h.Unlock(t.Context()))
		requireLost(t, l.Unlock(h.Context()))
		require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), t.Name()))
	})
}

func requireLost(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, holdfast.ErrLost)
	var e *holdfast.NotHeldError
	require.ErrorAs(t, err, &e)
	require.Equal(t, holdfast.Lost, e.Reason)
}

// Nested and resumed multi locks are released completely too.
func TestMultiUnlockReleasesNestedAndResumedHolds(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := connectUnhurried(t)
	ctx := holdfast.WithOwner(t.Context())
	t.Run("nested", func(t *testing.T) {
		ls := members(t, c, multiWays["plain"], 4)
		l := c.MultiLock(ls[0], c.MultiLock(ls[1:]...))
		h, err := l.Lock(ctx)
		require.NoError(t, err)
		one, err := ls[2].Lock(ctx)
		require.NoError(t, err)
		require.NoError(t, l.Unlock(ctx))
		require.NoError(t, one.Context().Err())
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
		require.NoError(t, one.Unlock(t.Context()))
		require.Empty(t, remainingKeys(t, rdb, t.Name()))
	})
	t.Run("resumed", func(t *testing.T) {
		ls := members(t, c, multiWays["plain"], 4)
		l := c.MultiLock(ls...)
		h, err := l.Lock(ctx)
		require.NoError(t, err)
		handle, err := h.Detach()
		require.NoError(t, err)
		_, err = c.Resume(ctx, handle)
		require.NoError(t, err)
		require.NoError(t, c.MultiLock(ls...).Unlock(ctx))
		require.Empty(t, remainingKeys(t, rdb, t.Name()))
	})
}
