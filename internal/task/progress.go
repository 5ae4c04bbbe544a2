package task

import "context"

type progressKey struct{}

// WithProgress returns a context that asks a call of several steps to run f after each one. f must not block.
func WithProgress(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, progressKey{}, f)
}

// Progress returns the function that WithProgress has set, or nil.
func Progress(ctx context.Context) func() {
	f, _ := ctx.Value(progressKey{}).(func())
	return f
}

// ReportProgress calls the function that WithProgress has set, if there is one.
func ReportProgress(ctx context.Context) {
	if f := Progress(ctx); f != nil {
		f()
	}
}
