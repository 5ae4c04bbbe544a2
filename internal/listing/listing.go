// Package listing has the settings of a search for names that only this module uses. They travel in its context.
package listing

import (
	"context"
	"time"
)

type (
	forHoldsKey  struct{}
	timeLimitKey struct{}
)

// ForHolds returns a context with which Client.Locks omits the names that have only a fencing token. There can be one for
// every order that was ever locked, and each would cost a script.
func ForHolds(ctx context.Context) context.Context {
	return context.WithValue(ctx, forHoldsKey{}, true)
}

// IsForHolds reports whether ctx derives from ForHolds.
func IsForHolds(ctx context.Context) bool { return ctx.Value(forHoldsKey{}) != nil }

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
