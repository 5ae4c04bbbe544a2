package holdfast

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// WithOwner returns a context with a fresh explicit owner, always a new one, outside all
// holds. What is locked directly with it belongs to that owner, as to a thread: it enters
// again what it holds, and Unlock(ctx) releases it. It is for code that can't pass on
// Hold.Context, which is the better way: two goroutines with one explicit owner get in
// together. Don't mix the two: a call with the Context of another lock's hold doesn't come
// from the owner, and may wait for itself. A goroutine that should be kept out by the locks
// of its caller takes WithOwner(ctx) before it locks.
func WithOwner(ctx context.Context) context.Context { return owner.With(ctx, owner.New()) }

// WithOwnerID returns a context with an explicit owner of the caller's choice, as
// Redisson does with a thread id: two contexts with one id are one owner within
// a client. An id that is empty, longer than 1 KiB, or ends in ":write" is
// ErrInvalid from the first call that uses it. Otherwise it is as WithOwner.
func WithOwnerID(ctx context.Context, id string) context.Context {
	return owner.With(ctx, owner.Named(id))
}

// WithInnerOwner returns a context with a fresh explicit owner that stays inside the holds
// that ctx is inside. It is for code that can't pass on the context of its latest hold: take
// that hold, and all further ones, with this context. One that is made after the latest hold
// was taken waits for it.
func WithInnerOwner(ctx context.Context) context.Context { return owner.WithInner(ctx, owner.New()) }

// OwnerID returns the id of ctx's explicit owner, or that of the hold that ctx comes from,
// and whether there is one. Together with Client.ID it is what stands in Redis.
func OwnerID(ctx context.Context) (string, bool) {
	if t := owner.From(ctx); t != nil {
		return t.ID(), true
	}
	return lock.HolderID(ctx)
}
