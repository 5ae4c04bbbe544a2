package holdfastui

import (
	"context"
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

// slowMachineHandler returns a handler whose scans finish on a stalled machine too.
func slowMachineHandler(c *holdfast.Client) *handler {
	h := Handler(c).(*handler)
	h.maxScanTime = redistest.Hang
	return h
}

var agedPart = regexp.MustCompile(`<span>([^<]*)</span>`)

// get returns a page without the elements around its ages.
func get(h http.Handler, target string) string {
	return agedPart.ReplaceAllString(request(h, http.MethodGet, target).Body.String(), "$1")
}

// await blocks until a page matches pattern, and returns the match and its groups.
func await(t *testing.T, h http.Handler, target, pattern string) (match []string) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	redistest.Eventually(t, func() bool {
		match = re.FindStringSubmatch(get(h, target))
		return match != nil
	}, "%s never matches %s", target, pattern)
	return match
}

func lock(t *testing.T, c *holdfast.Client, name string) *holdfast.Hold {
	h, err := c.Lock(name).Lock(t.Context())
	require.NoError(t, err)
	return h
}

// listed returns the names in the table of names.
func listed(page string) (names []string) {
	_, table, _ := strings.Cut(page, `<table id="locks">`)
	table, _, _ = strings.Cut(table, "</table>")
	for _, m := range regexp.MustCompile(`<tr [^>]*><td><a [^>]*>([^<]*)`).FindAllStringSubmatch(table, -1) {
		names = append(names, html.UnescapeString(m[1]))
	}
	return names
}

// totals returns the text of the summary above the table of names.
func totals(page string) string {
	_, list, _ := strings.Cut(page, `<ul id="totals">`)
	list, _, _ = strings.Cut(list, "</ul>")
	list, _, _ = strings.Cut(list, "Counted")
	return strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(list, "")), " ")
}

func TestProblemsComeFirstHoweverManyNames(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	a, b := connect(t, redistest.For(t).URL()), connect(t, redistest.For(t).URL())
	for i := range 600 {
		lock(t, a, fmt.Sprintf("n%03d", i))
	}
	x, y := lock(t, a, "x"), lock(t, b, "y")
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	calls.Go(func() { _, _ = a.Lock("y").Lock(x.Context()) }) // until the test ends
	calls.Go(func() { _, _ = b.Lock("x").Lock(y.Context()) })

	h := slowMachineHandler(a)
	await(t, h, "/?lock=x", "<h2>Deadlock")
	page := await(t, h, "/", `(?s).*<strong>2</strong> deadlocked.*<strong>2</strong> waited for.*The age of a hold is unknown for \d+ names.*`)[0]
	require.Regexp(t, `^602 names 2 deadlocked 2 waited for 602 held \S+ oldest hold: \w+$`, totals(page))
	require.Equal(t, []string{"x", "y", "n000"}, listed(page)[:3])
	require.Contains(t, page, `page=2">Next`)
	require.Equal(t, "n098", listed(get(h, "/?page=2"))[0])
	require.Equal(t, []string{"n598", "n599"}, listed(get(h, "/?page=99")))
	require.Equal(t, "x", listed(get(h, "/?page=-1"))[0])

	h = slowMachineHandler(a)
	h.maxNames = 3
	page = await(t, h, "/", `(?s).*The search stopped early.*at least <strong>\d+</strong> names.*<strong>2</strong> deadlocked.*`)[0]
	require.Equal(t, []string{"x", "y"}, listed(page)[:2])
}

func TestFilterMatchesSubstringsAndPatterns(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	for _, name := range []string{"order:1001", "reorder", `a\b`, "cart4", "cart[42]", "cart ", `cart\x20`, "why?", `"q"`, "\u202e\xff\n", `C:\temp `} {
		lock(t, c, name)
	}
	h := slowMachineHandler(c)
	for filter, want := range map[string][]string{
		"order": {"order:1001", "reorder"}, " 100 ": {"order:1001"}, "order*": {"order:1001"}, `a\b`: {`a\\b`}, `"><b>`: nil,
		"cart[42]": {"cart[42]"}, "?": {"why?"}, "c*[*": {"cart[42]"}, "*der": {"reorder"}, `cart\x20`: {`cart\x20`, `cart\\x20`},
		`\"q\"`: {`"q"`}, `\u202e\xff\n`: {`\u202e\xff\n`}, text(`C:\temp `): {`C:\\temp\x20`},
	} {
		page := get(h, "/?pattern="+url.QueryEscape(filter))
		require.Equal(t, want, listed(page), filter)
		require.NotContains(t, page, "Nothing is held")
		require.NotContains(t, page, "<b>")
	}
	require.Contains(t, get(h, "/?pattern="+t.Name()+":order"), `Try <a href="?pattern=order">`)
}

func TestEmptyPagesSuggestAPrefix(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	srv := redistest.Start(t)
	service := open(t, srv.URL(), holdfast.WithPrefix("<shop>:"))
	lock(t, service, "order:1001")
	const suggestion = `<code>&lt;shop&gt;:</code> as <code>--prefix`

	none := slowMachineHandler(open(t, srv.URL()))
	link := await(t, none, "/?lock=order:1001", `(?s)no prefix.*`+suggestion+`.*Or open <a href="([^"]*)`)[1]
	require.Contains(t, get(none, "/"+html.UnescapeString(link)), "held by")
	await(t, none, "/", suggestion)
	await(t, slowMachineHandler(open(t, srv.URL(), holdfast.WithPrefix("shop"))), "/", `(?s)`+suggestion+`.*Nothing is held`)

	page := get(slowMachineHandler(service), "/?lock=other")
	require.NotContains(t, page, "--prefix")
	require.Contains(t, page, srv.Addr()+" · prefix <code>&lt;shop&gt;:</code>")
}

func TestLinksOfLongNamesOpenTheirLocks(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for kind, name := range map[string]string{
		"plain":    strings.Repeat("n*", 150),
		"hash tag": "{" + strings.Repeat("n", 3000) + "}",
		"binary":   strings.Repeat("n\xff", 150),
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := connect(t, redistest.For(t).URL())
			lock(t, c, name+"other")
			lock(t, c, name)
			var calls sync.WaitGroup
			t.Cleanup(calls.Wait)
			calls.Go(func() { _, _ = c.Lock(name).Lock(t.Context()) }) // until the test ends
			h := slowMachineHandler(c)
			link := await(t, h, "/", `(?s)<table id="waits">.*?href="([^"]*)`)[1]
			page := get(h, "/"+html.UnescapeString(link))
			require.Contains(t, page, "<h1>"+text(name)+" ")
			require.Contains(t, page, "held by")

			gone := request(h, http.MethodGet, "/?lock="+url.QueryEscape(abbreviate(name+"gone")))
			require.Equal(t, http.StatusNotFound, gone.Code)
		})
	}
}

func TestLinksOfMappedKeysOpenTheirLocks(t *testing.T) {
	t.Parallel()
	c := open(t, redistest.For(t).URL(), holdfast.WithNameMapper(func(name string) string { return fmt.Sprintf("%x", name) }))
	lock(t, c, "mapped")
	require.Regexp(t, `(?s)with a name mapper.*held by`, get(slowMachineHandler(c), fmt.Sprintf("/?lock=%x", "mapped")))
}

func TestSummaryNamesTheOldestHoldButNoLeader(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	calls.Go(func() { // until the test ends
		_ = c.Election("importer").Run(t.Context(), func(ctx context.Context, _ relection.Term) error { <-ctx.Done(); return nil })
	})
	h := slowMachineHandler(c)
	await(t, h, "/", "<td>election</td>")
	_, err := c.ExpirableSemaphore("tenant").WithLimit(1).Acquire(t.Context())
	require.NoError(t, err)
	page := await(t, h, "/", `(?s).*oldest hold: <a [^>]*>tenant</a>.*`)[0]
	require.Regexp(t, `^2 names 0 waited for 2 held \S+ oldest hold: tenant$`, totals(page))
	require.Contains(t, page, "Calls that don't wait")
	require.NotContains(t, page, "Who waits for whom")
}

func TestCallThatWaitsForItsOwnHoldIsShown(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	lock(t, c, "n")
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	calls.Go(func() { _, _ = c.Lock("n").Lock(t.Context()) }) // until the test ends
	await(t, slowMachineHandler(c), "/?lock=n", `(?s), may be waiting for itself.*in the same process`)
}

func TestReentryIsNoOtherProcess(t *testing.T) {
	t.Parallel()
	for second, want := range map[string]bool{"worker/1": false, "worker/2": true} {
		holds := []inspect.LongHold{{Client: "worker/1"}, {Client: second}}
		var stuck strings.Builder
		require.NoError(t, pages.ExecuteTemplate(&stuck, "stuck", []row{{Info: &holdfast.Info{Name: "n", LongHolds: holds}}}))
		for _, text := range []string{stuck.String(), holdfast.SlowWait{BlockedBy: holds}.Holder()} {
			require.Equal(t, want, strings.Contains(text, "and other"), text)
		}
	}
}

func TestNamesThatDifferInSpacesLookDifferent(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	for _, name := range []string{"a b", "a  b", "a b "} {
		lock(t, c, name)
	}
	require.Equal(t, []string{`a \x20b`, "a b", `a b\x20`}, listed(get(slowMachineHandler(c), "/")))
}

func TestLongNamesKeepTheirEnds(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c, long := connect(t, redistest.For(t).URL()), strings.Repeat("n", 295)
	north, south := lock(t, c, long+"north"), lock(t, c, long+"south")
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	calls.Go(func() { _, _ = c.Lock(south.Name()).Lock(north.Context()) }) // until the test ends
	calls.Go(func() { _, _ = c.Lock(north.Name()).Lock(south.Context()) })
	h := slowMachineHandler(c)
	for _, target := range []string{"/", "/?lock=" + north.Name()} {
		cycle := await(t, h, target, `<ol>(<li .*waits at.*)</ol>`)[1]
		require.Regexp(t, `nnorth&#34;`, cycle)
		require.Regexp(t, `nsouth&#34;`, cycle)
		require.NotContains(t, cycle, "bytes")
	}
	shown := shortName(north.Name())
	require.Equal(t, []string{shown}, listed(get(h, "/?pattern="+shown[strings.LastIndex(shown, "…")+len("…"):])))
	require.NotEqual(t, shortName(long+"a"+long), shortName(long+"b"+long))
}

func TestAbbreviatedNameIsFound(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	h := slowMachineHandler(c)
	for _, long := range []string{strings.Repeat("n", 200), strings.Repeat("€ ", 99), strings.Repeat(`C:\temp`, 30), strings.Repeat("n\xff", 99)} {
		name := long + "a" + long
		lock(t, c, name)
		lock(t, c, long+"b"+long)
		require.Equal(t, []string{rowKey(name)}, listed(get(h, "/?pattern="+url.QueryEscape(rowKey(name)))))
	}
	name := strings.Repeat("n", 200) + "a" + strings.Repeat("n", 200)
	require.Equal(t, []string{rowKey(name)}, listed(get(h, "/?pattern="+url.QueryEscape(abbreviate(name)))), "as a report has it")
}

func TestSilentRedisSpoilsAScan(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	srv := redistest.Start(t)
	lock(t, connect(t, srv.URL()), "n")
	c, err := holdfast.Open(srv.URL(), holdfast.WithPrefix(t.Name()+":"), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	defer c.Close()
	h := Handler(c).(*handler)
	redistest.Eventually(t, func() bool { return c.Ping(t.Context()) == nil }, "it is connected")
	srv.Pause()
	failed := h.scan(t.Context(), "*")
	srv.Resume()
	require.True(t, failed.Incomplete || failed.Err != nil)
	require.True(t, failed.isSpoiled)
}
