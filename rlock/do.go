package rlock

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// do implements Do for any Locker. A Do method must call it directly, or the call site is wrong.
func do(ctx context.Context, l Locker, fn func(ctx context.Context) error, opts []Option) error {
	if fn == nil {
		return errs.Invalid("run under lock %s: the function is nil", errs.Quote(l.Name()))
	}
	h, err := l.Lock(ctx, hold.CallSiteAt(2).AddTo(opts)...)
	if err != nil {
		return err
	}
	f := lease.NewFunction(h.innerContext(), h.Name(), lease.OriginOf(ctx), nil)
	clients := h.clients()
	defer func() {
		for _, client := range clients {
			client.EndFunction(f)
		}
	}()
	for _, client := range clients {
		// A quorum goes on without a client that is closed.
		if err := client.BeginFunction(ctx, f); err != nil && slices.Contains(h.holders(), client) {
			client.ReleaseOrLog(ctx, h)
			return err
		}
	}
	return hold.Do(h, fn, func() error { return h.Unlock(ctx) }, h.logFailedRelease)
}

// logFailedRelease is core.Services.LogFailedRelease for the first client of the hold. The release of a fake hold, which has
// no client, fails only if the hold has ended.
func (h *Hold) logFailedRelease(err error) {
	if client := cmp.Or(h.clients()...); client != nil {
		client.LogFailedRelease(h.Name(), err)
	}
}

// holders returns the client of the hold, or those of its members. A fake hold has none.
func (h *Hold) holders() (clients []*core.Services) {
	switch impl := h.impl.(type) {
	case *lock.Hold:
		return []*core.Services{impl.Services()}
	case *compositeHold:
		for _, member := range impl.snapshot() { // a custom Locker shows its client only through its hold
			clients = append(clients, member.holders()...)
		}
	}
	return clients
}

// clients is holders, with the clients of the members that a quorum hasn't got. A client may appear more than once.
func (h *Hold) clients() []*core.Services {
	clients := h.holders()
	if g, ok := h.impl.(*compositeHold); ok {
		clients = append(clients, g.composite.clients()...)
	}
	return slices.Compact(clients)
}
