package inspect

import "context"

type onlyJobsKey struct{}

// WithOnlyJobs returns a context that makes holdfast.Client.Locks yield only scheduled jobs. That is much faster than
// filtering by Info.Job if there are many other names. Locks then scans with a count of 5,000.
//
// Info.Job can still be nil, if a job's record is unreadable or has just been deleted.
func WithOnlyJobs(ctx context.Context) context.Context {
	return context.WithValue(ctx, onlyJobsKey{}, true)
}

func wantsOnlyJobs(ctx context.Context) bool { return ctx.Value(onlyJobsKey{}) != nil }
