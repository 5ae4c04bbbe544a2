package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// A taker waits for the name n, and returns a fencing token (or 0) and the way to release it.
type taker func(n string) (token int64, release func())

func lockTaker(lock func(string) rlock.Locker) taker {
	return func(n string) (int64, func()) {
		h := must(lock(n).Lock(ctx))
		return h.Token(), func() { ok(h.Unlock(ctx)) }
	}
}

// A pair names the two processes of a rolling deploy.
type pair struct{ me, other string }

// meet returns when both processes have called it with the same argument.
func (p pair) meet(at string) {
	ok(rdb.RPush(ctx, "meet:"+at+":"+p.me, 1).Err())
	ok(rdb.BLPop(ctx, time.Minute, "meet:"+at+":"+p.other).Err())
}

func init() {
	modes["mixed"] = func(args []string) {
		dial(args[0])
		mixed(pair{me: args[1], other: args[2]})
	}
}

// mixed is one of two processes in a rolling deploy.
func mixed(p pair) {
	p.meet("start")
	sharePrimitives(p)
	together("share", sharings, func(name string, share func(string, pair)) { share("shared:"+name, p) })
}

// sharePrimitives uses locks, semaphores, a latch and a limiter. Semaphores have one permit.
func sharePrimitives(p pair) {
	me, other, meet := p.me, p.other, p.meet
	takers := map[string]taker{
		"semaphore": func(n string) (int64, func()) {
			s := client.Semaphore(n)
			must(s.TrySetPermits(ctx, 1))
			ok(s.Acquire(ctx, 1))
			return 0, func() { ok(s.Release(ctx, 1)) }
		},
		"permits": func(n string) (int64, func()) {
			s := client.ExpirableSemaphore(n)
			must(s.TrySetPermits(ctx, 1))
			p := must(s.Acquire(ctx))
			return 0, func() { ok(p.Release(ctx)) }
		},
	}
	for kind, lock := range locks {
		takers[kind] = lockTaker(lock)
	}

	// Each process holds one name and waits for the other's. The release follows the waiter's
	// subscription, so only a notification ends the wait. (Spin and read-write locks also poll.)
	wake := func(kind string, release, wait func()) {
		meet("wake:" + kind)
		var releaser sync.WaitGroup
		defer releaser.Wait()
		releaser.Go(func() {
			try("release "+kind, func() {
				if kind != "spin" {
					awaitSubscriber("wake:" + kind + me)
				}
				release()
			})
		})
		wait()
	}
	together("wake", takers, func(kind string, take taker) {
		_, release := take("wake:" + kind + me)
		if kind == "read" {
			take = takers["write"]
		}
		wake(kind, release, func() {
			_, releaseOther := take("wake:" + kind + other)
			releaseOther()
		})
	})
	if failed.Load() {
		return // a missed notification has used up the timeout
	}
	try("wake latch", func() {
		mine := client.Latch("wake:latch" + me)
		must(mine.TrySetCount(ctx, 1))
		wake("latch", func() { ok(mine.CountDown(ctx)) }, func() { ok(client.Latch("wake:latch" + other).Await(ctx)) })
	})

	// Two goroutines of each process acquire every kind repeatedly, and count the holders in Redis.
	try("meet", func() {
		ok(rdb.SetNX(ctx, "last token", 0, 0).Err())
		meet("busy")
	})
	together("busy", takers, func(kind string, take taker) {
		n, weight := "busy:"+kind, int64(100)
		if kind == "read" {
			n, weight = "busy:write", 1
		}
		together("busy "+kind, map[string]int{"#1": 1, "#2": 2}, func(string, int) {
			for range 50 {
				func() {
					token, release := take(n)
					defer release()
					inside := must(rdb.IncrBy(ctx, "inside:"+n, weight).Result())
					defer func() { ok(rdb.DecrBy(ctx, "inside:"+n, weight).Err()) }()
					equal("alone inside, or among readers", inside == weight || inside < 100, true)
					if kind == "fenced" {
						last := must(rdb.GetSet(ctx, "last token", token).Int64())
						equal(fmt.Sprintf("token %d after %d larger", token, last), token > last, true)
					}
					time.Sleep(2 * time.Millisecond) // the work under the lock
				}()
			}
		})
	})
	try("conserved", func() {
		l := client.RateLimiter("busy:limiter")
		must(l.TrySetRate(ctx, rlimiter.Overall, 100, time.Hour))
		meet("limiter")
		for range 50 {
			ok(l.TryAcquire(ctx, 1))
		}
		meet("end")
		is(l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
		equal("semaphore", must(client.Semaphore("busy:semaphore").Available(ctx)), 1)
		equal("permits", must(client.ExpirableSemaphore("busy:permits").Available(ctx)), 1)
	})
}

// awaitSubscriber blocks until a client has subscribed to a channel of the name n.
func awaitSubscriber(n string) {
	until(func() bool { return len(must(rdb.PubSubChannels(ctx, "*"+n+"*").Result())) > 0 })
}

// together tries f for all of m at once.
func together[T any](what string, m map[string]T, f func(name string, v T)) {
	var wg sync.WaitGroup
	for name, v := range m {
		wg.Go(func() { try(what+" "+name, func() { f(name, v) }) })
	}
	wg.Wait()
}
