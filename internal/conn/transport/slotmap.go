package transport

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// awaitSlotMap blocks until a new cluster client has tried to load its slot map. It returns an error only if ctx ends first.
// The command that follows meets any other failure again, and diagnoses it.
//
// go-redis asks its addresses one after another, in random order. A frozen node uses up the time of an attempt, and the
// next attempt would draw a new order. So the load doesn't end with an attempt.
func (t *Transport) awaitSlotMap(ctx context.Context) error {
	if t.cluster == nil || t.hasSlotMap.Load() {
		return nil
	}
	if o := t.cluster.Options(); len(o.Addrs) < 2 || o.ClusterSlots != nil {
		return nil
	}
	select {
	case <-t.loadingSlots.DoChan("", func() (any, error) { return nil, t.loadSlotMap() }):
		return nil
	case <-ctx.Done():
		return errNoConnection
	}
}

// loadSlotMap blocks until go-redis has tried to load the slot map, or the client is closed.
func (t *Transport) loadSlotMap() error {
	ended := make(chan error, 1)
	isOpen := t.cfg.Tasks.Go(func() {
		_, err := t.cluster.MasterForKey(t.cfg.Tasks.Context(), "")
		t.hasSlotMap.Store(err == nil || errors.Is(err, redis.ErrClusterTopologyUnhealthy))
		ended <- err
	})
	if !isOpen {
		return nil
	}
	return <-ended
}

// reloadIfSilentLocked reloads the slot map at intervals while batches wait for a silent node, whose replica may have taken
// over. A failed attempt causes a reload too, but with TLS the next attempt can be many seconds away.
func (s *server) reloadIfSilentLocked(now time.Time) {
	if s.reloadSlots == nil || s.conns.silentSince.IsZero() || s.batches.inFlight()+s.batches.waiting() == 0 || s.isClosed() {
		return
	}
	if now.Sub(task.Later(s.conns.silentSince, s.reloadedAt)) >= timeouts.Connect {
		s.reloadedAt = now
		s.reloadSlots()
	}
	s.dispatchAtLocked(now, task.Later(s.conns.silentSince, s.reloadedAt).Add(timeouts.Connect))
}
