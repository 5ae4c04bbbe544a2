package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/rlock"
)

// HoldOf returns the innermost hold of the named lock from whose context ctx derives, and reports whether there is one.
// It doesn't contact Redis. Use it in a deeper layer to get a fencing token, also that of a member of a multi lock.
//
// name is the name that the lock was created with, without the client's prefix. HoldOf finds the members of a multi
// lock, but not the multi lock itself. It finds a quorum as a whole, by the quorum's name. It ignores permits.
//
// Like [rlock.FromContext], it also finds a hold that has ended, and a hold of [rlock.NewFakeHold]. So the result is no
// proof that the lock is held.
func HoldOf(ctx context.Context, name string) (*Hold, bool) {
	if ctx == nil {
		return nil, false
	}
	found := ctx.Value(lease.HolderOfKey(name))
	return rlock.FromContext(context.WithValue(ctx, lease.HolderKey{}, found)) // only package rlock can make a Hold
}
