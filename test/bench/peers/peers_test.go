package main

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	exitIfChild()
	os.Exit(m.Run())
}

// holdfast runs every workload, and each other library runs one.
func TestEveryLibraryWorks(t *testing.T) {
	var forAll []int
	for w, load := range workloads {
		if len(load.contestants) == len(contestants) {
			forAll = append(forAll, w)
		}
	}
	for c, contestant := range contestants {
		t.Run(contestant.Name, func(t *testing.T) { // one by one: some keep a processor busy
			addr := redistest.Start(t).Addr()
			for w, load := range workloads {
				if c > 0 && w != forAll[c%len(forAll)] {
					continue
				}
				f, err := job{Workload: w, Contestant: c, Addr: addr, Time: 300 * time.Millisecond}.run(t.Context())
				require.NoError(t, err, load.title)
				for _, what := range load.shows {
					require.Positive(t, f[what], "%s: %s", load.title, what)
				}
				if w == 0 {
					require.InDelta(t, 2, f[commands], 1, "one to lock and one to unlock, but for what the end cuts off")
				}
			}
		})
	}
}

func TestSelectedWorkloadsRunAlone(t *testing.T) {
	dir, read := copyOfPage(t)
	require.NoError(t, loopbackPlan{run: "Allow", turns: turns{rounds: 1}}.compare(t.Context(), dir))
	require.Regexp(t, `\| holdfast \| × redis_rate \|\n.*\n.*Allow \| `+rate+` \| [\d,.]+ \| [\d.]+ \|\n.*`+commands+` \| 1 \| 1 \|\n\n`, read())
	require.ErrorContains(t, loopbackPlan{run: "no such work"}.compare(t.Context(), ""), "selects nothing")
}

func TestTwoHoldersAreSeen(t *testing.T) {
	open := func(ctx context.Context, _ string) (func(context.Context) error, error) {
		return func(context.Context) error { return nil }, ctx.Err() // excludes nobody
	}
	for _, w := range workloads[len(workloads)-2:] {
		synctest.Test(t, func(t *testing.T) {
			_, err := w.run(t.Context(), w, []lockFunc{open, open}, "", time.Second)
			require.ErrorIs(t, err, errTogether, w.title)
		})
	}
}

// The ratio of the medians would be 0.4.
func TestRatiosAreTakenWithinRounds(t *testing.T) {
	rounds := func(rates ...float64) (all []figures) {
		for _, r := range rates {
			all = append(all, figures{rate: r})
		}
		return all
	}
	p := loopbackPage{HasMedians: true}
	p.add(workload{title: "a", contestants: contestants, shows: []string{rate}}, map[string][]figures{
		ours: rounds(20, 40, 2000, 30, 9000), "redislock": rounds(10, 100, 1000, 20, 1000),
	})
	p.add(workload{title: "b", contestants: quotaContestants, shows: []string{rate}}, map[string][]figures{"redis_rate": rounds(5)})
	text, err := render(loopbackText, p)
	require.NoError(t, err)
	require.Contains(t, string(text), `| work | figure | holdfast | × redislock | × redis_rate |
|---|---|--:|--:|--:|
| a | acquisitions per second | 40 | 2 (1.5–2) | - |
| b | acquisitions per second | - | - | - |

| work | figure | redislock | redis_rate |
|---|---|--:|--:|
| a | acquisitions per second | 100 (20–1,000) | - |
| b | acquisitions per second | - | 5 |
`)
}
