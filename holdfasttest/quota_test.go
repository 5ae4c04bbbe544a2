package holdfasttest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestQuotaInFakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx, midnight := NewServer(t), t.Context(), time.Now()
		limits := []rquota.Limit{rquota.Rate("tokens", 600, time.Minute), rquota.Window("calls", 4, 3*time.Minute)}
		client := s.Client()
		a, b := client.Quota("api", limits...), s.Client().Quota("api", limits...)
		acquire := func(q *rquota.Quota, tokens int64, want time.Duration) *rquota.Grant {
			t.Helper()
			grant, err := q.Acquire(ctx, rquota.Cost("tokens", tokens))
			require.NoError(t, err)
			require.Equal(t, want, time.Since(midnight))
			return grant
		}

		require.NoError(t, acquire(a, 600, 0).Settle(ctx, rquota.Cost("tokens", 500)))
		acquire(b, 100, 0)
		acquire(b, 300, 30*time.Second)
		require.NoError(t, a.Pause(ctx, 2*time.Minute))
		info, err := client.Inspect(ctx, "api")
		require.NoError(t, err)
		require.Equal(t, "paused for 2m0s; calls: 3 of 4, resets in 2m30s; tokens: 600 of 600, resets in 1m0s", info.Details()[0])
		acquire(b, 1, 150*time.Second)
		acquire(a, 1, 3*time.Minute)

		time.Sleep(3*time.Minute + time.Second)
		info, err = client.Inspect(ctx, "api")
		require.NoError(t, err)
		require.Equal(t, holdfast.KindFree, info.Kind)
	})
}

func TestFastForwardRefillsAQuota(t *testing.T) {
	s := NewServer(t)
	client := s.Client(clienttest.Options()...)
	q := client.Quota("api", rquota.Rate("day", 1, 24*time.Hour))
	for range 2 {
		for _, want := range []bool{true, false} {
			d, err := q.Allow(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, d.Allowed)
		}
		var kinds []holdfast.Kind
		for info, err := range client.Locks(t.Context(), "*") {
			require.NoError(t, err)
			kinds = append(kinds, info.Kind)
		}
		require.Equal(t, []holdfast.Kind{holdfast.KindQuota}, kinds)
		s.FastForward(24 * time.Hour)
	}
}
