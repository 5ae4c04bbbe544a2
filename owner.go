package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/rlock"
)

// WithOwner returns a context with a new explicit owner. An explicit owner plays the role of a Java thread: a lock
// acquired with the returned context can be re-entered with that context, and released with Unlock(ctx).
//
// Prefer passing Hold.Context to nested code, and use WithOwner only where that isn't possible. Goroutines that
// share an explicit owner don't exclude each other.
//
// Don't mix explicit owners with passing Hold.Context. The context of a hold has no explicit owner. So a call made with
// the context of one lock's hold doesn't count as a call by the explicit owner, and can deadlock on another lock that
// the owner holds.
//
// # In a goroutine
//
// The returned context inherits neither the owner nor the holds of ctx, but it is still canceled with ctx. A goroutine
// that must wait for its caller's lock, instead of re-entering it, therefore needs both WithOwner and
// context.WithoutCancel:
//
//	own := holdfast.WithOwner(context.WithoutCancel(ctx))
//	go func() {
//		if err := lock.Do(own, work, holdfast.Wait(time.Minute)); err != nil {
//			log.Print(err)
//		}
//	}()
//
// With WithOwner alone, the caller's release would cancel the goroutine's call, and work would never run. With WithoutCancel
// alone, the goroutine would keep the caller's holds, and re-enter the lock. WithoutCancel also drops the deadline of ctx, so
// pass [Wait], and check the error.
func WithOwner(ctx context.Context) context.Context { return owner.With(ctx, owner.New()) }

// WithOwnerID is like [WithOwner], but the caller chooses the owner ID, which corresponds to Redisson's thread ID.
// Within one client, contexts with the same ID have the same owner.
//
// The ID must not be empty, exceed 1 KiB or end in ":write". Otherwise the first call that uses the context returns
// [ErrInvalid].
func WithOwnerID(ctx context.Context, id string) context.Context {
	return owner.With(ctx, owner.Named(id))
}

// WithInnerOwner is like [WithOwner], but the new owner can still re-enter the holds that ctx derives from.
//
// Use it in code that acquires a hold but can't pass that hold's context to its nested calls. Call WithInnerOwner
// first, and then use the returned context to acquire that hold and all later holds. The order matters: if you acquire
// the hold before you call WithInnerOwner, and ctx doesn't derive from that hold's context, the new owner can't
// re-enter the hold, and would wait for the lock. Goroutines that share the returned context don't exclude each other.
func WithInnerOwner(ctx context.Context) context.Context { return owner.WithInner(ctx, owner.New()) }

// OwnerID returns the ID of the explicit owner of ctx. If ctx has no explicit owner but derives from a hold, it returns
// the part of that hold's holder ID that follows the client ID. The boolean reports whether it found either.
//
// In Redis, the holder ID begins with [Client.ID], a colon and the returned ID.
func OwnerID(ctx context.Context) (string, bool) {
	if t := owner.From(ctx); t != nil {
		return t.ID(), true
	}
	return lock.HolderID(ctx)
}

// HoldOf looks for a hold of the named lock among the holds whose contexts ctx derives from. It returns the innermost
// such hold, and reports whether there is one. It doesn't contact Redis. Use it in nested code to get the fencing token
// of a lock, even if that lock is a member of a multi lock.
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
