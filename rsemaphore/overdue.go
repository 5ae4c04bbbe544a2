package rsemaphore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// permitLimit is the maximum hold time of a permit. See holdfast.AtMost.
type permitLimit struct {
	hold.Limit
	timer    *time.Timer
	stopOnce sync.Once
	released chan struct{} // closed when the holder's Release has succeeded
}

// setLimit starts the maximum hold time. The caller holds the registry's mutex, which orders it before end.
func (g *grant) setLimit(limit hold.Limit) {
	g.limit.Limit = limit
	if limit.IsSet() {
		g.limit.released = make(chan struct{})
		g.limit.timer = time.AfterFunc(limit.Max, func() { g.svc.Tasks.Do(func() { _ = g.checkEnded() }) })
	}
}

// endOverdue ends a permit whose limit has passed, and releases it one safety margin later.
func (g *grant) endOverdue() {
	g.svc.Drain.CountOverdue(1)
	g.svc.Drain.BeginRequest() // Shutdown waits for the release
	ended := g.end(g.limit.Exceeded(g.lease.Name, g.callSite))
	release := func() {
		defer g.svc.Drain.EndRequest()
		g.releaseAfterMargin()
	}
	if !ended || !g.svc.Tasks.Go(release) {
		g.svc.Drain.CountOverdue(-1)
		g.svc.Drain.EndRequest()
	}
}

// releaseAfterMargin releases an overdue permit after the safety margin, unless the client is closed first.
func (g *grant) releaseAfterMargin() {
	isDue := false
	select {
	case <-time.After(lease.Margin(min(g.lease.Duration(), g.svc.Lease))):
		isDue = true
	case <-g.svc.Tasks.Done():
	case <-g.limit.released:
	}
	g.svc.Drain.CountOverdue(-1)
	if !isDue {
		return
	}
	if err := g.sem.releaseExisting(context.Background(), []id{g.id}); err != nil && !errors.Is(err, errs.ErrClosed) {
		g.svc.Notify.Log.Warn("holdfast: could not release a permit that was held too long; it expires by itself",
			"name", g.lease.Name, "permit", g.lease.Field, "cause", err)
	}
}

// releaseIfOverdue releases a permit that has ended at its limit, because its holder has stopped.
func (g *grant) releaseIfOverdue(ctx context.Context) (err error) {
	if errors.Is(*g.cause.Load(), errs.ErrHeldTooLong) {
		g.limit.stopOnce.Do(func() {
			if err = g.sem.releaseExisting(ctx, []id{g.id}); err == nil {
				close(g.limit.released)
			}
		})
	}
	return err
}
