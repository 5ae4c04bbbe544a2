package task

import "context"

// Step is a sign of life from Redis during a call.
type Step uint8

const (
	// Closer means that the call is closer to its result: it got a reply, or it waits in a queue that shrinks.
	Closer Step = iota
	// OthersServed means that Redis has replied to other calls, while calls arrive faster than they are sent.
	OthersServed
)

type progressKey struct{}

// WithProgress returns a context that asks a call of several steps to run f after each one. f must not block.
func WithProgress(ctx context.Context, f func(Step)) context.Context {
	return context.WithValue(ctx, progressKey{}, f)
}

// Progress returns the function that WithProgress has set, or nil.
func Progress(ctx context.Context) func(Step) {
	f, _ := ctx.Value(progressKey{}).(func(Step))
	return f
}

// ReportProgress reports the step Closer to the function that WithProgress has set, if there is one.
func ReportProgress(ctx context.Context) {
	if f := Progress(ctx); f != nil {
		f(Closer)
	}
}
