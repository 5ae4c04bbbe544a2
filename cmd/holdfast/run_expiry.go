package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/task"
)

// untilNearExpiry returns the context of a renewed hold, but also cancels it when only lead is left of the lease. A job that
// ignores SIGTERM is then gone before the next holder starts. The caller must call stop.
func untilNearExpiry(h hold.Held, lead time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(h.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for expiry := h.ExpiresAt(); !expiry.IsZero(); expiry = h.ExpiresAt() { // otherwise the hold's own cause follows
			if left := time.Until(expiry); left <= lead {
				cancel(fmt.Errorf("the lock will be lost in %v, because Redis confirms no renewal", left.Round(time.Second/10)))
				return
			}
			if !task.Sleep(time.Until(expiry)-lead, ctx.Done()) {
				return
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}
