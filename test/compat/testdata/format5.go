package main

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

// Format 5 adds job records of five fields, calendars, and more entries in a quota.
func init() {
	states["job"] = state{writeJob, readJob}
	states["failed-job"] = state{writeFailedJob, readJob}
	states["running-job"] = state{writeRunningJob, readRunningJob}
	states["calendar"] = state{writeCalendar, readCalendar}
}

// often is the schedule of the jobs.
func often(after time.Time) time.Time {
	const interval = 100 * time.Millisecond
	return after.Truncate(interval).Add(interval)
}

// runJob takes part in a job until f calls stop.
func runJob(n string, next func(time.Time) time.Time, f func(due time.Time, stop func()) error) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	is(client.RunJob(running, n, holdfast.Job{Next: next, Func: func(_ context.Context, due time.Time) (err error) {
		try("run "+n, func() { err = f(due, stop) }) // RunJob would retry after a panic
		return err
	}}), context.Canceled)
}

func noteOwed(n string, due time.Time) { note(n, due.Format(time.RFC3339Nano)) }

// writeJob records a success, so the next due time is owed.
func writeJob(n string) {
	runJob(n, often, func(due time.Time, stop func()) error {
		defer stop()
		noteOwed(n, often(due))
		return nil
	})
}

// oftenUntil is often up to a due time. The next one is years away.
func oftenUntil(last, after time.Time) time.Time {
	if after.Before(last) {
		return often(after)
	}
	return after.Truncate(decade).Add(decade)
}

// writeFailedJob records a failure, and interrupts the retry. No later due time replaces it, so it is still owed.
func writeFailedJob(n string) {
	runs, owed := 0, time.Now().Add(decade)
	runJob(n, func(after time.Time) time.Time { return oftenUntil(owed, after) }, func(due time.Time, stop func()) error {
		if runs++; runs == 1 {
			owed = due
			noteOwed(n, due)
		} else {
			stop()
		}
		return errors.New("the job failed")
	})
}

// readJob makes up for the due time that is owed. Without the record it would wait for the next, which is years away.
func readJob(n string) {
	owed := must(time.Parse(time.RFC3339Nano, noted(n)))
	until(func() bool { return must(rdb.Time(ctx).Result()).After(owed) })
	runJob(n, func(after time.Time) time.Time { return oftenUntil(owed, after) }, func(due time.Time, stop func()) error {
		defer stop()
		equal("due time", due.UTC(), owed.UTC())
		return nil
	})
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

// readRunningJob takes the run over.
func readRunningJob(n string) {
	equal("was locked", must(client.Lock(n).ForceUnlock(ctx)), true)
	readJob(n)
}

// calendar returns a quota with every kind of calendar. It is noon in their zone when the first process uses the name,
// so no period ends during the check.
func calendar(n string) *rquota.Quota {
	ok(rdb.SetNX(ctx, n+" began", time.Now().Unix(), 0).Err())
	began := time.Unix(must(rdb.Get(ctx, n+" began").Int64()), 0).UTC()
	zone := time.FixedZone("noon", (12-began.Hour())*3600)
	return client.Quota(n, rquota.Day("day", 100, zone), rquota.Month("month", 1000, zone),
		rquota.Month("billing", 1000, zone).From(began.AddDate(0, 0, -10)))
}

func remainingOfCalendar(q *rquota.Quota) [3]int64 {
	d := must(q.Usage(ctx))
	return [3]int64{d.Limits[0].Remaining, d.Limits[1].Remaining, d.Limits[2].Remaining}
}

func writeCalendar(n string) {
	grant := must(calendar(n).Acquire(ctx, rquota.Cost("day", 50), rquota.Cost("month", 200), rquota.Cost("billing", 400)))
	ok(grant.Settle(ctx, rquota.Cost("day", 30), rquota.Cost("month", 300)))
}

func readCalendar(n string) {
	q := calendar(n)
	equal("remaining", remainingOfCalendar(q), [3]int64{70, 700, 600})
	equal("kind", string(must(client.Inspect(ctx, n)).Kind), "quota")
	d := must(q.Allow(ctx, rquota.Cost("day", 71)))
	equal("more than remains", d.Allowed, false)
	equal("time until midnight", d.RetryAfter.Round(4*time.Hour), 12*time.Hour)
	must(q.Acquire(ctx, rquota.Cost("day", 70)))
	equal("remaining afterwards", remainingOfCalendar(q), [3]int64{0, 699, 599})
	ok(q.Reset(ctx))
	equal("remaining after a reset", remainingOfCalendar(q), [3]int64{100, 1000, 1000})
}
