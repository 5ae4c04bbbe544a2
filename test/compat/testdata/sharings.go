package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rquota"
)

// sharings are what two processes do at the same time under the name n, besides sharePrimitives.
var sharings = map[string]func(n string, p pair){
	"group":          shareGroup,
	"results":        shareResults,
	"marker":         shareMarker,
	"quota":          shareQuota,
	"expiring-token": shareExpiringTokens,
	"limit":          shareLimit,
	"job":            shareJob,
	"calendar":       shareCalendar,
	"fair-queue":     shareFairQueue,
}

// shareGroup checks that both processes follow one plan.
func shareGroup(n string, p pair) {
	member, leave := context.WithCancel(ctx)
	defer leave()
	var running atomic.Int64
	left := make(chan error, 1)
	go func() {
		left <- client.Group(n).Run(member, shards, func(work context.Context, s rgroup.Shard) error {
			try("run shard", func() {
				equal("workers of a shard", must(rdb.Incr(ctx, "inside:"+n+s.Name).Result()), 1)
				running.Add(1)
				<-work.Done()
				running.Add(-1)
				ok(rdb.Decr(ctx, "inside:"+n+s.Name).Err())
			})
			return nil
		})
	}()
	until(func() bool { return len(must(client.Group(n).Members(ctx))) == 2 && running.Load() == 2 })
	p.meet(n)
	leave()
	is(<-left, context.Canceled)
}

// shareFairQueue checks that the waiters of both processes are served in turn. Each needs a heartbeat in the key that
// both versions read.
func shareFairQueue(n string, p pair) {
	const waiters = 4
	var first *holdfast.Hold
	if p.me == "old" {
		first = must(client.FairLock(n).Lock(ctx))
	}
	p.meet(n)
	places := map[string]map[string]int{"old": {"first": 0, "third": 2}, "new": {"second": 1, "fourth": 3}}[p.me]
	var served sync.WaitGroup
	served.Go(func() {
		together("waiter", places, func(_ string, place int) {
			until(func() bool { return must(client.Inspect(ctx, n)).QueueLen == place })
			ok(connect().FairLock(n).Do(ctx, func(context.Context) error {
				equal("turn", must(rdb.Incr(ctx, "turns:"+n).Result()), int64(place+1))
				return nil
			}))
		})
	})
	if first != nil {
		until(func() bool { return must(client.Inspect(ctx, n)).QueueLen == waiters })
		equal("heartbeats", must(rdb.ZCard(ctx, "{"+n+"}:holdfast:alive").Result()), waiters)
		ok(first.Unlock(ctx))
	}
	served.Wait()
	p.meet(n + " served")
	equal("Redisson's heartbeats", must(rdb.ZCard(ctx, "redisson_lock_alive:{"+n+"}").Result()), 0)
}

// shareResults checks that what both processes are asked to do runs once.
func shareResults(n string, p pair) {
	p.meet(n)
	for i := range 20 {
		call, request := fmt.Sprint(n, " call ", i), fmt.Sprint(n, " request ", i)
		run := func(name string) string { return fmt.Sprint(must(rdb.Incr(ctx, "runs:"+name).Result())) }
		equal("runs of a call", string(must(client.Idempotent(ctx, call, time.Hour, func(context.Context) ([]byte, error) {
			return []byte(run(call)), nil
		}, holdfast.Wait(time.Minute))).Value), "1")

		var w *httptest.ResponseRecorder
		until(func() bool {
			w = postUnder("/shop", request, "", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, run(request)) })
			return w.Code != http.StatusConflict
		})
		equal("runs of a request", w.Body.String(), "1")
	}
}

// shareMarker checks that neither process runs a request again that has left no response in this tree.
func shareMarker(n string, p pair) {
	if p.me == "new" {
		post(n, "", func(http.ResponseWriter, *http.Request) {})
	}
	p.meet(n)
	status := post(n, "", http.NotFound).Code
	equal("is refused", status == http.StatusConflict || status == http.StatusInternalServerError, true)
}

// shareQuota checks that both processes count in one quota.
func shareQuota(n string, p pair) {
	p.meet(n)
	for range 25 {
		equal("allowed", must(quota(n).Allow(ctx)).Allowed, true)
		ok(must(quota(n).Acquire(ctx)).Settle(ctx, rquota.Cost("window", 3)))
	}
	p.meet(n + " used")
	equal("remaining", remaining(quota(n)), [2]int64{0, 800})
	equal("allowed at the limit", must(quota(n).Allow(ctx)).Allowed, false)
}

// shareExpiringTokens checks that tokens grow across both processes.
func shareExpiringTokens(n string, p pair) {
	l := withTokenTTL().FencedLock(n)
	ok(rdb.SetNX(ctx, n+" last", 0, 0).Err())
	p.meet(n)
	for range 50 {
		h := must(l.Lock(ctx))
		equal("the token is larger than the last", h.Token() > must(rdb.GetSet(ctx, n+" last", h.Token()).Int64()), true)
		ok(h.Unlock(ctx))
	}
	tokenExpires(n)
}

// shareLimit checks that four callers of each process never hold more than the limit.
func shareLimit(n string, p pair) {
	s := client.ExpirableSemaphore(n).WithLimit(3)
	p.meet(n)
	together("caller", map[string]int{"1": 1, "2": 2, "3": 3, "4": 4}, func(string, int) {
		for range 25 {
			ok(s.Do(ctx, func(context.Context) error {
				equal("at most three inside", must(rdb.Incr(ctx, "inside:"+n).Result()) <= 3, true)
				return rdb.Decr(ctx, "inside:"+n).Err()
			}))
		}
	})
	p.meet(n + " done")
	equal("available", must(s.Available(ctx)), 3)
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
