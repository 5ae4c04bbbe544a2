package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestEveryEntrantIsServedThroughTheRelays(t *testing.T) {
	for _, s := range scenarios {
		t.Run(s.id, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
			defer cancel()
			var d deployment
			defer func() { require.NoError(t, d.Close()) }()
			require.NoError(t, d.start(ctx, s))
			for _, e := range s.entrants {
				lock, client, err := e.open(s, d.relays[0].addr())
				require.NoError(t, err, e.name)
				served, err := useName(ctx, lock, e.name)
				require.NoError(t, errors.Join(err, client.Close()), e.name)
				require.True(t, served, e.name)
			}
			if s.topology != threeShards {
				return
			}
			for _, srv := range d.primaries {
				nodes, err := srv.Client(t).ClusterNodes(ctx).Result()
				require.NoError(t, err)
				for _, r := range d.relays {
					require.Contains(t, nodes, r.addr()+"@")
				}
			}
		})
	}
}

func TestNamesFiguresCountOnlyServedRequests(t *testing.T) {
	lockOf := func(acquire time.Duration, releaseErr error) lockFunc {
		return func(context.Context, string) (func(context.Context) error, error) {
			time.Sleep(acquire)
			return func(context.Context) error {
				time.Sleep(time.Millisecond)
				return releaseErr
			}, nil
		}
	}
	synctest.Test(t, func(t *testing.T) {
		quick := lockOf(2*time.Millisecond, nil)
		run := namesRun{
			plan:  load.Plan{Rate: 1000, Warmup: time.Second, Window: time.Second},
			locks: []lockFunc{quick, quick, lockOf(9*time.Millisecond, nil), lockOf(load.Timeout, nil), lockOf(0, errors.New("lost"))},
		}
		r, err := run.measure(t.Context(), func() (figures, error) {
			n := float64(run.begun.Load())
			return figures{clientCPU: 7 * n, redisCPU: 5 * n}, nil
		})
		require.NoError(t, err)
		require.InDelta(t, 1000, r.Offered, 100)
		require.InDelta(t, r.Offered*3/5, r.Served, 2)
		require.InDelta(t, r.Offered/5, r.Failed, 1)
		require.Equal(t, "lost", r.FirstFailure)
		require.Equal(t, []float64{3, 10, 7, 5}, []float64{r.Median, r.P99, r.ClientCPU, r.ServerCPU})
	})
}

func TestSlowRelayChargesForScriptsAndSet(t *testing.T) {
	r := relay{scriptTime: slowScript, commands: newDelayLine(0)}
	for command, cost := range map[string]time.Duration{
		"*2\r\n$7\r\nEVALSHA\r\n$2\r\n\r\n\r\n": slowScript,
		"*1\r\n$3\r\nset\r\n":                   slowScript,
		"*2\r\n$4\r\nPING\r\n$3\r\nset\r\n":     0,
	} {
		require.NoError(t, r.queueCommands(t.Context(), strings.NewReader(command), nil))
		require.Len(t, r.commands.packets, 1)
		p := <-r.commands.packets
		require.Equal(t, command, string(p.data))
		require.Equal(t, cost, p.cost, command)
	}
	require.ErrorIs(t, r.queueCommands(t.Context(), strings.NewReader("PING\r\n"), nil), errNotACommand)
}

func TestLoadFlagsSelect(t *testing.T) {
	plan, err := planLoad("cluster/holdfast|four clients/red", 1, 0, "")
	require.NoError(t, err)
	require.Len(t, plan.names, 1)
	require.Equal(t, "names/cluster/holdfast", plan.names[0].id())
	require.Len(t, plan.experiments, 1)
	require.Len(t, plan.experiments[0].subjects, 2)

	for run, want := range map[string]string{"no such row": "selects nothing", "(": "-run", "four clients": "-profile"} {
		_, err := planLoad(run, 1, 0, t.TempDir())
		require.ErrorContains(t, err, want)
	}
}

func TestNamesSectionIsWrittenWithItsProfile(t *testing.T) {
	dir, read := copyOfPage(t)
	plan, err := planLoad("names/2ms/holdfast", 1, 100*time.Millisecond, dir)
	require.NoError(t, err)
	plan.names[0].Plan.Rate = 100
	require.NoError(t, plan.compare(t.Context(), dir))

	require.Regexp(t, `\| Redis \|.*\n.*\n\| 2 ms away \| holdfast \|.* [1-9]\d* \|\n\n`, read())
	profile, err := os.ReadFile(filepath.Join(dir, "names-2ms-holdfast.pprof"))
	require.NoError(t, err)
	require.NotEmpty(t, profile)
}
