package compare

import (
	"flag"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

const thisTree = "this tree"

var (
	beforeFlag = flag.String("before", thisTree, "the hash of the first version; it selects the accepted prices")
	afterFlag  = flag.String("after", thisTree, "the hash of the second version")
	firstFlag  = flag.Uint64("first", 1, "the seed of each load's first run")
	runsFlag   = flag.Int("runs", 1, "the least number of runs of each load")
)

//go:noinline
func TestMain(m *testing.M) {
	bubble.SilenceLogs()
	m.Run()
}

// compare plays l with both versions, and returns a row for each group.
func compare(t *testing.T, l load) []row {
	var rows []row
	for _, of := range l.groups() {
		rows = append(rows, row{load: l, group: of, price: prices.find(*beforeFlag, l, of)})
	}
	leastRuns := *runsFlag
	if l.channels.isMixed() { // these vary most, so one lucky run could hide a loss
		leastRuns = max(leastRuns, 3)
	}
	for runs := 0; runs < leastRuns || slices.ContainsFunc(rows, row.needsMoreRuns); runs++ {
		seed := *firstFlag + uint64(runs)
		before := play(t, l, versionBefore, seed)
		after := play(t, l, versionAfter, seed)
		for i := range rows {
			r := &rows[i]
			r.before = append(r.before, before[r.group])
			r.after = append(r.after, after[r.group])
		}
	}
	return rows
}

// requireLinked requires that a version comes from the module that scripts/compare.sh has made for it, if a commit was named.
func requireLinked(t *testing.T, v version, module, commit string) {
	if commit != thisTree {
		function := runtime.FuncForPC(reflect.ValueOf(v).Pointer()).Name()
		require.Equal(t, module+"/driver.New", function, "commit %s isn't linked; use scripts/compare.sh", commit)
	}
}

func TestNoLoadIsWorse(t *testing.T) {
	requireLinked(t, versionBefore, "before", *beforeFlag)
	requireLinked(t, versionAfter, "after", *afterFlag)
	var compared atomic.Int32
	t.Cleanup(func() { // after the subtests
		if compared.Load() == 0 {
			t.Error("no load was compared; the pattern must match one of these names:")
			for _, l := range loads {
				t.Log(l)
			}
		}
	})
	fmt.Printf("Each cell is %.9s -> %.9s.\n", *beforeFlag, *afterFlag)
	fmt.Println(tableLine("load", "group", "runs", "% served", "grants/s", "median wait, ms", "scripts/s", ""))
	for _, l := range loads {
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			compared.Add(1)
			var lines []string
			for _, r := range compare(t, l) {
				lines = append(lines, r.line())
				if result, reason := r.judge(); result == worse {
					t.Errorf("%s: %s", r.group, reason)
				}
			}
			fmt.Println(strings.Join(lines, "\n")) // at once, because a long run may be stopped
		})
	}
}

// line returns the line of r in the printed table.
func (r row) line() string {
	before, after := medians(r.before), medians(r.after)
	var remark string
	if result, reason := r.judge(); result != notWorse {
		remark = fmt.Sprintf("%s: %s", result, reason)
	}
	return tableLine(r.load.String(), string(r.group), fmt.Sprint(len(r.before)),
		fmt.Sprintf("%3.0f -> %3.0f", before.served, after.served),
		fmt.Sprintf("%4.0f -> %4.0f", before.grants, after.grants),
		fmt.Sprintf("%4d -> %4d", before.wait.Milliseconds(), after.wait.Milliseconds()),
		fmt.Sprintf("%4.0f -> %4.0f", before.scripts, after.scripts), remark)
}

// tableLine gives the columns fixed widths, so that a line needn't wait for the others.
func tableLine(name, of, runs, served, grants, wait, scripts, remark string) string {
	nameWidth := 0
	for _, l := range loads {
		nameWidth = max(nameWidth, len(l.String()))
	}
	return strings.TrimSpace(fmt.Sprintf("%-*s  %-20s  %-4s  %-10s  %-12s  %-15s  %-12s  %s", nameWidth, name, of, runs, served, grants, wait, scripts, remark))
}
