package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// inTurns returns n clients of a lock that serves them in order, and stays idle for gap before each grant.
func inTurns(n int, gap time.Duration) (targets []load.Target) {
	held := make(chan struct{}, 1)
	for range n {
		targets = append(targets, acquireFunc(func(ctx context.Context) (func(context.Context) error, error) {
			select {
			case held <- struct{}{}:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			time.Sleep(gap)
			return func(context.Context) error { <-held; return nil }, nil
		}).serve)
	}
	return targets
}

func neverServed(ctx context.Context, _ load.Request) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestFleetFiguresCoverOnlyTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		read := func(context.Context) (usage, error) {
			seconds := time.Since(start).Seconds()
			return usage{commands: 7000 + 150*seconds, cpu: 9 + seconds/4}, nil
		}
		targets := append(inTurns(4, 10*time.Millisecond), neverServed)
		f, err := lockWorkload("", "", subject{}).run(t.Context(), targets, 2*time.Second, read)
		require.NoError(t, err)
		require.InDeltaMapValues(t, figures{workShare: 0.5, grantCommands: 3, largestShare: 1.25, serverCPU: 25}, f, 1e-9)
	})
}

func TestFleetRunFailsInsteadOfReporting(t *testing.T) {
	broken := errors.New("broken")
	run := func(readErr error, targets func() []load.Target) (err error) {
		synctest.Test(t, func(t *testing.T) {
			read := func(context.Context) (usage, error) { return usage{}, readErr }
			_, err = lockWorkload("", "", subject{}).run(t.Context(), targets(), time.Second, read)
		})
		return err
	}
	require.ErrorIs(t, run(nil, func() []load.Target { return append(inTurns(1, 0), inTurns(1, 0)...) }), load.ErrTooManyHolders)
	require.ErrorIs(t, run(nil, func() []load.Target {
		return append(inTurns(1, 0), func(context.Context, load.Request) error { return broken })
	}), broken)
	require.ErrorIs(t, run(broken, func() []load.Target { return inTurns(1, 0) }), broken)
	require.ErrorContains(t, run(nil, func() []load.Target { return []load.Target{neverServed} }), "nothing was granted")
}

func TestUsageOmitsCommandsInsideScripts(t *testing.T) {
	t.Parallel()
	ctx, server := t.Context(), redistest.Start(t).Client(t)
	before, err := readUsage(ctx, server, "")
	require.NoError(t, err)
	require.NoError(t, server.Eval(ctx, "redis.call('SET', KEYS[1], 1) return redis.call('DEL', KEYS[1])", []string{"k"}).Err())
	sub := server.Subscribe(ctx, "c")
	defer sub.Close()
	reply, err := sub.Receive(ctx)
	require.NoError(t, err)
	require.IsType(t, &redis.Subscription{}, reply)
	after, err := readUsage(ctx, server, "")
	require.NoError(t, err)
	require.Equal(t, 2.0, after.commands-before.commands)
	require.Positive(t, after.cpu)
}

func TestFleetFlagsSelect(t *testing.T) {
	p, err := planFleets("holdfast|redsync|fair", "100, 10", 1, 0)
	require.NoError(t, err)
	require.Equal(t, []int{10, 100}, p.clients)
	require.False(t, p.recovery)
	require.Len(t, p.groups[0].workloads, 2)
	require.Len(t, p.groups[1].workloads, 1)

	for _, bad := range [][3]string{{"nothing", "10", "lock/redsync"}, {"(", "10", "-run"}, {"", "0", "-clients"}, {"", "10,", "-clients"}} {
		_, err := planFleets(bad[0], bad[1], 1, 0)
		require.ErrorContains(t, err, bad[2])
	}
}

func TestWindowAllowsThreeTurnsForEachClient(t *testing.T) {
	for _, c := range []struct {
		id               string
		clients, seconds int
	}{{"fair", 10, 2}, {"fair", 100, 3}, {"lock/redsync", 500, 15}, {"limiter", 500, 8}} {
		w, err := fleetWorkloadCalled(c.id)
		require.NoError(t, err)
		require.Equal(t, time.Duration(c.seconds)*time.Second, w.window(c.clients), c)
	}
}

func TestFleetSectionHasMediansAndRanges(t *testing.T) {
	shares := func(rounds ...float64) (all []figures) {
		for _, share := range rounds {
			all = append(all, figures{workShare: share})
		}
		return all
	}
	table := newFleetTable(fleetGroups[0], []int{500}, [][][]figures{{shares(0.5, 0.1, 0.3), shares(0.6), shares(0.9), shares(0.1)}})
	text, err := render(fleetText, fleetPage{Tables: []fleetTable{table}})
	require.NoError(t, err)
	require.Contains(t, string(text), `| figure | clients | holdfast | redsync | redislock | rueidislock |
|---|--:|--:|--:|--:|--:|
| share of what the work allows | 500 | 0.3 (0.1–0.5) | 0.6 | 0.9 | 0.1 |
`)
}

func TestFleetSectionIsWritten(t *testing.T) {
	redistest.Long(t)
	dir, read := copyOfPage(t)
	plan, err := planFleets("lock/holdfast", "3", 1, time.Second)
	require.NoError(t, err)
	require.NoError(t, compareFleets(t.Context(), plan, dir))
	require.Contains(t, read(), "| commands per grant | 3 |")
}
