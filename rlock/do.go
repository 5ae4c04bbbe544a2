package rlock

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// do implements Do for any Locker. acquire locks l for the user's line. A Do method must call do directly, or that line is wrong.
func do(ctx context.Context, l Locker, fn func(ctx context.Context) error, acquire func(hold.CallSite) (*Hold, error)) error {
	if fn == nil {
		return errs.Invalid("run under lock %s: the function is nil", errs.Quote(l.Name()))
	}
	h, err := acquire(hold.CallSiteAt(2))
	if err != nil {
		return err
	}
	return h.run(ctx, fn)
}

// run calls fn as a function that Shutdown waits for, and then releases h. Inside do, its variables would be on the stack during
// the acquisition, which makes it more expensive for a new goroutine to grow its stack.
func (h *Hold) run(ctx context.Context, fn func(ctx context.Context) error) error {
	f := lease.NewFunction(h.state().InnerContext(), h.state(), h.Name(), lease.OriginOf(ctx), lease.NoGrace)
	holders, others := appendHolders(make([]*core.Services, 0, 1), h.impl), h.memberClients()
	defer func() {
		for _, client := range append(holders, others...) {
			client.Drain.EndFunction(f)
		}
	}()
	for _, client := range holders {
		if err := client.Drain.BeginFunction(ctx, f); err != nil {
			client.ReleaseOrLog(ctx, h)
			return err
		}
	}
	for _, client := range others {
		client.Drain.OfferFunction(f, func() bool { return slices.Contains(h.holders(), client) })
	}
	return hold.Do(h, fn, func() error { return h.Unlock(ctx) }, h.logFailedRelease)
}

// logFailedRelease is core.Services.LogFailedRelease for the first client of the hold. The release of a fake hold, which has
// no client, fails only if the hold has ended.
func (h *Hold) logFailedRelease(err error) {
	if client := cmp.Or(h.holders()...); client != nil {
		client.LogFailedRelease(h.Name(), err)
	}
}

// holders returns the client of the hold, or those of its members. A fake hold has none.
func (h *Hold) holders() []*core.Services { return appendHolders(nil, h.impl) }

func appendHolders(clients []*core.Services, h hold.Impl) []*core.Services {
	switch impl := h.(type) {
	case *lock.Hold:
		clients = append(clients, impl.Services())
	case *composite.Hold:
		for _, member := range impl.Snapshot() { // a custom Locker shows its client only through its hold
			clients = appendHolders(clients, member)
		}
	}
	return slices.Compact(clients)
}

// memberClients returns the clients of all members of a composite hold, also of those that a quorum hasn't got.
func (h *Hold) memberClients() []*core.Services {
	if g, ok := h.impl.(*composite.Hold); ok {
		return slices.Compact(g.Lock.Clients())
	}
	return nil
}
