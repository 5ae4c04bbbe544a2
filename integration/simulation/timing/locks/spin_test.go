package locks

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// A spin lock and a plain lock of one name share their line, and so the ticket that a plain waiter leaves behind.
func TestSpinWaiterKeepsItsBackoffAfterAPlainWaiterHasLeft(t *testing.T) {
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		require.NoError(s, s.Admin.HSet(s.Ctx, name, "other:1", 1).Err())
		c := s.Connect()
		plain := queue(s, s.Ctx, c.Lock(name), rlock.Wait(time.Second))
		attempts := record(s, "acquire.lua")
		requireBusy(s, s.Ctx, c.SpinLock(name, rlock.ConstantBackoff(time.Hour)), rlock.Wait(3*time.Second))
		require.ErrorIs(s, plain.result(), holdfast.ErrNotAcquired)
		require.LessOrEqual(s, len(attempts()), 3)
	})
}
