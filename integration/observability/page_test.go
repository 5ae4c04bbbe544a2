package observability

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/programs"
)

// checkBothWidths checks that nothing is off-screen and that no name wraps, and takes screenshots.
func checkBothWidths(b *browser, name string) {
	for device, width := range map[string]int{"desktop": desktopWidth, "phone": phoneWidth} {
		b.resize(width)
		b.await(`[...document.querySelectorAll("td, svg, form")].every(e => e.getBoundingClientRect().right <= innerWidth)`)
		b.await(`[...document.querySelectorAll("td a")].every(a => a.getClientRects().length == 1)`)
		b.screenshot(name + "-" + device)
	}
	b.resize(desktopWidth)
}

// The page shows a busy but healthy service, an incident, and the same incident among 2,000 locks.
func TestPage(t *testing.T) {
	t.Parallel()
	bin := programs.Find(t, "viewers", "chromium", "chromium")
	healthy, incident, large := startService(t), startService(t), startService(t)
	b := startBrowser(t, bin)
	b.open(incident.url())
	b.await(`document.body.innerText.includes("Nothing is held") && (window.notReloaded = true)`)

	worker := incident.startIncident()
	healthy.startJobs()
	hung := large.startIncident()
	for i := range 2000 {
		_, err := hung.Lock(fmt.Sprintf("cart:%04d", i)).Lock(t.Context())
		require.NoError(t, err)
	}

	b.await(`window.notReloaded && document.querySelectorAll("path.arrow.deadlock").length == 4`)
	b.await(`document.querySelectorAll("path.arrow").length == 6 && document.querySelectorAll("#locks .tag").length == 3`)
	b.await(`/order:1001.*\s50\s.*api-3.*worker-7 for .* at observability\/page_services_test.go:\d+/.test(document.querySelector("#waits").innerText)`)
	for scheme, colors := range map[string][2]string{"light": {"255, 255, 255", "200, 30, 43"}, "dark": {"20, 24, 29", "255, 112, 121"}} {
		b.prefer(scheme)
		b.await(`getComputedStyle(document.body).backgroundColor == "rgb(` + colors[0] + `)"`)
		b.await(`getComputedStyle(document.querySelector("path.arrow.deadlock")).stroke == "rgb(` + colors[1] + `)"`)
		b.screenshot(scheme)
	}
	b.prefer("light")
	checkBothWidths(b, "incident")

	b.await(`(document.querySelector('#locks a[href*="1001"]').click(), true)`)
	b.await(`document.querySelector("h1").innerText.startsWith("order:1001") && document.querySelectorAll("ol li").length == 50`)
	checkBothWidths(b, "lock")

	b.open(healthy.url())
	b.await(`/Most waited for: partner-api[^]*through \d+ names/.test(document.querySelector("#bottleneck").innerText)`)
	b.await(`!document.querySelector("main .deadlock, main .possible") && document.querySelectorAll("path.arrow").length <= 12`)
	checkBothWidths(b, "healthy")

	b.open(large.url())
	b.await(`/^2,003 names\s+2 deadlocked\s+1 stuck/.test(document.querySelector("#totals").innerText)`)
	b.await(`/The age of a hold is unknown for 1,\d+ names/.test(document.querySelector("#limits").innerText)`)
	b.await(`[...document.querySelectorAll("#locks a")].slice(0, 4).map(a => a.innerText).join() == "account:17,account:42,order:1001,cart:0000"`)
	checkBothWidths(b, "large")
	b.await(`(document.querySelector("a[rel=next]").click(), true)`)
	b.await(`document.querySelector("#locks a").innerText == "cart:0097"`)

	// A name stays text, and its link leads to its own page.
	_, err := worker.Lock("<img src=x onerror=alert(1)>&#\u202e\xff").Lock(t.Context())
	require.NoError(t, err)
	const shown = `"<img src=x onerror=alert(1)>&#\\u202e\\xff"`
	b.open(incident.url())
	b.await(`([...document.querySelectorAll("#locks a")].find(a => a.innerText == ` + shown + `).click(), true)`)
	b.await(`document.querySelector("h1").innerText.startsWith(` + shown + `) && document.body.innerText.includes("held by worker-7") && !document.images.length`)

	b.await(`document.readyState == "complete"`) // the page's script may still be loading
	incident.site.Close()
	b.await(`!document.getElementById("offline").hidden`)
}

// The page stays current, and stays usable, while an engineer works with it.
func TestPageInUse(t *testing.T) {
	t.Parallel()
	s := startService(t)
	b := startBrowser(t, programs.Find(t, "viewers", "chromium", "chromium"))
	call[struct{}](b, "Emulation.setFocusEmulationEnabled", `{"enabled": true}`)
	worker := s.open("worker")
	lock := func(name string) *holdfast.Hold {
		h, err := worker.Lock(name).Lock(t.Context())
		require.NoError(t, err)
		return h
	}
	const loaded = `document.readyState == "complete" && `

	// A selection survives an update, and doesn't keep an old holder on the page.
	first := lock("m")
	b.open(s.url() + "?lock=m")
	b.await(loaded + `(getSelection().selectAllChildren(document.querySelector('[data-label="ID"] code')), window.asOf = document.querySelector("time").innerText)`)
	b.await(fmt.Sprintf(`document.querySelector("time").innerText != asOf && getSelection().toString() == %q`, first.Owner()))
	require.NoError(t, first.Unlock(t.Context()))
	b.await(fmt.Sprintf(`document.body.innerText.includes(%q)`, lock("m").Owner()))

	// The focus follows its link.
	const link = `document.querySelector('#locks a[href="?lock=m"]')`
	b.open(s.url())
	b.await(loaded + `(` + link + `.focus({focusVisible: true}), true)`)
	lock("l")
	b.await(`document.querySelectorAll("#locks a").length == 2 && document.activeElement == ` + link)

	// A link stays in place while it is pressed.
	at := call[struct {
		Result struct{ Value struct{ X, Y float64 } }
	}](b, "Runtime.evaluate",
		`{"expression": %q, "returnByValue": true}`, link+".getBoundingClientRect().toJSON()").Result.Value
	mouse := func(event string) {
		call[struct{}](b, "Input.dispatchMouseEvent", `{"type": %q, "x": %f, "y": %f, "button": "left", "clickCount": 1}`, event, at.X+3, at.Y+8)
	}
	mouse("mousePressed")
	lock("k")
	b.await(`!document.getElementById("paused").hidden`)
	mouse("mouseReleased")
	b.await(`document.querySelector("h1").innerText.trim() == "m"`)

	// A long name takes no room from the other columns.
	for i := range 90 {
		lock(fmt.Sprint("cart:", i))
	}
	const height = `document.querySelector('#locks a[href="?lock=m"]').closest("tr").offsetHeight`
	b.open(s.url())
	b.await(loaded + `document.querySelectorAll("#locks a").length == 93 && (window.rowHeight = ` + height + `)`)
	lock(strings.Repeat("long", 45))
	b.await(`document.querySelectorAll("#locks a").length == 94 && ` + height + ` <= rowHeight`)
	b.screenshot("long-name")

	// An outage and its end show despite the focus.
	b.await(`(` + link + `.focus(), true)`)
	admin := s.redis.Client(t)
	require.NoError(t, admin.Do(t.Context(), "acl", "setuser", "default", "-@read", "-@scripting").Err())
	b.await(`document.querySelector("main > .problem.deadlock") && !document.querySelector("#locks")`)
	require.NoError(t, admin.Do(t.Context(), "acl", "setuser", "default", "+@all").Err())
	b.await(link)

	// The notice is visible wherever the reader is.
	b.await(`(scrollTo(0, document.body.scrollHeight), scrollY > 0)`)
	s.site.Close()
	b.await(`(r => r.height > 0 && r.top >= 0 && r.bottom <= innerHeight)(document.getElementById("offline").getBoundingClientRect())`)
}
