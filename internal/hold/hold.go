// Package hold has the plain values that all primitives share: the options of an acquisition, call sites,
// handles, events, and the interface behind rlock.Hold. Nothing here depends on a client.
package hold

import (
	"context"
	"time"
)

// Impl is the inside of a rlock.Hold, which documents the methods and checks the arguments: no
// context is nil, except that of Unlock, and no time to extend by is zero or less.
type Impl interface {
	Name() string
	Context() context.Context
	Owner() string
	Token() int64
	ExpiresAt() time.Time
	// EndedError returns the error that Unlock would return because the hold has ended, or nil.
	EndedError() error
	Unlock(ctx context.Context) error
	Extend(ctx context.Context, d time.Duration) error
	// ReserveFor keeps the name taken for at least d from now on: see rlock.Hold.AtLeast.
	ReserveFor(d time.Duration) error
	Detach() (handle string, err error)
	// CheckDetach returns why Detach would refuse, as far as memory knows.
	CheckDetach() error
	// RestoreHandle ends the hold, and makes the handle good again by which it was taken up.
	RestoreHandle(handle string) error
}
