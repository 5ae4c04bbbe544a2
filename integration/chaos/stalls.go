package main

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// On a busy machine, a server or the proxies in this process may get no CPU time for as long as a command timeout. The
// library is not at fault for the missing replies, so such stalls are detected and recorded in the history.

// stallThreshold is the reply time above which a server counts as stalled. It is well below the 250 ms that the library
// gives the last attempt of a wait.
const stallThreshold = 100 * time.Millisecond

// watchStalls records stalls of this process and of the servers, until stop is called.
func watchStalls(nodes []*topology.Node, events *history.Writer) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	all.Go(func() { events.Stalls(ctx.Done(), nil) })
	for _, n := range nodes {
		all.Go(func() {
			for ctx.Err() == nil {
				asked := history.Now()
				_ = n.Admin().Ping(ctx).Err() // a server that is down is already in the history
				if now := history.Now(); time.Duration(now-asked) > stallThreshold && ctx.Err() == nil {
					events.Stalled(nil, asked, now)
				}
				sleepUntil(ctx, time.Now().Add(stallThreshold/2))
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}
