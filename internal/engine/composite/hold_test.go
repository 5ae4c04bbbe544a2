package composite

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// unresponsiveHold is a member whose server never replies.
type unresponsiveHold struct{ hold.Impl }

func (unresponsiveHold) Unlock(ctx context.Context) error {
	<-ctx.Done()
	return errs.ErrUncertain
}

// The member decides how long a release waits once its context is done. The quorum adds no delay.
func TestQuorumUnlockAddsNoDelayToACanceledContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unresponsive := unresponsiveHold{}
		g := &Hold{Lock: &Lock{Need: 2}, Members: []hold.Impl{unresponsive, unresponsive, unresponsive}, MemberTimeout: 500 * time.Millisecond}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		start := time.Now()
		require.ErrorIs(t, g.Unlock(ctx), errs.ErrUncertain)
		require.Zero(t, time.Since(start))
	})
}
