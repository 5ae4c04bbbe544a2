package main

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// leased is what untilNearExpiry needs of a *holdfast.Hold.
type leased interface {
	Context() context.Context
	ExpiresAt() time.Time
}

// untilNearExpiry returns the context of a renewed hold, but also cancels it when only lead is left of the lease. A job that
// ignores SIGTERM is then gone before the next holder starts. The caller must call stop.
func untilNearExpiry(h leased, lead time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(h.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for expiry := h.ExpiresAt(); !expiry.IsZero(); expiry = h.ExpiresAt() { // otherwise the hold's own cause follows
			if left := time.Until(expiry); left <= lead {
				cancel(fmt.Errorf("the lock will be lost in %v, because Redis confirms no renewal", left.Round(time.Second/10)))
				return
			}
			select {
			case <-time.After(time.Until(expiry) - lead):
			case <-ctx.Done():
				return
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}
