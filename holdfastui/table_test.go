package holdfastui

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// keepScans makes the handler reuse its scans for the rest of the test.
func keepScans(h *handler) {
	for _, c := range []*cache[*scan]{&h.scans, &h.jobs} {
		for _, r := range c.results {
			if r.value != nil {
				r.validUntil = time.Now().Add(redistest.Never)
				r.earliest = r.validUntil // a stalled machine may look like an outage
			}
		}
	}
}

func TestPagesAreCurrentWhileAScanIsReused(t *testing.T) {
	t.Parallel()
	server, name := redistest.For(t).URL(), strings.Repeat("n", 2000)
	c := connect(t, server)
	next := open(t, server, holdfast.WithPrefix(t.Name()+":"), holdfast.WithLabel("successor"))
	first, gone := lock(t, c, name), lock(t, c, "gone")
	handlers := map[string]*handler{"/": slowMachineHandler(c), "/?lock=" + url.QueryEscape(linkName(name)): slowMachineHandler(c)}
	for target, h := range handlers {
		require.NotContains(t, get(h, target), "successor")
		keepScans(h)
	}
	require.NoError(t, errors.Join(first.Unlock(t.Context()), gone.Unlock(t.Context())))
	lock(t, next, name)
	require.NoError(t, redistest.For(t).Client(t).Set(t.Context(), t.Name()+":later", 1, 0).Err()) // no report names a counter
	for target, h := range handlers {
		page := await(t, h, target, `(?s).*successor.*`)[0]
		require.NotContains(t, page, "lock=gone")
		require.NotContains(t, page, "lock=later", "the scan is reused")
	}
}

func TestSummaryDropsADeadlockThatHasEndedWhileAScanIsReused(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	a, b := connect(t, redistest.For(t).URL()), connect(t, redistest.For(t).URL())
	x, y := lock(t, a, "x"), lock(t, b, "y")
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	nothing := func(context.Context) error { return nil }
	calls.Go(func() { _ = a.Lock("y").Do(x.Context(), nothing) })
	calls.Go(func() { _ = b.Lock("x").Do(y.Context(), nothing) })
	await(t, slowMachineHandler(a), "/?lock=x", "<h2>Deadlock") // so that the scan has it, and not only the rereads
	h := awaitScan(t, connect(t, redistest.For(t).URL()), "/", "2 deadlocked")
	require.NoError(t, errors.Join(x.Unlock(t.Context()), y.Unlock(t.Context()), a.Shutdown(t.Context()), b.Shutdown(t.Context())))
	await(t, h, "/", "Nothing is held")
}

func TestTotalsAgreeWithTheRowsWhileAScanIsReused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		names, gone int
		want        string
	}{{4, 1, "3 names 0 waited for 3 held"}, {4, 4, "Most names"}, {pageSize + 1, 1, "101 names"}, {pageSize + 1, pageSize, "Most names"}} {
		t.Run(fmt.Sprint(c.gone, "-of-", c.names), func(t *testing.T) {
			client := open(t, redistest.For(t).URL(), holdfast.WithPrefix(t.Name()+":"), holdfast.WithoutReports())
			var holds []*holdfast.Hold
			for i := range c.names {
				holds = append(holds, lock(t, client, fmt.Sprintf("n%03d", i)))
			}
			h := slowMachineHandler(client)
			require.Contains(t, totals(get(h, "/")), fmt.Sprint(c.names, " held"))
			keepScans(h)
			for _, hold := range holds[:c.gone] {
				require.NoError(t, hold.Unlock(t.Context()))
			}
			clear(h.lists.results)
			shown := totals(get(h, "/"))
			require.Contains(t, shown, c.want)
			require.Equal(t, c.want != "Most names", strings.Contains(shown, "held"), shown)
		})
	}
}

// awaitScan returns a handler whose first page has a text in its totals, and which keeps the scan of that page.
func awaitScan(t *testing.T, c *holdfast.Client, target, total string) (h *handler) {
	t.Helper()
	redistest.Eventually(t, func() bool {
		h = slowMachineHandler(c)
		page := get(h, target)
		return strings.Contains(totals(page), total) && !strings.Contains(page, "error") && !strings.Contains(page, "is unknown for")
	}, "the totals never have %q", total)
	keepScans(h)
	return h
}

func TestOldestHoldOfAnotherPageIsCurrentWhileAScanIsReused(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	y, z := lock(t, c, "y"), lock(t, c, "z")
	awaitScan(t, c, "/", "2 held")
	for _, start := range []string{"m", "n"} { // the report of one client may not have room for a page
		other := connect(t, redistest.For(t).URL())
		for i := range pageSize / 2 {
			lock(t, other, fmt.Sprint(start, i))
		}
	}
	h := awaitScan(t, c, "/", "102 names 0 waited for 102 held")
	await(t, h, "/", `oldest hold: <a [^>]*>[yz]<`)
	require.NoError(t, errors.Join(y.Unlock(t.Context()), z.Unlock(t.Context())))
	await(t, h, "/", `oldest hold: <a [^>]*>[mn]`)
}

func TestOldestHoldIsChosenByItsStart(t *testing.T) {
	t.Parallel()
	now := time.Now()
	held := func(name string, since time.Time, age time.Duration) entry {
		return entry{Info: &holdfast.Info{Name: name, LongHolds: []inspect.LongHold{{Since: since, Age: age}}}, isListed: true}
	}
	sorted := byOldestHold([]entry{held("reread", now.Add(-30*time.Second), 30*time.Second), held("scanned", now.Add(-45*time.Second), 20*time.Second)})
	require.Equal(t, "scanned", sorted[0].Name)
}

func TestStuckNameIsRereadBesideALargeDeadlock(t *testing.T) {
	t.Parallel()
	var scanned []entry
	for i := range 2 * pageSize {
		scanned = append(scanned, entry{Info: &holdfast.Info{Key: fmt.Sprint(i), Deadlocks: []holdfast.Deadlock{{}}}, status: statusDeadlocked})
	}
	require.Contains(t, suspects(holdfast.Waits{}, append(scanned, entry{Info: &holdfast.Info{Key: "stuck"}, status: statusStuck})), "stuck")
}

func TestScanForJobsPostponesThatOfTheFilter(t *testing.T) {
	t.Parallel()
	c, until := connect(t, redistest.For(t).URL()), time.Now().Add(redistest.Never)
	redistest.Eventually(t, func() bool { // a slow machine may spoil the scan, which then costs nothing
		h := slowMachineHandler(c)
		h.scans.store("*n*", cached[*scan]{value: &scan{}, validUntil: until, latest: until.Add(redistest.Never)})
		get(h, "/?pattern=n")
		return h.scans.results["*n*"].validUntil.After(until)
	}, "the scan is postponed")
}

func TestRowsWithoutReportsAreShownButLeaveTheTableComplete(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	require.NoError(t, redistest.For(t).Client(t).Set(t.Context(), t.Name()+":"+inspect.ReportsName, "no hash", 0).Err())
	lock(t, c, "n")
	l := slowMachineHandler(c).list(t.Context(), "n*", 1, holdfast.Waits{})
	require.Len(t, l.Rows, 1)
	require.Error(t, l.missing.DetailsErr)
	require.False(t, l.missing.hasNames())
}

func TestFailedScanForJobsIsShownButLeavesTheTableComplete(t *testing.T) {
	t.Parallel()
	h := slowMachineHandler(connect(t, redistest.For(t).URL()))
	h.jobs.store("", cached[*scan]{value: &scan{Err: errors.New("refused")}, validUntil: time.Now().Add(redistest.Never)})
	page := get(h, "/?pattern=n")
	require.Contains(t, page, "failing jobs may be missing: refused")
	require.Contains(t, page, "No name in use matches")
}

func TestFilterMatchesOnlyTheKnownPartOfAReportedName(t *testing.T) {
	t.Parallel()
	name := abbreviate("order:" + strings.Repeat("n", 300) + "z")
	for filter, want := range map[string]bool{"": true, "order": true, name: true, "…": false, "*n": false} {
		require.Equal(t, want, matchesReported(readingsOf(filter), name), filter)
	}
}
