package lease

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

func TestWorkThatOutlastsItsCallerPollsTenTimesASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waited = 3*time.Second + 50*time.Millisecond
		checks, lostAt := 0, time.Now().Add(waited)
		caller, leave := context.WithCancel(t.Context())
		held := NewContext(caller, "Hold", "n", nil, &fakeHolder{end: time.Now().Add(time.Hour)}, func() error {
			if checks++; time.Now().After(lostAt) {
				return errs.ErrLost
			}
			return nil
		})
		ctx, stop := IgnoreCancel(held)
		defer stop()
		checks = 0
		leave()

		<-ctx.Done()
		require.ErrorIs(t, context.Cause(ctx), errs.ErrLost)
		require.LessOrEqual(t, time.Since(lostAt), 100*time.Millisecond)
		require.Equal(t, 32, checks, "one at once, and one after each 100 ms")
	})
}
