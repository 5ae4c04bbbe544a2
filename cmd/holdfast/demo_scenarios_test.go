package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// The scenarios run in fake time, because a stall of two seconds makes a pod lose its lease. scripts/install.sh runs
// them with real processes.
func TestDemoPassesAndRemovesItsKeys(t *testing.T) {
	t.Parallel()
	standIn := exec.CommandContext(t.Context(), "sleep", "600") // receives the SIGKILL that is meant for a pod
	require.NoError(t, standIn.Start())
	synctest.Test(t, func(t *testing.T) {
		ctx, quit := context.WithTimeoutCause(t.Context(), demoTimeout, errDemoTimeout)
		server := holdfasttest.NewServer(t)
		s := &scenarios{ctx: ctx, fleet: &fleet{events: make(chan event), quit: quit}, rdb: server.Redis(), prefix: "demo:"}
		defer s.fleet.stop()
		links, via := map[int]*redis.Client{}, server.Redis().Options()
		for n := 1; n <= demoPods; n++ {
			links[n] = redis.NewClient(&redis.Options{
				Addr: via.Addr, Dialer: via.Dialer, PoolSize: via.PoolSize, ContextTimeoutEnabled: true,
				MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
			})
			defer links[n].Close()
			addPod(t, s, n, links[n], standIn)
		}
		var lines []string
		s.show = newReporter(&program{stdout: lineFunc(func(line string) {
			lines = append(lines, line)
			if decode[event](t, line).Event == "kill" {
				for n := range s.stopped {
					require.NoError(t, links[n].Close())
				}
			}
		})}, true)

		require.NoError(t, s.run(), lines)
		require.True(t, s.show.verdict(s.result), lines)
		requirePassed(t, lines)
		s.cleanUp()
		keys, err := server.Redis().Keys(t.Context(), "*").Result()
		require.NoError(t, err)
		require.Empty(t, keys, "it cleans up")
	})
	require.NoError(t, standIn.Process.Kill())
	require.Error(t, standIn.Wait())
}

// requirePassed checks the JSON output of the scenarios.
func requirePassed(t *testing.T, lines []string) {
	t.Helper()
	acts := map[string]bool{}
	last := 0.0
	for _, l := range lines[:len(lines)-1] {
		e := decode[event](t, l)
		require.NotEmpty(t, e.Event, l)
		require.NotEmpty(t, e.Text, l)
		require.GreaterOrEqual(t, e.At, last)
		last = e.At
		acts[e.Act] = true
	}
	require.Len(t, acts, 6)

	v := decode[verdict](t, lines[len(lines)-1])
	require.Equal(t, "verdict", v.Event)
	require.True(t, v.OK)
	require.Len(t, v.Checks, 6)
	for _, c := range v.Checks {
		require.True(t, c.OK, c.Name)
	}
	require.Equal(t, 1, v.NightlyRuns)
	require.Equal(t, demoStock, v.SoldLocked)
	require.Zero(t, v.LowestLocked)
	require.Equal(t, demoPods*demoStock, v.SoldUnlocked, "each of them sells each item")
	require.Equal(t, demoStock-demoPods*demoStock, v.LowestUnlocked)
	require.Equal(t, demoLease.Seconds(), v.Lease)
	require.Positive(t, v.Takeover)
	require.LessOrEqual(t, v.Takeover, v.Lease, strings.Join(lines, ""))
}

// addPod adds a pod that runs on a goroutine. Closing rdb kills it: it releases nothing, and reports no more.
func addPod(t *testing.T, s *scenarios, n int, rdb *redis.Client, process *exec.Cmd) {
	t.Helper()
	client, err := holdfast.New(rdb, holdfast.WithLease(demoLease), holdfast.WithPrefix(s.prefix),
		holdfast.WithLogger((&program{}).logger()), holdfast.WithLabel(fmt.Sprint("pod", n)), holdfast.WithDeadlockBreaking())
	require.NoError(t, err)
	ctx, eof := context.WithCancel(s.ctx)
	run := &demoPodRun{podCmd: &podCmd{s.prefix, n}, rdb: rdb, client: client, orders: make(chan string, 10)}
	run.report = json.NewEncoder(lineFunc(func(line string) {
		var e event
		assert.NoError(t, json.Unmarshal([]byte(line), &e))
		e.Pod = n
		s.fleet.forward(s.ctx, e)
	}))
	s.fleet.pods = append(s.fleet.pods, &pod{n, process, stdin{func(line string) { run.orders <- decode[order](t, line).Do }, eof}})
	s.fleet.wg.Go(func() {
		run.emit(podUp, "up")
		ended := run.serve(ctx)
		killed := rdb.Ping(t.Context()).Err() != nil
		if err := client.Close(); !killed {
			assert.NoError(t, err)
			run.emit(podExited, "%v", ended)
		}
	})
}

// lineFunc is a writer that is given one line at a time.
type lineFunc func(string)

func (f lineFunc) Write(b []byte) (int, error) {
	f(string(b))
	return len(b), nil
}

// stdin is the input of a pod that runs on a goroutine.
type stdin struct {
	lineFunc
	eof func()
}

func (s stdin) Close() error {
	s.eof()
	return nil
}
