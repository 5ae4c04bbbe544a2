package main

import (
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// Format 6 has job records of eleven fields. Its commit is the first with the status of a job, so this file extends the
// readers of format 5.
func init() {
	states["job"] = state{writeJob, readJobStatus}
	states["failed-job"] = state{writeFailedJob, readFailedJobStatus}
	states["running-job"] = state{writeRunningJob, readRunningJobStatus}
}

// hasFiveFields reports whether the record of a job is of format 5.
func hasFiveFields(n string) bool {
	return len(strings.Fields(must(rdb.Get(ctx, n+":holdfast:{"+n+"}:job").Result()))) == 5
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
	readJob(n)
}

func readFailedJobStatus(n string) {
	status, owed := jobStatus(n)
	equal("failing since", status.FailingSince.UTC(), owed)
	if !hasFiveFields(n) {
		equal("next due time", status.NextDue.UTC(), oftenUntil(owed, owed).UTC())
	}
	readJob(n)
	status, _ = jobStatus(n)
	equal("last success", status.LastSuccess.UTC(), owed)
	equal("is failing after a success", !status.FailingSince.IsZero(), false)
}

// readRunningJobStatus sees that the run has overrun the next due time. A record of five fields lacks that time, so
// its run is never overdue.
func readRunningJobStatus(n string) {
	_, owed := jobStatus(n)
	const lease = time.Second // of the reader; a job that has no runner is overdue after it
	until(func() bool { return must(rdb.Time(ctx).Result()).After(often(owed).Add(lease)) })
	want := often(owed)
	if hasFiveFields(n) {
		want = time.Time{}
	}
	equal("overdue since", must(connect(holdfast.WithLease(lease)).Inspect(ctx, n)).Job.OverdueSince.UTC(), want)
	readRunningJob(n)
}
