package recipes

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rquota"
)

// The guide's page on limits gives both in one sentence each.
func TestRestoredBudgetRefusesAtOnce(t *testing.T) {
	t.Parallel()
	const budget, recorded = 1000, 1200
	bubble.Play(t, func(s *bubble.Scene) {
		quota := s.Connect().Quota("customer", rquota.Month("cents", budget, time.UTC))
		_, err := quota.Acquire(s.Ctx, rquota.Cost("cents", 300)) // all that Redis has seen since the loss
		require.NoError(s, err)

		usage, err := quota.Usage(s.Ctx)
		require.NoError(s, err)
		grant, err := quota.Acquire(s.Ctx, rquota.Cost("cents", 0))
		require.NoError(s, err)
		require.NoError(s, grant.Settle(s.Ctx, rquota.Cost("cents", recorded-usage.Limits[0].Used)))

		ctx, cancel := context.WithTimeout(s.Ctx, time.Minute)
		defer cancel()
		start := time.Now()
		_, err = quota.Acquire(ctx, rquota.Cost("cents", 1))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Less(s, time.Since(start), bubble.Moment)
	})
}
