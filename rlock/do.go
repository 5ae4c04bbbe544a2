package rlock

import (
	"cmp"
	"context"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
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
	return hold.Do(h, fn, func() error { return h.Unlock(ctx) }, h.logFailedRelease)
}

// logFailedRelease is core.Services.LogFailedRelease for the first client of the hold. The release of a fake hold, which has
// no client, fails only if the hold has ended.
func (h *Hold) logFailedRelease(err error) {
	if client := cmp.Or(h.clients()...); client != nil {
		client.LogFailedRelease(h.Name(), err)
	}
}

// clients returns the clients of the hold and of all its members. A hold that has no client counts as a nil client.
func (h *Hold) clients() (clients []*core.Services) {
	switch impl := h.impl.(type) {
	case *lock.Hold:
		return []*core.Services{impl.Services()}
	case *compositeHold:
		for _, member := range impl.snapshot() { // a custom Locker shows its client only through its hold
			clients = append(clients, member.clients()...)
		}
		return append(clients, impl.composite.clients()...) // a quorum may not have got every member
	}
	return []*core.Services{nil}
}
