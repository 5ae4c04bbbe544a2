package job

import "context"

type onlyJobsKey struct{}

// WithOnlyJobs returns a context that makes Client.Locks list only jobs. The search still visits every key, but only
// once, and reads no other names.
func WithOnlyJobs(ctx context.Context) context.Context {
	return context.WithValue(ctx, onlyJobsKey{}, true)
}

// ListsOnlyJobs reports whether ctx derives from WithOnlyJobs.
func ListsOnlyJobs(ctx context.Context) bool { return ctx.Value(onlyJobsKey{}) != nil }
