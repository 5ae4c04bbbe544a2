package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	// allTurns is how often both processes together acquire a name in one round.
	allTurns = 400
	// maxRounds limits the rounds that are added up while the share is too low. That of one round varies by a quarter.
	maxRounds = 8
	turnWork  = 3 * time.Millisecond
)

// A turnTaker waits for the name n, and returns the way to release it.
type turnTaker func(c *holdfast.Client, n string) (release func())

func lockTurn(l rlock.Locker) func() {
	h := must(l.Lock(ctx))
	return func() { ok(h.Unlock(ctx)) }
}

// turnTakers has the kinds for which this tree queues its clients, and the releases don't.
var turnTakers = map[string]turnTaker{
	"plain":  func(c *holdfast.Client, n string) func() { return lockTurn(c.Lock(n)) },
	"fenced": func(c *holdfast.Client, n string) func() { return lockTurn(c.FencedLock(n)) },
	"write":  func(c *holdfast.Client, n string) func() { return lockTurn(c.RWLock(n).Write()) },
	"semaphore": func(c *holdfast.Client, n string) func() {
		ok(c.Semaphore(n).Acquire(ctx, 1))
		return func() { ok(c.Semaphore(n).Release(ctx, 1)) }
	},
	"permits": func(c *holdfast.Client, n string) func() {
		p := must(c.ExpirableSemaphore(n).Acquire(ctx))
		return func() { ok(p.Release(ctx)) }
	},
}

// A contest has one client of the release and some of this tree acquire one name in a loop.
type contest struct {
	rivals  int     // clients of this tree
	callers int     // of each client
	least   float64 // the part of an equal share that the release's client must get
}

var contests = []contest{{1, 1, 0.25}, {1, 4, 0.25}, {3, 1, 0.1}, {3, 4, 0.1}}

// shareTurns checks that a client of the release gets its turns against busy clients of this tree.
func shareTurns(p pair) {
	for _, c := range contests {
		together("turns", turnTakers, func(kind string, take turnTaker) {
			var old, all int64 // both processes count the same, and so play the same number of rounds
			var share float64
			for round := 0; round < maxRounds && share < c.least; round++ {
				n := fmt.Sprintf("turns:%s:%d:%d:%d", kind, c.rivals, c.callers, round)
				switch kind {
				case "semaphore":
					must(client.Semaphore(n).TrySetPermits(ctx, 1))
				case "permits":
					must(client.ExpirableSemaphore(n).TrySetPermits(ctx, 1))
				}
				turns := c.run(p, n, take)
				if p.me != "old" {
					turns = allTurns - turns
				}
				old, all = old+turns, all+allTurns
				share = float64(old*int64(c.rivals+1)) / float64(all)
			}
			if p.me == "old" {
				fmt.Printf("%-9s against %d, %d callers each: %3d of %d turns, %.2f of an equal share\n", kind, c.rivals, c.callers, old, all, share)
				equal(fmt.Sprintf("a share of at least %v", c.least), share >= c.least, true)
			}
		})
	}
}

// run returns how many of the turns this process got.
func (c contest) run(p pair, n string, take turnTaker) int64 {
	clients := []*holdfast.Client{connect()}
	for p.me == "new" && len(clients) < c.rivals {
		clients = append(clients, connect())
	}
	for _, client := range clients {
		defer client.Close()
		take(client, n)() // connects, and loads the scripts
	}
	p.meet(n)
	var mine atomic.Int64
	var callers sync.WaitGroup
	for i := range len(clients) * c.callers {
		callers.Go(func() {
			try(n, func() {
				for more := true; more; {
					release := take(clients[i%len(clients)], n)
					if more = must(rdb.Incr(ctx, "count:"+n).Result()) <= allTurns; more {
						mine.Add(1)
						time.Sleep(turnWork) // the work under the lock
					}
					release()
				}
			})
		})
	}
	callers.Wait()
	return mine.Load()
}
