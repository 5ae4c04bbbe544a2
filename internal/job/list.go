package job

import "context"

type onlyJobsKey struct{}

// WithOnlyJobs returns a context that makes Client.Locks list only jobs. Redis then does the filtering, so the time of
// the search hardly depends on the number of other names.
func WithOnlyJobs(ctx context.Context) context.Context {
	return context.WithValue(ctx, onlyJobsKey{}, true)
}

// ListsOnlyJobs reports whether ctx derives from WithOnlyJobs.
func ListsOnlyJobs(ctx context.Context) bool { return ctx.Value(onlyJobsKey{}) != nil }
