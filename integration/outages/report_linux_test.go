//go:build verify

package outages

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast"
)

// trial is an operation that an outage interrupts.
type trial struct {
	what    string // its row in the report
	variant string
	run     func(*scene)
	// answerLost means that the command runs and its reply is lost. Otherwise the command is lost.
	answerLost bool
}

func (tr trial) String() string { return tr.what + tr.variant }

// both returns the two trials of a call: one loses the command, the other the reply.
func both(what, variant string, run func(*scene)) []trial {
	return []trial{
		{what: what, variant: variant + ", command lost", run: run},
		{what: what, variant: variant + ", answer lost", run: run, answerLost: true},
	}
}

// fault is a way to break a guarantee.
type fault string

const (
	twoHolders fault = "two holders"
	lost       fault = "lost though nothing was lost"
	shut       fault = "free, but shut for longer than a lease"
	miscounted fault = "counted wrongly"
	ranLate    fault = "ran after it had returned without a reply"
	failed     fault = "failed"
)

// faults in the order in which they are shown.
var faults = []fault{twoHolders, lost, shut, miscounted, ranLate, failed}

// report collects the findings of all trials. It is safe for concurrent use.
type report struct {
	mu   sync.Mutex
	rows map[string]*row
}

// row summarizes the trials of one kind.
type row struct {
	trials int
	// unknown counts the calls without a reply, which shows that the outages hit them.
	unknown int
	found   map[fault][]string
}

func (r *report) begin(tr trial) *verdict {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rows == nil {
		r.rows = map[string]*row{}
	}
	if r.rows[tr.what] == nil {
		r.rows[tr.what] = &row{found: map[fault][]string{}}
	}
	r.rows[tr.what].trials++
	return &verdict{report: r, row: r.rows[tr.what], what: tr.String(), seen: map[fault]bool{}}
}

// verdict is what one trial found.
type verdict struct {
	report *report
	row    *row
	what   string
	seen   map[fault]bool // guarded by report.mu
}

// violated records a fault, at most once per trial.
func (v *verdict) violated(f fault, format string, args ...any) {
	v.report.mu.Lock()
	defer v.report.mu.Unlock()
	if !v.seen[f] {
		v.seen[f] = true
		v.row.found[f] = append(v.row.found[f], v.what+": "+fmt.Sprintf(format, args...))
	}
}

// unanswered reports whether err means that the outcome of a call is unknown, and counts it if so.
func (v *verdict) unanswered(err error) bool {
	if !errors.Is(err, holdfast.ErrUncertain) {
		return false
	}
	v.report.mu.Lock()
	defer v.report.mu.Unlock()
	v.row.unknown++
	return true
}

// print writes a table and fails the test for each kind of fault.
func (r *report) print(t *testing.T, out io.Writer) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	trials, violations := 0, 0
	fmt.Fprintf(out, "\n%-44s %7s %9s  %s\n", "what meets the outage", "trials", "unknown", "violations")
	for _, what := range slices.Sorted(maps.Keys(r.rows)) {
		row := r.rows[what]
		trials += row.trials
		var text strings.Builder
		for _, f := range faults {
			if n := len(row.found[f]); n > 0 {
				violations += n
				fmt.Fprintf(&text, "  %d × %s", n, f)
				t.Errorf("%s, %d of %d, such as %s", f, n, row.trials, row.found[f][0])
			}
		}
		fmt.Fprintf(out, "%-44s %7d %9d%s\n", what, row.trials, row.unknown, cmp.Or(text.String(), "  0"))
	}
	fmt.Fprintf(out, "%d trials, %d violations\n\n", trials, violations)
}
