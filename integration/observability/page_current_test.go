package observability

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfastui"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/integration/internal/programs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	isLoaded = `document.readyState == "complete" && `
	// listedNames is the names in the table, joined by commas.
	listedNames = `[...document.querySelectorAll("#locks a")].map(a => a.innerText).join()`
)

func openPage(t *testing.T, c *holdfast.Client) (b *browser, url string) {
	site := httptest.NewServer(holdfastui.Handler(c))
	t.Cleanup(site.Close)
	b = startBrowser(t, programs.Find(t, "viewers", "chromium", "chromium"))
	b.open(site.URL)
	return b, site.URL
}

func lock(t *testing.T, c *holdfast.Client, name string) *holdfast.Hold {
	h, err := c.Lock(name).Lock(t.Context())
	require.NoError(t, err)
	return h
}

// awaitUpdate blocks until the page has been patched.
func awaitUpdate(b *browser) {
	b.await(`window.asOf = document.querySelector("time").innerText`)
	b.await(`document.querySelector("time").innerText != asOf`)
}

// A scan is reused for at least nine times as long as it took. TestPagesAreCurrentWhileAScanIsReused in holdfastui also covers a machine that
// is too slow for that.
func TestRowsAreCurrentWhileAScanIsReused(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	proxy := faultproxy.New(t, srv.Addr())
	slow := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("scan"), Do: faultproxy.Delay(900 * time.Millisecond)})
	old, next := clienttest.Open(t, srv.URL(), holdfast.WithLabel("old")), clienttest.Open(t, srv.URL(), holdfast.WithLabel("next"))
	first := lock(t, old, "order:42")
	lock(t, old, "order:43")
	b, _ := openPage(t, clienttest.Open(t, "redis://"+proxy.Addr()))
	const rows = `document.querySelector("#locks").innerText`
	b.await(rows + `.includes("old")`)

	require.Positive(t, slow.Hits())
	require.NoError(t, first.Unlock(t.Context()))
	lock(t, next, "order:42")
	require.NoError(t, srv.Client(t).Del(t.Context(), "order:43").Err())
	awaitUpdate(b)
	awaitUpdate(b) // the first may have begun before the changes
	b.await(`window.verdict ??= (/order:42.*next/.test(` + rows + `) && ` + listedNames + ` == "order:42" && document.querySelector("#totals").innerText.includes("Counted"))`)
}

// The new holder never reports its hold, which must not keep the page at its quick pace.
func TestUpdatesAreQuickOnlyJustAfterAHandover(t *testing.T) {
	t.Parallel()
	for took, quick := range map[int]string{1: "500", 100: "900"} {
		t.Run(fmt.Sprintf("an update takes %d ms", took), func(t *testing.T) {
			srv := redistest.Start(t)
			c := clienttest.Open(t, srv.URL(), quiet)
			lock(t, c, "order:42")
			b, _ := openPage(t, c)
			b.await(`document.querySelector("#locks code")`)
			b.await(fmt.Sprintf(`(window.clock = 0, performance.now = () => clock += %d)`, took))
			b.await(`(window.delays = [], window.schedule = setTimeout.bind(window),
		window.setTimeout = (f, delay) => (f == update && delays.push(delay), schedule(f, delay)))`)
			b.await(`delays.length > 1 && delays.at(-1) == 2000 && (delays = [])`) // the first update began by the real clock
			require.NoError(t, srv.Client(t).Eval(t.Context(), replaceHolder, []string{"order:42"}, newcomer).Err())
			delays := read[string](b, textOf("#limits")+`.includes("unknown") && delays.at(-1) == 2000`, `delays.join()`)
			require.Regexp(t, `^(2000,)*(`+quick+`,){5}2000`, delays)
		})
	}
}

func TestOverviewGivesEachLineOfCode(t *testing.T) {
	t.Parallel()
	url := redistest.Start(t).URL()
	api, worker := clienttest.Open(t, url, holdfast.WithLabel("api")), clienttest.Open(t, url, holdfast.WithLabel("worker"))
	lock(t, clienttest.Open(t, url), "order:42")
	_, err := api.RWLock("prices").Read().Lock(t.Context())
	require.NoError(t, err)
	_, err = worker.RWLock("prices").Read().Lock(t.Context())
	require.NoError(t, err)
	var calls sync.WaitGroup // until the test ends
	t.Cleanup(calls.Wait)
	calls.Go(func() { _, _ = api.Lock("order:42").Lock(t.Context()) })
	calls.Go(func() { _, _ = worker.Lock("order:42").Lock(t.Context()) })

	b, _ := openPage(t, api)
	isReported := textOf("#bottleneck") + `.includes("2 of 2") && !` + textOf("#limits") + `.includes("unknown")`
	shown := read[struct{ Waiters, Readers []string }](b, isReported, `{
		waiters: [...document.querySelectorAll('#waits [data-label="Waiters"]')].map(e => e.firstChild.data.trim() + " " + e.querySelector("code").innerText).sort(),
		readers: [...document.querySelectorAll('#locks [data-key="prices"] code')].map(e => e.innerText)}`)
	b.screenshot("lines")
	assert.Len(t, slices.Compact(shown.Readers), 2)
	require.Len(t, shown.Waiters, 2)
	require.Regexp(t, `^api \S+_test.go:\d+$`, shown.Waiters[0])
	require.Regexp(t, `^worker \S+_test.go:\d+$`, shown.Waiters[1])
	require.NotEqual(t, strings.Fields(shown.Waiters[0])[1], strings.Fields(shown.Waiters[1])[1])
}

func TestSelectionStaysWithItsName(t *testing.T) {
	t.Parallel()
	url := redistest.Start(t).URL()
	a, c := clienttest.Open(t, url), clienttest.Open(t, url)
	before, selected := lock(t, a, "payout:7"), lock(t, a, "payout:8")
	lock(t, a, "payout:9")
	b, _ := openPage(t, a)
	// selectText selects a text in the first element that matches a selector.
	selectText := func(selector, text string) {
		b.await(fmt.Sprintf(isLoaded+`((text, nodes) => {
			while (!nodes.nextNode().data.includes(text));
			const node = nodes.currentNode, at = node.data.indexOf(text);
			return getSelection().setBaseAndExtent(node, at, node, at + text.length), true;
		})(%q, document.createTreeWalker(document.querySelector(%q), NodeFilter.SHOW_TEXT))`, text, selector))
	}
	const isSelected = ` && getSelection().toString() == "payout:8"`
	selectText("#locks", "payout:8")
	lock(t, a, "payout:1")
	lock(t, a, "payout:2")
	require.NoError(t, before.Unlock(t.Context()))
	b.await(listedNames + ` == "payout:1,payout:2,payout:8,payout:9"` + isSelected)

	var calls sync.WaitGroup // until the test ends
	t.Cleanup(calls.Wait)
	other := lock(t, c, "z")
	calls.Go(func() { _, _ = a.Lock("z").Lock(selected.Context()) })
	calls.Go(func() { _, _ = c.Lock("payout:8").Lock(other.Context()) })
	b.await(`document.querySelector("section.deadlock") && ` + listedNames + `.startsWith("payout:8,z,")` + isSelected)

	selectText("section.deadlock", "payout:8")
	awaitUpdate(b)
	b.await(`getSelection().anchorNode.parentElement.closest("section.deadlock")` + isSelected)
}

func TestPageShowsTheLiveNodesOfACluster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		hasReports bool
		stop       func(*redistest.Server)
	}{{"killed", false, (*redistest.Server).Kill}, {"killed with the reports", true, (*redistest.Server).Kill}, {"frozen with the reports", true, (*redistest.Server).Pause}} {
		t.Run(c.name, func(t *testing.T) {
			cluster := redistest.StartCluster(t, 3, "--cluster-require-full-coverage", "no")
			url := "redis+cluster://" + strings.Join(cluster.Addrs(), ",")
			client, err := holdfast.Open(url, holdfast.WithLease(redistest.Never), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, client.Close()) })
			ownerOf := func(key string) *redistest.Server { return cluster.Owner(t, keys.Slot(key)) }
			names := []string{"a", "b", "c"} // one for each node
			lost := slices.IndexFunc(names, func(name string) bool { return (ownerOf(name) == ownerOf(inspect.ReportsName)) == c.hasReports })
			for _, name := range names {
				lock(t, client, name)
			}
			b, page := openPage(t, client)
			b.await(listedNames + ` == "a,b,c"`)

			down, live := ownerOf(names[lost]), slices.Delete(names, lost, lost+1)
			c.stop(down)
			b.await(fmt.Sprintf(`%s == %q && document.querySelector("#totals").innerText.startsWith("at least")`, listedNames, strings.Join(live, ",")))
			isNamed := fmt.Sprintf(`document.querySelector("#missing").innerText.includes("node %s is")`, down.Addr())
			b.await(isNamed + ` && !document.querySelector("#error")`)
			if c.hasReports {
				b.open(page + "?lock=" + live[0])
				b.await(`document.querySelector("h1") && ` + isNamed + ` && !document.body.innerText.includes("No slow waits")`)
			}
		})
	}
}

func TestNameThatIsCopiedFromThePageIsFound(t *testing.T) {
	t.Parallel()
	c, long := clienttest.Open(t, redistest.Start(t).URL()), strings.Repeat("n", 150)
	names := []string{"cart ", "cart2", "cart4", "cart[42]", long + "a" + long, long + "b" + long}
	for _, name := range names {
		lock(t, c, name)
	}
	b, url := openPage(t, c)
	for i := range names {
		b.open(url)
		b.await(fmt.Sprintf(isLoaded+`!location.search && (document.querySelector("input").value = document.querySelectorAll("#locks a")[%d].innerText)`, i))
		b.await(`(document.querySelector("form").submit(), true)`)
		b.await(listedNames + ` == new URLSearchParams(location.search).get("pattern")`)
	}
}

func TestUpdateOfAHundredRowsForcesFewLayouts(t *testing.T) {
	t.Parallel()
	const rows, updates, most = 100, 2, 20
	c := clienttest.Open(t, redistest.Start(t).URL())
	for i := range rows {
		lock(t, c, fmt.Sprint("order:", i))
	}
	b, _ := openPage(t, c)
	b.await(fmt.Sprintf(`document.querySelectorAll("#locks code").length == %d`, rows))
	call[struct{}](b, "Performance.enable", `{}`)
	layouts := func() float64 {
		type metric struct {
			Name  string
			Value float64
		}
		all := call[struct{ Metrics []metric }](b, "Performance.getMetrics", `{}`).Metrics
		return all[slices.IndexFunc(all, func(m metric) bool { return m.Name == "LayoutCount" })].Value
	}
	// Only the test updates the page from here on. Each update has to change every row.
	b.await(`(scheduleUpdate = () => { window.isIdle = true }, window.isIdle)`)
	before := layouts()
	for range updates {
		b.await(`(window.isIdle = false, document.querySelectorAll("#locks tr td:last-child").forEach(cell => cell.append("outdated")), update())`)
		b.await(`isIdle`)
	}
	b.await(`!document.querySelector("#locks").textContent.includes("outdated")`)
	count := layouts() - before
	t.Logf("%v layouts in %d updates", count, updates)
	require.LessOrEqual(t, count, float64(most))
}
