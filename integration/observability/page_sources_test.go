package observability

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The tests in this file make the page's three sources disagree: the scan, the reports, and the locks themselves.

const mainText = `document.querySelector("main").innerText`

const (
	// replaceHolder is a script that gives a lock to another holder, such as newcomer, which never reports.
	replaceHolder = `redis.call('DEL', KEYS[1]) return redis.call('HSET', KEYS[1], ARGV[1], 1)`
	newcomer      = "newcomer/8743c9c0-0795-4907-87fd-6c719a6b4586:1:1"
)

var quiet = holdfast.WithLogger(slog.New(slog.DiscardHandler))

// textOf returns an expression for the text of an element, which is empty if the page lacks that element.
func textOf(selector string) string {
	return fmt.Sprintf(`(document.querySelector(%q)?.innerText ?? "")`, selector)
}

func addCounters(t *testing.T, srv *redistest.Server, n int) {
	const script = `for i = 1, ARGV[1] do redis.call('SET', 'counter:' .. i, 1) end return 1`
	require.NoError(t, srv.Client(t, clienttest.NoTimeouts).Eval(t.Context(), script, nil, n).Err())
}

// addUnreportedLock writes a lock that only a scan can find.
func addUnreportedLock(t *testing.T, srv *redistest.Server, name string) {
	const script = `redis.call('HSET', KEYS[1], '8743c9c0-0795-4907-87fd-6c719a6b4586:1', 1) return redis.call('PEXPIRE', KEYS[1], ARGV[1])`
	require.NoError(t, srv.Client(t, clienttest.NoTimeouts).Eval(t.Context(), script, []string{name}, redistest.Never.Milliseconds()).Err())
}

// openPageWithSlowScan shows 61 held locks, from a scan that is reused for about seven updates. The scan has two
// steps. Each counts for at most a second, so a slow machine can't make the scan exceed its time limit.
func openPageWithSlowScan(t *testing.T, opts ...holdfast.Option) (*browser, *redistest.Server, *faultproxy.Proxy) {
	srv := redistest.Start(t)
	const otherData = `for i = 1, 1500 do redis.call('SET', 'other:' .. i, 'text') end return 1`
	require.NoError(t, srv.Client(t, clienttest.NoTimeouts).Eval(t.Context(), otherData, nil).Err())
	for i := range 61 {
		addUnreportedLock(t, srv, fmt.Sprint("order:", i))
	}
	proxy := faultproxy.New(t, srv.Addr())
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("scan"), Do: faultproxy.Delay(750 * time.Millisecond)})
	c, err := holdfast.Open("redis://"+proxy.Addr(), append(opts, quiet)...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	b, _ := openPage(t, c)
	b.await(textOf("#totals") + `.includes("61 held")`)
	awaitUpdate(b)
	return b, srv, proxy
}

func TestOutageDiscardsTheScan(t *testing.T) {
	t.Parallel()
	b, srv, proxy := openPageWithSlowScan(t)
	proxy.Refuse(true)
	proxy.Cut()
	b.await(`document.querySelector("main > .problem.deadlock") && !document.querySelector("#totals")`)
	require.NoError(t, srv.Client(t, clienttest.NoTimeouts).FlushAll(t.Context()).Err())
	addUnreportedLock(t, srv, "new")
	proxy.Refuse(false)
	require.Regexp(t, `(?s)\s1 held.*\snew\s`, read[string](b, `document.querySelector("#totals")`, mainText))
}

func TestRestartBetweenTwoUpdatesDiscardsTheScan(t *testing.T) {
	t.Parallel()
	b, srv, _ := openPageWithSlowScan(t, holdfast.WithCommandTimeout(redistest.Hang)) // so no update fails
	srv.Kill()
	require.NoError(t, srv.Wipe())
	srv.Restart()
	for range 4 { // one may have begun before the restart, and the next asks the server in the background
		awaitUpdate(b)
	}
	require.NotContains(t, read[string](b, isLoaded+`true`, mainText), "61 held")
}

// Until the page learns of a restart, Redis only seems to have lost its data. FLUSHALL makes that state last.
// TestTotalsAgreeWithTheRowsWhileAScanIsReused in holdfastui also covers a machine that is too slow to reuse the scan.
func TestTotalsThatTheRowsContradictAreNotShown(t *testing.T) {
	t.Parallel()
	b, srv, _ := openPageWithSlowScan(t)
	admin := srv.Client(t, clienttest.NoTimeouts)
	require.NoError(t, admin.Del(t.Context(), "order:0").Err())
	assert.Regexp(t, `^60 names\s+0 waited for\s+60 held`, read[string](b, tableNames+`.length == 60`, textOf("#totals")))

	require.NoError(t, admin.FlushAll(t.Context()).Err())
	shown := read[string](b, tableNames+`.length == 0`, mainText)
	b.screenshot("emptied")
	require.NotRegexp(t, `\d (held|names)`, shown)
}

func TestLockWinsOverAnOldReport(t *testing.T) {
	t.Parallel()
	for _, isHandedOver := range []bool{true, false} {
		t.Run(fmt.Sprint("handed over: ", isHandedOver), func(t *testing.T) {
			srv := redistest.Start(t)
			proxy := faultproxy.New(t, srv.Addr())
			open := func(label string) *holdfast.Client {
				return clienttest.Open(t, "redis://"+proxy.Addr(), holdfast.WithLabel(label), quiet)
			}
			first := lock(t, open("former"), "order:42")
			var calls sync.WaitGroup
			t.Cleanup(calls.Wait)
			granted := make(chan string, 2)
			for _, label := range []string{"api-1", "api-2"} {
				l := open(label).Lock("order:42")
				calls.Go(func() { // until the test ends
					if _, err := l.Lock(t.Context()); err == nil {
						granted <- label
					}
				})
			}
			b, url := openPage(t, clienttest.Open(t, srv.URL()))
			b.await(`/2 processes.*former for/.test(` + textOf("#waits") + `)`)

			isReport := func(cmd []string) bool { return len(cmd) > 4 && strings.HasSuffix(cmd[3], inspect.ReportsName) }
			proxy.Add(faultproxy.Rule{Match: isReport, Do: faultproxy.Refusal("ERR the reports stay as they are")})
			holder := "newcomer"
			if isHandedOver {
				require.NoError(t, first.Unlock(t.Context()))
				holder = redistest.Receive(t, granted, "the next holder")
			} else {
				require.NoError(t, srv.Client(t).Eval(t.Context(), replaceHolder, []string{"order:42"}, newcomer).Err())
			}
			for _, page := range []struct{ query, holder string }{{"", "#locks"}, {"?lock=order:42", "#holders"}} {
				b.open(url + page.query)
				showsHolder := fmt.Sprintf(isLoaded+`%s.includes(%q)`, textOf(page.holder), holder)
				shown := read[struct{ All, Waiters string }](b, showsHolder, `{all: document.querySelector("main").textContent,
					waiters: [...document.querySelectorAll('#waits [data-label="Waiters"], #waits td:first-child')].map(e => e.innerText).join()}`)
				require.NotContains(t, shown.All, "former")
				require.NotContains(t, shown.Waiters, holder)
				if isHandedOver {
					require.NotContains(t, shown.All, "2 processes")
					require.NotContains(t, shown.All, "2 waiting")
				}
			}
		})
	}
}

func TestReportedNamesHaveRowsAlthoughTheScanStopsEarly(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	addCounters(t, srv, 100_000)
	c := clienttest.Open(t, srv.URL(), quiet)
	names := []string{"order:42"}
	for i := range 8 { // the scan finds a fifth of all names
		names = append(names, fmt.Sprint("cart:", i), fmt.Sprint("long:", i, strings.Repeat("n", 300)))
	}
	for _, name := range names {
		lock(t, c, name)
	}
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	for range 3 {
		l := clienttest.Open(t, srv.URL(), quiet).Lock("order:42")
		calls.Go(func() { _, _ = l.Lock(t.Context()) }) // until the test ends
	}
	redistest.Eventually(t, func() bool {
		all, err := c.Waits(t.Context())
		require.NoError(t, err)
		return len(all.Waits) == 3 && len(all.Holds) == len(names)
	}, "everything is reported")

	b, _ := openPage(t, c)
	shown := read[struct {
		All, Totals string
		Names       []string
	}](b, isLoaded+`document.querySelector("#bottleneck") && document.querySelector("#totals")`,
		`{all: `+mainText+`, totals: `+textOf("#totals")+`, names: `+tableNames+`}`)
	b.screenshot("stopped-early")
	require.Contains(t, shown.All, "The search stopped early")
	require.Regexp(t, `\s1 waited for\s+17 held`, shown.Totals)
	require.NotContains(t, shown.Totals, "oldest hold")
	require.Equal(t, "order:42", shown.Names[0])
	require.NotContains(t, strings.Join(shown.Names[:len(names)], " "), "counter:")
}
