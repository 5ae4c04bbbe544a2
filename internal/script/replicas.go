package script

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// Replicas is how many replicas must acknowledge an acquisition or renewal. The zero value requires none.
type Replicas struct {
	N int
	// Timeout is how long the server waits for them, in whole milliseconds.
	Timeout time.Duration
}

// waitCommand returns the WAIT that ends a batch. It covers all earlier writes of its connection.
func (r Replicas) waitCommand(ctx context.Context) *redis.IntCmd {
	return redis.NewIntCmd(ctx, "wait", r.N, max(r.Timeout.Milliseconds(), 1)) // 0 would wait forever
}

// Replicated returns c followed by WAIT on the same connection. It has no effect if the client requires no replicas.
//
// granted reports whether the script's result is a grant. If it is, and too few replicas acknowledge, the reply has
// Val, a *NotReplicatedError and MaybeRan. A caller that undoes a call without a reply thus undoes this one too.
//
// A script must write whenever it grants, even as a duplicate, because WAIT covers only its connection's writes.
func (c Call) Replicated(granted func(val any) bool) Call {
	c.granted = granted
	return c
}

// classOf returns the class of the batches that c may join.
func (r *Runner) classOf(c *Call) class {
	if c.granted != nil && r.WaitsForReplicas() {
		return replicated
	}
	return plain
}

// WaitsForReplicas reports whether replicas must acknowledge acquisitions and renewals.
func (r *Runner) WaitsForReplicas() bool { return r.cfg.Replicas.N > 0 }
