package hold

import "sync/atomic"

// Role says how reports treat a wait or hold. Its values are stored in Redis.
type Role uint8

const (
	// Ordinary is the role of a user's call.
	Ordinary Role = iota
	// QuorumMember is the role of a quorum and its members. One server shows too little to prove a deadlock.
	QuorumMember
	// Standing is the role of what is meant to last, such as a leader's term and the wait for it.
	Standing
)

// As returns the option that sets the role of an acquisition.
func As(role Role) Option { return func(o *Options) { o.Role = role } }

var lastID atomic.Uint64

// NewID returns a number that is greater than that of every earlier hold or permit of this process.
func NewID() uint64 { return lastID.Add(1) }

// NextID returns the least number that NewID can return from now on.
func NextID() uint64 { return lastID.Load() + 1 }
