package compare

import (
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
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
	server.AcceptLuaNumbers = true // early releases send them
	m.Run()
}

// compare plays l with both versions, and returns a row for each group.
func compare(t *testing.T, l load) []row {
	var rows []row
	for _, of := range l.roles() {
		rows = append(rows, row{load: l, role: of, price: prices.find(*beforeFlag, l, of)})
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
			r.before = append(r.before, before[r.role])
			r.after = append(r.after, after[r.role])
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
	table := make([][]row, len(loads))
	t.Cleanup(func() { // after the subtests
		rows := slices.Concat(table...)
		if len(rows) == 0 {
			t.Error("no load was compared; the pattern must match one of these names:")
			for _, l := range loads {
				t.Log(l)
			}
			return
		}
		assert.NoError(t, printTable(os.Stdout, rows))
	})
	for i, l := range loads {
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			table[i] = compare(t, l)
			for _, r := range table[i] {
				if result, reason := r.judge(); result == worse {
					t.Errorf("%s: %s", r.role, reason)
				}
			}
		})
	}
}

func printTable(out io.Writer, rows []row) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	text := fmt.Sprintf("Each cell is %.9s -> %.9s.\nload\tgroup\truns\t%% served\tgrants/s\tmedian wait, ms\tscripts/s\t\n", *beforeFlag, *afterFlag)
	for _, r := range rows {
		before, after := medians(r.before), medians(r.after)
		text += fmt.Sprintf("%v\t%s\t%d\t%3.0f -> %3.0f\t%4.0f -> %4.0f\t%4d -> %4d\t%4.0f -> %4.0f\t", r.load, r.role, len(r.before),
			before.served, after.served, before.grants, after.grants,
			before.wait.Milliseconds(), after.wait.Milliseconds(), before.scripts, after.scripts)
		if result, reason := r.judge(); result != notWorse {
			text += fmt.Sprintf("%s: %s", result, reason)
		}
		text += "\n"
	}
	if _, err := io.WriteString(w, text); err != nil {
		return err
	}
	return w.Flush()
}
