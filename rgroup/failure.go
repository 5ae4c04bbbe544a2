package rgroup

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// failurePolicy is what a member does when the function of a shard fails.
type failurePolicy int

const (
	retryShard failurePolicy = iota // Serve
	leaveGroup                      // Run
)

// recovering returns a function that calls fn, and returns its panic as an error.
func recovering(fn func(context.Context, Shard) error) func(context.Context, Shard) error {
	return func(ctx context.Context, s Shard) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n\n%s", p, debug.Stack())
			}
		}()
		return fn(ctx, s)
	}
}

const (
	firstBackoff = time.Second
	maxBackoff   = 30 * time.Second
	// stableAfter is how long a call must last for its failure to count as the first.
	stableAfter = time.Minute
)

// backoff is the growing delay before a failed shard is retried. The zero value is ready to use.
type backoff struct{ limit time.Duration }

// next returns the delay after a call that failed when it had lasted for the given time. The delay is random, because
// the shards of a group often fail together.
func (b *backoff) next(lasted time.Duration) time.Duration {
	if lasted >= stableAfter {
		b.limit = 0
	}
	b.limit = task.Backoff{First: firstBackoff, Max: maxBackoff}.After(b.limit)
	return task.Jitter(b.limit)
}
