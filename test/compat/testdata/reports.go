package main

import (
	"context"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// Reports end with their processes, so no fixture has them.
func init() {
	states["report"] = state{writeReport, readReport}
	states["ensure-report"] = state{writeEnsureReport, readEnsureReport}
	sharings["deadlock"] = shareDeadlock
}

// reportedWait returns the reported wait for the name n, if there is one and its holder is known.
func reportedWait(n string) (holdfast.SlowWait, bool) {
	for _, w := range must(client.Waits(ctx)).Waits {
		if w.Name == n && len(w.BlockedBy) > 0 {
			return w, true
		}
	}
	return holdfast.SlowWait{}, false
}

func writeReport(n string) {
	must(client.Lock(n).TryLock(ctx))
	go func() {
		try("wait for "+n, func() { must(client.Lock(n).Lock(ctx)) }) // blocks until the process dies
	}()
	until(func() bool { _, found := reportedWait(n); return found })
	note(n, client.ID())
}

func readReport(n string) {
	w, found := reportedWait(n)
	equal("wait found", found, true)
	equal("waiter", w.Client, noted(n))
	equal("kind", w.Kind, "lock")
	equal("holder", w.BlockedBy[0].Client, noted(n))
	equal("call site", strings.Contains(w.Where, "reports.go:"), true)
	equal("unreadable reports", must(client.Waits(ctx)).Unreadable, 0)
}

// writeEnsureReport leaves a call of Ensure that waits for the lock of its creation.
func writeEnsureReport(n string) {
	must(client.Lock(n).TryLock(ctx))
	load := func(context.Context) (int, bool, error) { return 0, false, nil }
	create := func(context.Context) (int, error) { return 1, nil }
	go try("wait for "+n, func() { must(holdfast.Ensure(ctx, client, n, load, create)) }) // blocks until the process dies
	until(func() bool { _, found := reportedWait(n); return found })
}

func readEnsureReport(n string) {
	w, found := reportedWait(n)
	equal("wait found", found, true)
	equal("kind", w.Kind, "ensure")
}

// shareDeadlock checks that both processes see a cycle that runs through both of their reports.
func shareDeadlock(n string, p pair) {
	h := must(client.Lock(n + p.me).TryLock(ctx))
	p.meet(n + " held")
	wait, giveUp := context.WithCancel(h.Context())
	defer giveUp()
	ended := make(chan error, 1)
	go func() { ended <- errOf(client.Lock(n + p.other).Lock(wait)) }()
	until(func() bool { return len(must(client.Waits(ctx)).Deadlocks) > 0 })
	p.meet(n + " seen")
	giveUp()
	is(<-ended, context.Canceled)
	p.meet(n + " ended")
	ok(h.Unlock(ctx))
}
