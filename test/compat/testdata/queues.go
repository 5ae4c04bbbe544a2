package main

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

// The queue of clients ends with its waiters, so no fixture has it.
func init() {
	for kind, take := range queued {
		states["queue-"+kind] = state{func(n string) { writeQueue(n, take) }, func(n string) { readQueue(n, take) }}
		sharings["queue-"+kind] = func(n string, p pair) { shareQueue(n, p, take) }
	}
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
	"quota":  wholeQuota,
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
