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

// Quotas, token keys that expire, WithLimit and the queue of clients were added in 67c073e.
func init() {
	states["quota"] = state{writeQuota, readQuota}
	states["paused-quota"] = state{writePausedQuota, readPausedQuota}
	states["awaited-quota"] = state{writeAwaitedQuota, readAwaitedQuota}
	states["request-quota"] = state{writeRequestQuota, readRequestQuota}
	states["expiring-token"] = state{writeExpiringToken, readExpiringToken}
	states["expiring-election"] = state{writeExpiringElection, readExpiringElection}
	states["limit"] = state{writeLimit, readLimit}
	for kind, take := range queued {
		states["queue-"+kind] = state{func(n string) { writeQueue(n, take) }, func(n string) { readQueue(n, take) }}
		sharings["queue-"+kind] = func(n string, p pair) { shareQueue(n, p, take) }
	}
	sharings["quota"] = shareQuota
	sharings["expiring-token"] = shareExpiringTokens
	sharings["limit"] = shareLimit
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

// A detacher waits for the name n, and returns a handle that any process can release.
type detacher struct {
	take    func(c *holdfast.Client, n string) (handle string)
	release func(n, handle string)
}

func lockDetacher(lock func(c *holdfast.Client, n string) holdfast.Locker) detacher {
	return detacher{
		func(c *holdfast.Client, n string) string { return must(must(lock(c, n).Lock(ctx)).Detach()) },
		func(_, handle string) { ok(must(client.Resume(ctx, handle)).Unlock(ctx)) },
	}
}

// queued has the primitives whose clients wait in the queue of clients.
var queued = map[string]detacher{
	"plain":  lockDetacher(func(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }),
	"fenced": lockDetacher(func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) }),
	"write":  lockDetacher(func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }),
	"semaphore": {
		func(c *holdfast.Client, n string) string {
			ok(c.Semaphore(n).WithDefault(1).Acquire(ctx, 1))
			return ""
		},
		func(n, _ string) { ok(client.Semaphore(n).Release(ctx, 1)) },
	},
	"limit": {
		func(c *holdfast.Client, n string) string {
			return must(c.ExpirableSemaphore(n).WithLimit(1).Acquire(ctx, holdfast.Lease(time.Hour))).ID()
		},
		func(n, id string) { ok(client.ExpirableSemaphore(n).WithLimit(1).Release(ctx, id)) },
	},
}

func awaitQueued(n string, clients int) {
	until(func() bool { return must(client.Inspect(ctx, n)).QueuedClients == clients })
}

// writeQueue leaves a holder, and the tickets of two clients that die with the process.
func writeQueue(n string, d detacher) {
	note(n, d.take(client, n))
	for range 2 {
		go try("wait for "+n, func() { d.take(connect(), n) })
	}
	awaitQueued(n, 2)
}

// readQueue joins the queue behind the dead clients, and is served although it never polls.
func readQueue(n string, d detacher) {
	awaitQueued(n, 2)
	handle := make(chan string, 1)
	go try("wait for "+n, func() { defer close(handle); handle <- d.take(connect(), n) })
	awaitQueued(n, 3)
	d.release(n, noted(n))
	d.release(n, <-handle)
}

// shareQueue puts two clients of each process into one queue. All are served although none polls.
func shareQueue(n string, p pair, d detacher) {
	var handle string
	if p.me == "old" {
		handle = d.take(client, n)
	}
	p.meet(n)
	clients := map[string]func(){
		"1": func() { d.release(n, d.take(connect(), n)) },
		"2": func() { d.release(n, d.take(connect(), n)) },
		"holder": func() {
			awaitQueued(n, 4)
			p.meet(n + " queued")
			if p.me == "old" {
				d.release(n, handle)
			}
		},
	}
	together("client", clients, func(_ string, f func()) { f() })
}
