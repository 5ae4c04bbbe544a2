package rlock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// silentHold is a member whose server never replies.
type silentHold struct{ hold.Impl }

func (silentHold) Unlock(ctx context.Context) error {
	<-ctx.Done()
	return errs.ErrUncertain
}

// How long a release waits after its context has ended is up to the member: the quorum adds nothing.
func TestQuorumUnlockPassesAnEndedContextOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := &Hold{silentHold{}}
		g := &groupHold{group: &group{need: 2}, members: []*Hold{silent, silent, silent}, memberTimeout: memberTimeoutFor(time.Minute)}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		start := time.Now()
		require.ErrorIs(t, g.Unlock(ctx), errs.ErrUncertain)
		require.Zero(t, time.Since(start))
	})
}
