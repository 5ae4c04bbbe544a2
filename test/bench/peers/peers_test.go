package main

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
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
	lockWorkloads := slices.IndexFunc(workloads, func(w workload) bool { return w.duel != nil })
	for c, contestant := range contestants {
		t.Run(contestant.Name, func(t *testing.T) { // one by one: some keep a processor busy
			addr := redistest.Start(t).Addr()
			for w, load := range workloads {
				if c > 0 && w != c%lockWorkloads || load.duel == &quotaDuel {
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
	var out strings.Builder
	require.NoError(t, compareSelected(t.Context(), &out, "^Allow", "", 1, 300*time.Millisecond))
	require.Regexp(t, `^Allow.*/rquota\n(.*\n){4}Allow.*/redis_rate\n(.*\n){4}$`, out.String())
	require.Equal(t, 2, strings.Count(out.String(), " 1  "+commands), out.String())
	require.ErrorContains(t, compareSelected(t.Context(), &out, "no such work", "", 1, time.Second), "selects nothing")
}

func TestTwoHoldersAreSeen(t *testing.T) {
	open := func(ctx context.Context, _ string) (func(context.Context) error, error) {
		return func(context.Context) error { return nil }, ctx.Err() // excludes nobody
	}
	for _, w := range workloads[3:5] {
		synctest.Test(t, func(t *testing.T) {
			_, err := w.run(t.Context(), w, []lockFunc{open, open}, "", time.Second)
			require.ErrorIs(t, err, errTogether, w.title)
		})
	}
}

// steady returns cells whose rounds are all alike.
func steady(values ...float64) (cells []series) {
	for _, v := range values {
		cells = append(cells, slices.Repeat(series{v}, leastRounds))
	}
	return cells
}

func TestLeadMustExceedTheSpread(t *testing.T) {
	ours := series{10, 125, 128, 130, 135, 140, 900}
	require.Equal(t, "130 (125–140)", ours.String())
	for want, cells := range map[string][]series{
		"holdfast: 1.3 times": {ours, {90, 95, 98, 100, 110, 124, 500}},
		"none":                {ours, {90, 95, 98, 100, 110, 126, 500}},
		"too few rounds":      {{130}, {10}},
	} {
		require.Equal(t, want, duelTable{duel: quotaDuel}.Ahead(row{Figure: rate, Cells: cells}))
	}
	unsteady := series{1, 2, 3, 4, 5, 130, 130}
	require.Equal(t, "none", row{Figure: rate, Cells: []series{ours, steady(100)[0], unsteady, ours}}.Ahead())
}

func TestPageNamesTheFastestLibrary(t *testing.T) {
	rows := []row{
		{"a", rate, steady(5000, 6170, 1, 1, 1, 1, 99960)},
		{"b", rate, steady(5000, 1, 2500, 1, 1, 1, 99960)},
		{"c", delay, steady(0.333, 95, 4, 50, 4.5, 9, 0.1)},
		{"d", delay, steady(1.04, 95, 4, 50, 1, 9, 0.1)},
	}
	duels := []duelTable{{quotaDuel, []row{{"e", rate, steady(300, 200)}}}}
	text, err := page{Rows: rows, Contestants: contestants, Duels: duels, QuotaContestants: quotaContestants}.markdown()
	require.NoError(t, err)
	for _, line := range []string{
		"| a | " + rate + " | 5,000 | 6,170 | 1 | 1 | 1 | 1 | 100,000 | redsync: 1.2 times |\n",
		"| b | " + rate + " | 5,000 | 1 | 2,500 | 1 | 1 | 1 | 100,000 | holdfast: 2.0 times |\n",
		"| c | " + delay + " | 0.333 | 95 | 4 | 50 | 4.5 | 9 | 0.1 | holdfast: 12.0 times |\n",
		"| d | " + delay + " | 1.04 | 95 | 4 | 50 | 1 | 9 | 0.1 | none |\n",
		"| e | " + rate + " | 300 | 200 | holdfast: 1.5 times |\n",
	} {
		require.Contains(t, string(text), line)
	}

	for d := xml.NewDecoder(bytes.NewReader(picture(rows))); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal("the picture is no XML: ", err)
		}
	}
}
