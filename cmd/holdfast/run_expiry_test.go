package main

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// renewedHold is a hold whose lease is renewed by the test.
type renewedHold struct{ expiry atomic.Pointer[time.Time] }

func (h *renewedHold) renew()                 { h.expiry.Store(new(time.Now().Add(defaultLease))) }
func (*renewedHold) Context() context.Context { return context.Background() }
func (h *renewedHold) ExpiresAt() time.Time   { return *h.expiry.Load() }

func TestGraceEndsWithALeaseThatIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grace = 10 * time.Second
		var h renewedHold
		h.renew()
		ctx, stop := untilNearExpiry(&h, grace)
		defer stop()
		for range 5 {
			time.Sleep(defaultLease/3 + 17*time.Second) // an outage that begins just before a renewal
			h.renew()
		}
		require.NoError(t, ctx.Err())
		<-ctx.Done()
		require.Equal(t, grace, time.Until(h.ExpiresAt()))
		require.ErrorContains(t, context.Cause(ctx), "will be lost in 10s")
	})
}
