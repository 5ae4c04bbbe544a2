// Package call describes the calls of a load without naming a version of holdfast.
package call

import (
	"context"
	"time"
)

// Kind is a primitive, and how a call asks for it.
type Kind string

// The kinds.
const (
	Plain     Kind = "plain"
	Lease     Kind = "lease" // a plain lock with a fixed lease
	Owner     Kind = "owner" // a plain lock, with a new owner for each call
	Fenced    Kind = "fenced"
	Fair      Kind = "fair"
	Write     Kind = "write"
	Read      Kind = "read"
	Semaphore Kind = "semaphore"
	Expirable Kind = "expirable"
	Multi     Kind = "multi" // the plain locks of all names
)

// Call is one acquisition and its release.
type Call struct {
	Kind  Kind
	Names []string      // only Multi has several
	Wait  time.Duration // 0 makes one attempt
}

// Client is a client of one version.
type Client interface {
	// Do runs work while it holds what c asks for. If the name stays busy, Do returns nil without running work.
	Do(ctx context.Context, c Call, work func()) error
	Close() error
}
