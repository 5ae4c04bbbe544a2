package transport

import (
	"context"
	"time"
)

// A new cluster client of go-redis asks its addresses for the slot map one after another, in random order, so a frozen
// node can use up the time of a command for a healthy node. The order can't be chosen, but each concurrent load draws
// its own.
const (
	// slotLoadDelay is how long the loads in flight may take before another starts.
	slotLoadDelay = 75 * time.Millisecond
	maxSlotLoads  = 16
)

// awaitSlotMap blocks until a cluster client has its first slot map. It returns an error only if no node replied in
// time. The command that follows meets any other failure again, and diagnoses it.
func (t *Transport) awaitSlotMap(ctx context.Context) error {
	if t.cluster == nil || t.hasSlotMap.Load() {
		return nil
	}
	if o := t.cluster.Options(); len(o.Addrs) < 2 || o.ClusterSlots != nil {
		return nil
	}
	select {
	case loaded := <-t.loadingSlots.DoChan("", func() (any, error) { return nil, t.loadSlotMap(context.WithoutCancel(ctx)) }):
		return loaded.Err
	case <-ctx.Done():
		return errNoConnection
	}
}

// loadSlotMap starts loads until one of them returns.
func (t *Transport) loadSlotMap(ctx context.Context) error {
	ctx, cancel := t.sendContext(ctx)
	defer cancel()
	returned := make(chan struct{}, maxSlotLoads)
	load := func() {
		if _, err := t.cluster.MasterForKey(ctx, ""); err == nil {
			t.hasSlotMap.Store(true)
		}
		returned <- struct{}{}
	}
	for loads := 0; ; loads++ {
		if loads < maxSlotLoads && !t.cfg.Tasks.Go(load) {
			return nil // the client is closed
		}
		select {
		case <-returned:
			return nil
		case <-ctx.Done():
			return errNoConnection
		case <-time.After(slotLoadDelay):
		}
	}
}
