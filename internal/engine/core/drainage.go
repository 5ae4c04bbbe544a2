package core

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Drainage tells the registries which holds the running functions rely on, and releases such a hold after those functions.
//
// A function relies on its own hold, on the holds from whose contexts its context derives, on the holds that were acquired with
// its context, and on the holds of its caller's explicit owner.
type Drainage struct {
	svc *Services
	// The ends of the functions that were running when the drainage began.
	byFunction map[*lease.Function]chan struct{}
	byHold     map[uint64]Ends
	byOwner    map[string]Ends

	ctx  context.Context // ends when Shutdown stops waiting
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu     sync.Mutex
	failed []error
}

// Ends are the channels that some functions close when they end.
type Ends []chan struct{}

// beginDrainage cancels the running functions. They count as a request in flight until they have ended. The caller must call finish.
func (s *Services) beginDrainage(ctx context.Context) *Drainage {
	d := &Drainage{svc: s, byFunction: s.runningFunctions(), byHold: make(map[uint64]Ends), byOwner: make(map[string]Ends)}
	d.ctx, d.stop = context.WithCancel(ctx)
	for f, ended := range d.byFunction {
		holdIDs, ownerIDs := f.Around()
		for _, id := range holdIDs {
			d.byHold[id] = append(d.byHold[id], ended)
		}
		for _, id := range slices.Compact(ownerIDs) {
			d.byOwner[id] = append(d.byOwner[id], ended)
		}
	}
	delete(d.byOwner, "")
	for f := range d.byFunction { // after the loop above, because a function that has ended knows no holds
		f.Cancel(errs.ErrClosed)
	}
	if len(d.byFunction) > 0 {
		d.ReleaseAfter(slices.Collect(maps.Values(d.byFunction)), func(context.Context) error { return nil })
	}
	return d
}

// Reliant returns the ends of the functions that rely on the hold with the given ID, which was acquired at origin.
func (d *Drainage) Reliant(id uint64, origin lease.Origin) Ends {
	ends := slices.Concat(d.byHold[id], d.byOwner[origin.OwnerID()])
	for f := range origin.Functions() {
		if ended := d.byFunction[f]; ended != nil {
			ends = append(ends, ended)
		}
	}
	return ends
}

// ReleaseAfter calls release in the background after all ends, unless Shutdown stops waiting first. It doesn't block.
func (d *Drainage) ReleaseAfter(ends Ends, release func(context.Context) error) {
	d.svc.BeginRequest()
	d.wg.Go(func() {
		defer d.svc.EndRequest()
		for _, ended := range ends {
			select {
			case <-ended:
			case <-d.ctx.Done():
				return
			case <-d.svc.Tasks.Done():
				return
			}
		}
		if err := release(d.ctx); err != nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.failed = append(d.failed, err)
		}
	})
}

// finish gives up the releases that still wait, and returns the errors of the others.
func (d *Drainage) finish() error {
	d.stop()
	d.wg.Wait()
	return errors.Join(d.failed...)
}
