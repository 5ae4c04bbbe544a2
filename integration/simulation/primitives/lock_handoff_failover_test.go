package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// lostHandoff passes the lock from a first caller to a second, and promotes a replica that has only the first hold. It
// returns the second hold, and the callers behind it.
func (k backlogKind) lostHandoff(s scene) (*rlock.Hold, []*waiter) {
	replica := s.Servers[0].AddReplica(time.Microsecond)
	first, waiters := k.backlog(s, s.Ctx, s.Connect(holdfast.WithoutReplicas()), 3)
	time.Sleep(3 * bubble.RoundTrip)
	replica.CutOff()
	s.unlock(first)
	second := waiters[0].granted()
	replica.Promote()
	return second, waiters[1:]
}

// Redis had a holder ID of this client throughout, so nobody else can have entered.
func TestHandoffAfterAFailoverThatLostTheLastHandoffIsNoLoss(t *testing.T) {
	playEach(t, 1, passedByCommand, func(s scene, k backlogKind) {
		second, waiters := k.lostHandoff(s)
		handoffs := record(s, k.script)
		s.unlock(second)
		third := waiters[0].granted()
		require.Len(s, handoffs(), 1)
		if k.script == "transfer.lua" {
			require.Equal(s, map[string]string{third.Owner(): "1"}, s.holders(lockName))
		}
		s.unlock(third)
		holdInTurn(s, waiters[1:], 0)
		require.Empty(s, s.holders(lockName))
	})
}

func TestLongHoldReportsThatAFailoverLostItsHandoff(t *testing.T) {
	kinds := map[string]backlogKind{"Lease": {lock: plainSide, lease: lease}, "owners": passedByCommand["owners"]}
	playEach(t, 1, kinds, func(s scene, k backlogKind) {
		second, waiters := k.lostHandoff(s)
		<-second.Context().Done()
		lostAt := time.Now()
		require.ErrorIs(s, context.Cause(second.Context()), holdfast.ErrLost)
		require.ErrorIs(s, second.Unlock(s.Ctx), holdfast.ErrLost)
		holdInTurn(s, waiters, 0)
		require.Less(s, time.Since(lostAt), bubble.Moment, "a release has removed the first holder ID")
	})
}

func TestHandoffAfterAFailoverLeavesTheHoldOfAnotherClient(t *testing.T) {
	playEach(t, 1, passedByCommand, func(s scene, k backlogKind) {
		second, waiters := k.lostHandoff(s)
		require.NoError(s, s.Admin.Del(s.Ctx, lockName).Err())
		other := take(s, s.Ctx, k.lock(s.Connect()))
		require.ErrorIs(s, second.Unlock(s.Ctx), holdfast.ErrLost)
		time.Sleep(settle)
		waiters[0].requireBlocked()
		s.unlock(other)
		holdInTurn(s, waiters, 0)
	})
}

// Other clients could enter between two turns, and the earlier turn's lease must not pass to a later caller.
func TestHandoffAfterAFailoverRejectsTheHolderIDOfAnEarlierTurn(t *testing.T) {
	play(t, func(s scene) {
		replica := s.Servers[0].AddReplica(time.Microsecond)
		c := s.Connect(holdfast.WithoutReplicas())
		earlier := take(s, s.Ctx, plainSide(c), holdfast.Lease(time.Hour))
		time.Sleep(3 * bubble.RoundTrip)
		replica.CutOff()
		s.unlock(earlier)
		first, waiters := backlogKind{lock: plainSide, lease: lease}.backlog(s, s.Ctx, c, 1)
		replica.Promote()

		require.ErrorIs(s, first.Unlock(s.Ctx), holdfast.ErrLost)
		<-waiters[0].granted().Context().Done()
		s.unlock(take(s, s.Ctx, plainSide(s.Connect()), holdfast.Wait(lease)))
	})
}
