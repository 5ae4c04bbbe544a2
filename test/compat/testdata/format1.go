package main

import (
	"database/sql"
	"strconv"
	"time"

	_ "modernc.org/sqlite"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// Format 1 has Redisson's keys, handles, and fenced rows and values.
var states = map[string]state{
	"semaphore": {func(n string) {
		must(client.Semaphore(n).TrySetPermits(ctx, 10))
		ok(client.Semaphore(n).Acquire(ctx, 3))
	}, func(n string) {
		s := client.Semaphore(n)
		equal("available", must(s.Available(ctx)), 7)
		ok(s.Release(ctx, 3))
		equal("drained", must(s.Drain(ctx)), 10)
	}},
	"permits": {func(n string) {
		s := client.ExpirableSemaphore(n)
		must(s.TrySetPermits(ctx, 5))
		note("permit id", must(s.Acquire(ctx, holdfast.Lease(time.Hour))).ID())
		note("permit handle", must(must(s.Acquire(ctx)).Detach()))
	}, func(n string) {
		s := client.ExpirableSemaphore(n)
		equal("acquired", must(s.Acquired(ctx)), 2)
		equal("lease", must(s.LeaseOf(ctx, noted("permit id"))).Round(time.Hour), time.Hour)
		ok(s.Release(ctx, noted("permit id")))
		ok(must(s.Resume(ctx, noted("permit handle"))).Release(ctx))
		equal("available", must(s.Available(ctx)), 5)
	}},
	"latch": {func(n string) {
		must(client.Latch(n).TrySetCount(ctx, 2))
		ok(client.Latch(n).CountDown(ctx))
	}, func(n string) {
		equal("count", must(client.Latch(n).Count(ctx)), 1)
		ok(client.Latch(n).CountDown(ctx))
		ok(client.Latch(n).Await(ctx))
	}},
	"limiter": {func(n string) {
		ok(client.RateLimiter(n).SetRate(ctx, rlimiter.Overall, 10, time.Hour, rlimiter.KeepAlive(2*time.Hour)))
		ok(client.RateLimiter(n).Acquire(ctx, 4))
	}, func(n string) {
		l := client.RateLimiter(n)
		equal("setting", must(l.Config(ctx)), rlimiter.Config{Kind: rlimiter.Overall, Rate: 10, Interval: time.Hour, KeepAlive: 2 * time.Hour})
		equal("available", must(l.Available(ctx)), 6)
		ok(l.TryAcquire(ctx, 6))
		is(l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	}},
	"limiter-per-client": {func(n string) {
		ok(client.RateLimiter(n).SetRate(ctx, rlimiter.PerClient, 3, time.Hour))
		ok(client.RateLimiter(n).Acquire(ctx, 3))
	}, func(n string) {
		ok(client.RateLimiter(n).TryAcquire(ctx, 3))
		is(client.RateLimiter(n).TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	}},
	"token": {func(n string) { writeTokenAbove(n, 41) }, readToken},
	"fence-redis": {func(n string) {
		ok(must(fence.NewValues(rdb)).By("a").Set(ctx, n, 7, []byte("old"), 0))
	}, func(n string) {
		v := must(fence.NewValues(rdb))
		is(v.By("b").Claim(ctx, n, 6), fence.ErrStale)
		is(v.By("b").Claim(ctx, n, 7), fence.ErrStale)
		ok(v.By("a").Claim(ctx, n, 7))
		equal("value", rdb.Get(ctx, n).Val(), "old")
		ok(v.By("b").Set(ctx, n, 8, []byte("new"), 0))
	}},
	"fence-sql": {func(n string) {
		db, t := table()
		defer func() { ok(db.Close()) }()
		ok(t.By("a").Put(ctx, db, 7, n, fence.Set("v", "old")))
	}, func(n string) {
		db, t := table()
		defer func() { ok(db.Close()) }()
		equal("token", must(t.Seen(ctx, db, n)), 7)
		is(t.By("b").Claim(ctx, db, 7, n), fence.ErrStale)
		ok(t.By("a").Claim(ctx, db, 7, n))
		ok(t.By("b").Update(ctx, db, 8, n, fence.Set("v", "new")))
	}},
}

var locks = map[string]func(n string) rlock.Locker{
	"plain":  func(n string) rlock.Locker { return client.Lock(n) },
	"fair":   func(n string) rlock.Locker { return client.FairLock(n) },
	"fenced": func(n string) rlock.Locker { return client.FencedLock(n) },
	"spin":   func(n string) rlock.Locker { return client.SpinLock(n, rlock.ConstantBackoff(5*time.Millisecond)) },
	"multi":  func(n string) rlock.Locker { return client.MultiLock(client.Lock(n+"1"), client.Lock(n+"2")) },
	"read":   func(n string) rlock.Locker { return client.RWLock(n).Read() },
	"write":  func(n string) rlock.Locker { return client.RWLock(n).Write() },
	"nested": func(n string) rlock.Locker { // a multi lock of every kind, one of them a multi lock
		inner := client.MultiLock(client.RWLock(n+"1").Write(), client.RWLock(n+"2").Read())
		return client.MultiLock(inner, client.RWLock(n+"3").Write(), client.FairLock(n+"4"), client.FencedLock(n+"5"))
	},
}

// rival is the lock that a hold of this kind keeps out.
func rival(kind, n string) rlock.Locker {
	if kind == "read" {
		kind = "write"
	}
	return locks[kind](n)
}

func init() {
	for kind, lock := range locks {
		states["handle-"+kind] = state{func(n string) {
			h := must(lock(n).TryLock(ctx))
			noteToken(n, h.Token())
			note(n, must(h.Detach()))
		}, func(n string) {
			is(errOf(rival(kind, n).TryLock(ctx)), holdfast.ErrNotAcquired)
			h := must(client.Resume(ctx, noted(n)))
			equal("token kept", h.Token(), notedToken(n))
			is(errOf(client.Resume(ctx, noted(n))), holdfast.ErrNotHeld)
			ok(h.Extend(ctx, 2*time.Hour))
			ok(h.Unlock(ctx))
			must(rival(kind, n).TryLock(ctx))
		}}
		states["detached-again-"+kind] = state{states["handle-"+kind].write, func(n string) {
			again := must(must(client.Resume(ctx, noted(n))).Detach())
			is(errOf(rival(kind, n).TryLock(ctx)), holdfast.ErrNotAcquired)
			ok(must(client.Resume(ctx, again)).Unlock(ctx))
			must(rival(kind, n).TryLock(ctx))
		}}
	}
}

func noteToken(n string, token int64) { note(n+" token", strconv.FormatInt(token, 10)) }
func notedToken(n string) int64       { return must(strconv.ParseInt(noted(n+" token"), 10, 64)) }

func writeTokenAbove(n string, floor int64) {
	ok(client.FencedLock(n).RaiseToken(ctx, floor))
	h := must(client.FencedLock(n).TryLock(ctx))
	noteToken(n, h.Token())
	ok(h.Unlock(ctx))
}

func readToken(n string) {
	l := client.FencedLock(n)
	equal("current token", must(l.CurrentToken(ctx)), notedToken(n))
	equal("the next token is larger", must(l.TryLock(ctx)).Token() > notedToken(n), true)
}

func table() (*sql.DB, *fence.Table) {
	db := must(sql.Open("sqlite", dbFile))
	must(db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS t (k TEXT PRIMARY KEY, f INTEGER, h TEXT, v TEXT)"))
	return db, must(fence.NewTable(fence.SQLite, fence.Names{Table: "t", Key: "k", Fence: "f", Holder: "h"}))
}
