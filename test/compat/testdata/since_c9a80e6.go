package main

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

// The records of jobs, and a quota's calendars, Reset and queue of clients were added in c9a80e6.
func init() {
	states["job"] = state{writeJob, readJob}
	states["failed-job"] = state{writeFailedJob, readJob}
	states["calendar"] = state{writeCalendar, readCalendar}
	states["queue-quota"] = state{func(n string) { writeQueue(n, wholeQuota) }, func(n string) { readQueue(n, wholeQuota) }}
	sharings["job"] = shareJob
	sharings["calendar"] = shareCalendar
	sharings["queue-quota"] = func(n string, p pair) { shareQueue(n, p, wholeQuota) }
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

// shareJob has each process run the job ten times. The runs don't overlap, and no due time is repeated.
func shareJob(n string, p pair) {
	ok(rdb.SetNX(ctx, n+" last", 0, 0).Err())
	p.meet(n)
	runs := 0
	runJob(n, often, func(due time.Time, stop func()) error {
		if runs++; runs == 10 {
			stop()
		}
		equal("runs at once", must(rdb.Incr(ctx, "inside:"+n).Result()), 1)
		defer func() { ok(rdb.Decr(ctx, "inside:"+n).Err()) }()
		equal("the due time is later than the last", due.UnixMilli() > must(rdb.GetSet(ctx, n+" last", due.UnixMilli()).Int64()), true)
		return nil
	})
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

// shareCalendar checks that both processes count in the same periods, and that a refund survives the other's charges.
func shareCalendar(n string, p pair) {
	q := calendar(n)
	grant := must(q.Acquire(ctx, rquota.Cost("month", 300)))
	p.meet(n)
	for range 49 {
		equal("allowed", must(q.Allow(ctx)).Allowed, true)
	}
	p.meet(n + " used")
	ok(grant.Settle(ctx, rquota.Cost("month", 51)))
	p.meet(n + " settled")
	equal("remaining", remainingOfCalendar(q), [3]int64{0, 800, 900})
	equal("allowed at the limit", must(q.Allow(ctx)).Allowed, false)
}

// wholeQuota takes all of a quota, and gives it back with Reset.
var wholeQuota = detacher{
	func(c *holdfast.Client, n string) string {
		waiting, cancel := context.WithCancel(context.Background()) // Acquire doesn't wait for what is due after a deadline
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		must(c.Quota(n, rquota.Window("window", 1, decade)).Acquire(waiting))
		return ""
	},
	func(n, _ string) { ok(client.Quota(n, rquota.Window("window", 1, decade)).Reset(ctx)) },
}
