package compare

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The ways in which a group can be worse.
const (
	servesLess  = "serves less"
	grantsLess  = "grants less"
	waitsLonger = "waits longer"
)

// losses returns the ways in which after is worse than before.
func losses(before, after figures) []string {
	var found []string
	if before.served-after.served >= 5 {
		found = append(found, servesLess)
	}
	if before.grants > 0 && after.grants <= before.grants*4/5 {
		found = append(found, grantsLess)
	}
	if after.wait >= 2*before.wait && after.wait-before.wait >= 20*ms {
		found = append(found, waitsLonger)
	}
	return found
}

func median[T cmp.Ordered](values []T) T { return slices.Sorted(slices.Values(values))[len(values)/2] }

// medians returns the median of each figure.
func medians(runs []figures) figures {
	var served, grants, scripts []float64
	var waits []time.Duration
	for _, run := range runs {
		served = append(served, run.served)
		grants = append(grants, run.grants)
		waits = append(waits, run.wait)
		scripts = append(scripts, run.scripts)
	}
	return figures{served: median(served), grants: median(grants), wait: median(waits), scripts: median(scripts)}
}

// outcome is the result of comparing one group.
type outcome string

const (
	notWorse outcome = "not worse"
	accepted outcome = "accepted price"
	worse    outcome = "WORSE"
)

// A row is one group of a load, with the runs of both versions. Runs with the same index had the same seed.
type row struct {
	load          load
	group         group
	price         *price // nil unless one is listed
	before, after []figures
}

// judge returns the outcome of the medians, and the reason for it.
func (r row) judge() (outcome, string) { return r.judgePair(medians(r.before), medians(r.after)) }

func (r row) judgePair(before, after figures) (outcome, string) {
	found := losses(before, after)
	if len(found) == 0 {
		return notWorse, ""
	}
	if r.price == nil {
		return worse, strings.Join(found, ", ")
	}
	if beyond := losses(r.price.figures, after); len(beyond) > 0 {
		return worse, "beyond its accepted price: " + strings.Join(beyond, ", ")
	}
	return accepted, r.price.reason
}

// needsMoreRuns reports whether r has no run, or seems worse but could be so by chance. The runs of a few loads differ by
// over 20 points, so those loads need many.
func (r row) needsMoreRuns() bool {
	const unanimousRuns, mostRuns = 5, 31
	runs := len(r.before)
	if runs%2 == 0 { // only an odd number of runs has one median
		return true
	}
	if result, _ := r.judge(); result != worse || runs >= mostRuns {
		return false
	}
	for i := range runs {
		if result, _ := r.judgePair(r.before[i], r.after[i]); result != worse {
			return true
		}
	}
	return runs < unanimousRuns
}

func TestLossesBeginAtTheirThresholds(t *testing.T) {
	for name, c := range map[string]struct {
		before, after figures
		want          []string
	}{
		"nothing is served":       {figures{}, figures{}, nil},
		"all is better":           {figures{served: 50, grants: 50, wait: time.Second}, figures{served: 100, grants: 100}, nil},
		"under 5 points":          {figures{served: 98}, figures{served: 93.1}, nil},
		"5 points":                {figures{served: 98}, figures{served: 93}, []string{servesLess}},
		"under a fifth":           {figures{grants: 100}, figures{grants: 81}, nil},
		"a fifth":                 {figures{grants: 100}, figures{grants: 80}, []string{grantsLess}},
		"tenfold, but under 20ms": {figures{wait: 2 * ms}, figures{wait: 21 * ms}, nil},
		"90ms, but under double":  {figures{wait: 100 * ms}, figures{wait: 190 * ms}, nil},
		"double and 20ms":         {figures{wait: 20 * ms}, figures{wait: 40 * ms}, []string{waitsLonger}},
	} {
		require.Equal(t, c.want, losses(c.before, c.after), name)
	}
}

// serving returns runs that serve the given percentages.
func serving(percentages ...float64) (runs []figures) {
	for _, served := range percentages {
		runs = append(runs, figures{served: served})
	}
	return runs
}

func TestSuspectIsPlayedUntilItsOutcomeIsClear(t *testing.T) {
	for name, c := range map[string]struct {
		after     []figures
		needsMore bool
		want      outcome
	}{
		"one good run":          {serving(90), false, notWorse},
		"one bad run":           {serving(80), true, worse},
		"an outlier":            {serving(80, 90, 90), false, notWorse},
		"three bad runs":        {serving(80, 80, 80), true, worse},
		"five bad runs":         {serving(80, 80, 80, 80, 80), false, worse},
		"four bad runs of five": {serving(80, 80, 90, 80, 80), true, worse},
		"twenty-one bad of 31":  {slices.Repeat(serving(80, 80, 90), 11)[:31], false, worse},
	} {
		r := row{before: slices.Repeat(serving(90), len(c.after)), after: c.after}
		result, _ := r.judge()
		require.Equal(t, c.want, result, name)
		require.Equal(t, c.needsMore, r.needsMoreRuns(), name)
	}
}
