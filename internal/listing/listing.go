// Package listing carries the time limit of the web page's searches in a context.
package listing

import (
	"context"
	"time"
)

type timeLimitKey struct{}

// WithTimeLimit returns a context for a request to the web page, whose searches may then take d. It is for tests in real time.
func WithTimeLimit(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, timeLimitKey{}, d)
}

// TimeLimit returns the limit of WithTimeLimit, or else usual.
func TimeLimit(ctx context.Context, usual time.Duration) time.Duration {
	if d, ok := ctx.Value(timeLimitKey{}).(time.Duration); ok {
		return d
	}
	return usual
}
