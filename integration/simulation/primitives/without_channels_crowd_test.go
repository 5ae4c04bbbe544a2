package primitives

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
)

// A gate admits all of its waiters or none.
type gate struct {
	script string // of an attempt
	// shut returns the call of a waiter, and the function that ends all waits.
	shut func(s scene, keeper, waiter *holdfast.Client) (await func(context.Context) error, open func())
}

var gates = map[string]gate{
	"latch": {"await.lua", func(s scene, keeper, waiter *holdfast.Client) (func(context.Context) error, func()) {
		must(keeper.Latch(lockName).TrySetCount(s.Ctx, 1))
		return waiter.Latch(lockName).Await, func() { require.NoError(s, keeper.Latch(lockName).CountDown(s.Ctx)) }
	}},
	"Ensure": {"acquire.lua", func(s scene, keeper, waiter *holdfast.Client) (func(context.Context) error, func()) {
		var exists atomic.Bool
		load := func(context.Context) (int, bool, error) { return 1, exists.Load(), nil }
		create := func(context.Context) (int, error) { return 1, nil }
		await := func(ctx context.Context) error {
			return bubble.ErrOf(holdfast.Ensure(ctx, waiter, lockName, load, create))
		}
		h := take(s, s.Ctx, plainSide(keeper))
		return await, func() {
			exists.Store(true)
			s.unlock(h)
		}
	}},
}

func TestCallersOfOneNameShareTheirExtraPolls(t *testing.T) {
	playEach(t, 1, gates, func(s scene, g gate) {
		await, open := g.shut(s, s.Connect(), s.ConnectAs(server.WithoutChannels))
		var callers errgroup.Group
		for range 200 {
			callers.Go(func() error { return await(s.Ctx) })
			time.Sleep(3 * time.Millisecond)
		}
		time.Sleep(50 * time.Millisecond)
		attempts := record(s, g.script)
		time.Sleep(500 * time.Millisecond)
		polls := len(attempts())

		open()
		openedAt := time.Now()
		require.NoError(s, callers.Wait())
		require.InDelta(s, 5, polls, 1)
		require.Less(s, time.Since(openedAt), 100*time.Millisecond+bubble.Moment)
	})
}
