// Package hold has the plain values that all primitives share: the options of an acquisition, call sites,
// handles, events, and the interface behind rlock.Hold. Nothing here depends on a client.
package hold

import (
	"context"
	"time"
)

// Impl is the implementation behind an rlock.Hold, which documents the methods and validates the arguments.
// Contexts are not nil, except for Unlock, and the duration of Extend is positive.
type Impl interface {
	Name() string
	Context() context.Context
	// InnerContext is Context for a multi lock or a quorum around the hold. It doesn't start the checks of a fixed lease.
	InnerContext() context.Context
	Owner() string
	Token() int64
	ExpiresAt() time.Time
	// HoldIDs is that of lease.Holder.
	HoldIDs() []uint64
	// EndedError returns the error that Unlock would return because the hold has ended, or nil.
	EndedError() error
	Unlock(ctx context.Context) error
	Extend(ctx context.Context, d time.Duration) error
	// ReserveFor keeps the lock reserved for at least d from now. See rlock.Hold.AtLeast.
	ReserveFor(d time.Duration) error
	// SetLimit gives the hold a maximum hold time, unless it has one that ends earlier. It ignores the zero Limit.
	SetLimit(Limit)
	Detach() (handle string, err error)
	// CheckDetach returns the error that Detach would return, as far as it is known without calling Redis.
	CheckDetach() error
	// RestoreHandle ends the hold and makes the handle that it was resumed from valid again.
	RestoreHandle(handle string) error
}
