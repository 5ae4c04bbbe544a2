package quorum

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

func TestQuorumQueuePassesOverNearDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := queueKey{members: t.Name()}
		join := func(timeout time.Duration) *queuedCaller {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return joinQueue(ctx, key, 5*time.Millisecond, new(hold.Options))
		}
		first, hurried, lessHurried := join(time.Hour), join(100*time.Millisecond), join(101*time.Millisecond)
		unlimited := joinQueue(t.Context(), key, 5*time.Millisecond, new(hold.Options))
		time.Sleep(90 * time.Millisecond)
		order := []*queuedCaller{first, unlimited, lessHurried, hurried}
		for i, next := range order {
			require.True(t, next.hasTurn(), "turn %d", i)
			next.leave()
		}
	})
}

// No client owns a queue, so nothing else would remove one.
func TestQuorumQueueIsRemovedAfterAHoldWithoutUnlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := queueKey{members: t.Name()}
		exists := func() bool {
			queues.mu.Lock()
			defer queues.mu.Unlock()
			return queues.byKey[key] != nil
		}
		winner := joinQueue(t.Context(), key, time.Millisecond, new(hold.Options))
		winner.reportHold(nil)
		winner.reportVote(vote{won: true, replies: []memberReply{{index: 0}}})
		winner.leave()
		require.True(t, exists())
		time.Sleep(time.Second)
		require.False(t, exists())
	})
}
