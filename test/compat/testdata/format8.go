package main

import (
	"time"

	"github.com/holdfast-go/holdfast"
)

// Format 8 copies the heartbeats of a fair lock's waiters into Redisson's key.
func init() { states["fair-queue"] = state{writeFairQueue, readFairQueue} }

// writeFairQueue leaves a holder, and two waiters that die with the process.
func writeFairQueue(n string) {
	note(n, must(must(client.FairLock(n).Lock(ctx)).Detach()))
	for range 2 {
		go try("wait for "+n, func() { must(connect(holdfast.WithFairTimeout(3 * time.Second)).FairLock(n).Lock(ctx)) })
	}
	until(func() bool { return must(client.Inspect(ctx, n)).QueueLen == 2 })
}

// readFairQueue acquires the lock after the dead waiters, and leaves nothing of them.
func readFairQueue(n string) {
	ours, redissons := "{"+n+"}:holdfast:alive", "redisson_lock_alive:{"+n+"}"
	equal("waiters", must(client.Inspect(ctx, n)).QueueLen, 2)
	equal("Redisson's heartbeats", must(rdb.ZCard(ctx, redissons).Result()), 2)
	ok(must(client.Resume(ctx, noted(n))).Unlock(ctx))
	ok(must(client.FairLock(n).Lock(ctx)).Unlock(ctx))
	equal("keys of heartbeats", must(rdb.Exists(ctx, ours, redissons).Result()), 0)
}
