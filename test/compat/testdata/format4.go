package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rquota"
)

// Format 4 adds quotas, token keys that expire, WithLimit, a response's resource and a group's liveness.
func init() {
	states["quota"] = state{writeQuota, readQuota}
	states["paused-quota"] = state{writePausedQuota, readPausedQuota}
	states["awaited-quota"] = state{writeAwaitedQuota, readAwaitedQuota}
	states["request-quota"] = state{writeRequestQuota, readRequestQuota}
	states["expiring-token"] = state{writeExpiringToken, readExpiringToken}
	states["expiring-election"] = state{writeExpiringElection, readExpiringElection}
	states["limit"] = state{writeLimit, readLimit}
	states["responses-of-two-resources"] = state{writeTwoResponses, readTwoResponses}
}

// decade is a period in which nothing is refilled while the check runs. Its current window ends in December 2029.
const decade = 3650 * 24 * time.Hour

func quota(n string) *rquota.Quota {
	return client.Quota(n, rquota.Rate("bucket", 100, decade), rquota.Window("window", 1000, decade))
}

func remaining(q *rquota.Quota) [2]int64 {
	d := must(q.Allow(ctx, rquota.Cost("bucket", 0), rquota.Cost("window", 0)))
	return [2]int64{d.Limits[0].Remaining, d.Limits[1].Remaining}
}

func writeQuota(n string) {
	equal("allowed", must(quota(n).Allow(ctx, rquota.Cost("bucket", 10), rquota.Cost("window", 100))).Allowed, true)
	grant := must(quota(n).Acquire(ctx, rquota.Cost("bucket", 50), rquota.Cost("window", 200)))
	ok(grant.Settle(ctx, rquota.Cost("bucket", 20), rquota.Cost("window", 300)))
}

func readQuota(n string) {
	q := quota(n)
	equal("remaining", remaining(q), [2]int64{70, 600})
	equal("kind", string(must(client.Inspect(ctx, n)).Kind), "quota")
	equal("more than remains", must(q.Allow(ctx, rquota.Cost("bucket", 71))).Allowed, false)
	must(q.Acquire(ctx, rquota.Cost("bucket", 70)))
	equal("remaining afterwards", remaining(q), [2]int64{0, 599})
}

func writePausedQuota(n string) { ok(quota(n).Pause(ctx, 10*time.Hour)) }

func readPausedQuota(n string) {
	d := must(quota(n).Allow(ctx))
	equal("allowed", d.Allowed, false)
	equal("retry after", d.RetryAfter.Round(time.Hour), 10*time.Hour)
}

// writeAwaitedQuota leaves a waiter behind, whose reservation or note changes the key.
func writeAwaitedQuota(n string) {
	must(quota(n).Acquire(ctx, rquota.Cost("bucket", 60)))
	before := must(rdb.Get(ctx, n).Result())
	go try("wait for "+n, func() {
		must(connect().Quota(n, rquota.Rate("bucket", 100, decade)).Acquire(context.Background(), rquota.Cost("bucket", 90)))
	})
	for must(rdb.Get(ctx, n).Result()) == before {
		time.Sleep(time.Millisecond)
	}
}

func readAwaitedQuota(n string) {
	equal("kind", string(must(client.Inspect(ctx, n)).Kind), "quota")
	d := must(quota(n).Allow(ctx, rquota.Cost("bucket", 41)))
	equal("allowed", d.Allowed, false)
	equal("remaining of the window", d.Limits[1].Remaining, 999)
}

// request returns the status of a request by a customer whose plan allows two.
func request(customer string) int {
	limited := must(holdfasthttp.RateLimit(client, holdfasthttp.RateLimitConfig{
		Name:    "default",
		Key:     func(*http.Request) string { return customer },
		Limits:  func(*http.Request) []rquota.Limit { return []rquota.Limit{rquota.Window("plan", 2, decade)} },
		Timeout: time.Minute, FailClosed: true,
	}))
	w := httptest.NewRecorder()
	limited(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
	return w.Code
}

func writeRequestQuota(n string) { equal("first request", request(n), http.StatusNotFound) }

func readRequestQuota(n string) {
	equal("second request", request(n), http.StatusNotFound)
	equal("third request", request(n), http.StatusTooManyRequests)
}

func withTokenTTL() *holdfast.Client { return connect(holdfast.WithTokenTTL(10 * time.Hour)) }

func tokenExpires(n string) {
	equal("the token's key expires", must(rdb.PTTL(ctx, "redisson_lock_token:{"+n+"}").Result()) > 9*time.Hour, true)
}

func writeExpiringToken(n string) {
	h := must(withTokenTTL().FencedLock(n).TryLock(ctx))
	note(n, fmt.Sprint(h.Token()))
	note(n+" handle", must(h.Detach()))
}

func readExpiringToken(n string) {
	c := withTokenTTL()
	equal("current token", fmt.Sprint(must(c.FencedLock(n).CurrentToken(ctx))), noted(n))
	h := must(c.Resume(ctx, noted(n+" handle")))
	equal("resumed token", fmt.Sprint(h.Token()), noted(n))
	ok(h.Unlock(ctx))
	tokenExpires(n)
	equal("the next token is larger", must(c.FencedLock(n).TryLock(ctx)).Token() > h.Token(), true)
	tokenExpires(n)
}

func writeExpiringElection(n string) {
	is(withTokenTTL().Election(n).Run(ctx, func(ctx context.Context, t relection.Term) error {
		ok(t.Proclaim(ctx, "here"))
		note(n, fmt.Sprint(must(client.Election(n).Leader(ctx)).Token))
		return context.Canceled
	}), context.Canceled)
}

func readExpiringElection(n string) {
	last := must(client.FencedLock(n).CurrentToken(ctx))
	equal("last term", fmt.Sprint(last), noted(n))
	is(withTokenTTL().Election(n).Run(ctx, func(ctx context.Context, _ relection.Term) error {
		equal("the next term is later", must(client.Election(n).Leader(ctx)).Token > last, true)
		return context.Canceled
	}), context.Canceled)
	tokenExpires(n)
}

func writeLimit(n string) {
	s := client.ExpirableSemaphore(n).WithLimit(3)
	note(n+" id", must(s.Acquire(ctx, holdfast.Lease(time.Hour))).ID())
	note(n+" handle", must(must(s.Acquire(ctx)).Detach()))
}

func readLimit(n string) {
	s := client.ExpirableSemaphore(n).WithLimit(3)
	equal("available", must(s.Available(ctx)), 1)
	is(errOf(s.WithLimit(2).TryAcquire(ctx)), holdfast.ErrNotAcquired)
	ok(s.Release(ctx, noted(n+" id")))
	ok(must(s.Resume(ctx, noted(n+" handle"))).Release(ctx))
	equal("keys left", must(rdb.Exists(ctx, n, "{"+n+"}:timeout").Result()), 0)
}

// mounts are two resources for which the middleware sees the same path.
var mounts = []string{"/shop", "/outlet"}

// writeTwoResponses uses one key for two resources. The first response is stored under the shared name, and the second
// under its own name.
func writeTwoResponses(n string) {
	for _, mount := range mounts {
		w := postUnder(mount, n, "amount=5", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, mount) })
		equal("body", w.Body.String(), mount)
	}
}

func readTwoResponses(n string) {
	for _, mount := range mounts {
		equal("body", postUnder(mount, n, "amount=5", http.NotFound).Body.String(), mount)
	}
}
