package main

import (
	"context"
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"strings"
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
	p, err := planFleets("holdfast|redsync|fair", "100, 10", 0)
	require.NoError(t, err)
	require.Equal(t, []int{10, 100}, p.Clients)
	require.False(t, p.recovery)
	require.Len(t, p.groups[0].workloads, 2)
	require.True(t, p.groups[0].rivals)
	require.Len(t, p.groups[1].workloads, 1)

	p, err = planFleets("lock/r", "10", 0)
	require.NoError(t, err)
	require.False(t, p.groups[0].rivals, "holdfast isn't among them")

	for _, bad := range [][3]string{{"nothing", "10", "lock/redsync"}, {"(", "10", "-run"}, {"", "0", "-clients"}, {"", "10,", "-clients"}} {
		_, err := planFleets(bad[0], bad[1], 0)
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

func TestFleetSectionNamesTheLibraryAhead(t *testing.T) {
	of := func(share, commands, largest float64) figures {
		return figures{workShare: share, grantCommands: commands, largestShare: largest}
	}
	tables := []fleetTable{newFleetTable(fleetGroups[0], []int{500}, [][]figures{
		{of(0.3, 4, 2), of(0.6, 75, 2.1), of(0.9, 50, 9), of(0.1, 500, 3)},
	})}
	text, err := fleetPage{Tables: tables}.markdown()
	require.NoError(t, err)
	require.Contains(t, string(text), `| figure | clients | holdfast | redsync | redislock | rueidislock | ahead |
|---|--:|--:|--:|--:|--:|---|
| share of what the work allows | 500 | 0.3 | 0.6 | 0.9 | 0.1 | redislock: 3.0 times |
| commands per grant | 500 | 4 | 75 | 50 | 500 | holdfast: 12.5 times |
| largest share of one client | 500 | 2 | 2.1 | 9 | 3 | none |
| Redis CPU, % | 500 | 0 | 0 | 0 | 0 | none |
`)
	chart := fleetChart(tables)
	require.NotContains(t, string(chart), "NaN")
	require.NoError(t, xml.Unmarshal(chart, new(struct{})))
}

func TestFleetSectionIsAddedAndKept(t *testing.T) {
	redistest.Long(t)
	dir := t.TempDir()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return string(text)
	}
	empty, err := page{Contestants: contestants}.markdown()
	require.NoError(t, err)
	require.NoError(t, writePage(dir, empty, nil))
	plan, err := planFleets("lock/holdfast", "3", time.Second)
	require.NoError(t, err)
	require.NoError(t, compareFleets(t.Context(), plan, dir))
	text := read(pageFile)
	require.Contains(t, text, "| commands per grant | 3 |")
	require.Contains(t, read("benchmarks-fleet.svg"), "3 clients")

	require.NoError(t, fleetSection.write(dir, fleetSection.pattern().FindSubmatch([]byte(text))[1], nil))
	require.NoError(t, writePage(dir, empty, nil))
	require.Equal(t, text, read(pageFile))
	require.Equal(t, 1, strings.Count(text, "## Fleets"))
}
