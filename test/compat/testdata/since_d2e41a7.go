package main

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// The status of a job, and the runner in its record, were added in d2e41a7.
func init() {
	states["job-status"] = state{writeJob, readJobStatus}
	states["failing-job-status"] = state{writeFailedJob, readFailingJobStatus}
	states["running-job"] = state{writeRunningJob, readRunningJob}
}

// jobStatus returns the status of a job, and the due time that it owes.
func jobStatus(n string) (status *inspect.Job, owed time.Time) {
	status = must(client.Inspect(ctx, n)).Job
	equal("is a job", status != nil, true)
	return status, must(time.Parse(time.RFC3339Nano, noted(n))).UTC()
}

func readJobStatus(n string) {
	status, owed := jobStatus(n)
	equal("due time after the last success", often(status.LastSuccess).UTC(), owed)
	equal("next due time", status.NextDue.UTC(), owed)
	equal("is failing", !status.FailingSince.IsZero(), false)
}

func readFailingJobStatus(n string) {
	status, owed := jobStatus(n)
	equal("failing since", status.FailingSince.UTC(), owed)
	equal("next due time", status.NextDue.UTC(), oftenUntil(owed, owed).UTC())
	readJob(n)
	status, _ = jobStatus(n)
	equal("last success", status.LastSuccess.UTC(), owed)
	equal("is failing after a success", !status.FailingSince.IsZero(), false)
}

// writeRunningJob starts a run, during which the process exits.
func writeRunningJob(n string) {
	started := make(chan error)
	go func() {
		started <- client.RunJob(ctx, n, holdfast.Job{Next: often, Func: func(ctx context.Context, due time.Time) error {
			noteOwed(n, due)
			started <- nil
			<-ctx.Done()
			return ctx.Err()
		}})
	}()
	ok(<-started)
}

// readRunningJob sees that the run has overrun the next due time, and takes the run over.
func readRunningJob(n string) {
	_, owed := jobStatus(n)
	until(func() bool { return must(rdb.Time(ctx).Result()).After(often(often(owed))) })
	status, _ := jobStatus(n)
	equal("overdue since", status.OverdueSince.UTC(), often(owed))
	equal("was locked", must(client.Lock(n).ForceUnlock(ctx)), true)
	readJob(n)
}
