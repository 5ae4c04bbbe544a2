// Package holdfastui serves a web page that shows locks, who waits for them, and deadlocks. The command holdfast ui
// serves the same page.
package holdfastui

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

//go:embed page.html page.css page.js
var files embed.FS

var pages = template.Must(template.New("").Funcs(template.FuncMap{
	"text": text, "verbatim": verbatim, "age": age, "number": number, "count": count, "shortName": shortName, "linkName": linkName, "deadlockLines": deadlockLines,
	"rowKey": rowKey, "cycleKey": cycleKey, "splitAges": splitAges, "due": due, "kindOf": kindOf, "stalledAfter": func() time.Duration { return inspect.StalledAfter },
}).ParseFS(files, "page.html"))

// policy lets the page load only its own style and script.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'self'"

// Handler returns a handler that serves a page about the locks and other primitives under the client's prefix or name
// mapper. Deadlocks, stuck locks and failing or overdue jobs come first. The page updates itself, and never changes
// anything in Redis. If Redis is unavailable, it says so with status 503.
//
// The handler has no login. Mount it behind your own authentication, at any path. It shows lock names, labels, file
// names, the server's address and the prefixes of other clients, so don't show it to one tenant of a shared Redis.
//
// A filter matches any part of a name, also as the page shows that name. A filter with * must match the whole name, and * stands
// for any text. The page escapes backslashes and invisible characters as Go does, and a hash stands for the middle of a long name.
// In the table of names, "Queued clients" counts clients, and "Waiting" counts the calls that are known to wait.
//
// A scan supplies the names and their order. An update reads its rows again in batches, which browsers with the same
// filter and page share. Rarer scans find other prefixes, and the failing jobs that a filter excludes. All this takes about a tenth of
// the time for each filter in use, and up to a twentieth for each further page of it. So on a large database a new name can take a
// minute or two to appear, and a failing job that the filter excludes almost three. A filter with \ or … counts as up to three filters.
// An outage discards all scans. So does a restart between two updates, if the client may use INFO. The handler then scans at the next
// update, and while outages continue, for up to a third of the time.
//
// Reports can be a few seconds old. Where a report and a lock name different holders, the page shows the lock's holder.
// A name in a report has its row even if no scan has found it.
//
// A scan stops after 3 s or 20,000 names, and a second scan with the same limits then looks only for jobs. The page
// says if either has stopped early. It then names no oldest hold. If a cluster goes on
// without some of its nodes, so does the page.
func Handler(client *holdfast.Client) http.Handler {
	return &handler{client: client, location: sync.OnceValue(client.Location), maxScanTime: maxScanTime, maxNames: maxNames}
}

type handler struct {
	client      *holdfast.Client
	location    func() holdfast.Location
	maxScanTime time.Duration
	maxNames    int

	scans    cache[*scan] // by pattern
	jobs     cache[*scan]
	lists    cache[*list] // by page and filter
	prefixes cache[prefixSearch]
	restarts atomic.Uint64 // how many of the client's restarts have discarded the caches
}

// page is the data of page.html.
type page struct {
	Location holdfast.Location
	Filter   string
	Err      error
	Missing  missing
	Hint     *hint
	Waits    holdfast.Waits // for the page of a lock, only what concerns it
	Summary  *summary
	Figures  []figure
	List     *list // nil for the page of a lock
	Lock     *row  // nil for the overview
}

// IsBrowsing reports whether the reader has filtered or turned the page, and so wants the table first.
func (p page) IsBrowsing() bool { return p.List != nil && (p.Filter != "" || p.List.Page > 1) }

// IsPartial reports whether the table may lack names.
func (p page) IsPartial() bool {
	return p.List.Incomplete || p.Missing.hasNames()
}

// AsOf returns when the oldest part of the page was read, by the server's clock. It is zero if nothing was.
func (p page) AsOf() time.Time {
	switch {
	case p.List == nil || p.List.ReadAt.IsZero():
		return p.Waits.At
	case p.Waits.At.IsZero():
		return p.List.ReadAt
	}
	return task.Earlier(p.Waits.At, p.List.ReadAt)
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	query := r.URL.Query()
	switch asset := query.Get("asset"); {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "this page is read-only", http.StatusMethodNotAllowed)
	case h.client == nil:
		http.Error(w, "holdfastui.Handler was given a nil client", http.StatusInternalServerError)
	case asset == "page.css" || asset == "page.js":
		serveAsset(w, r, asset)
	default:
		h.render(w, h.read(r.Context(), query))
	}
}

// read returns the page that query asks for.
func (h *handler) read(ctx context.Context, query url.Values) (p page) {
	h.discardAfterRestart()
	if query.Has("lock") {
		p = h.lockPage(ctx, query.Get("lock"))
	} else {
		n, _ := strconv.Atoi(query.Get("page")) // anything but a number is the first page
		p = h.overview(ctx, query.Get("pattern"), n)
	}
	if p.showsOutage() && ctx.Err() == nil { // a browser that leaves is no outage
		h.discardSearches()
	}
	return p
}

func serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	content, err := files.ReadFile(name)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}

func (h *handler) overview(ctx context.Context, filter string, pageNumber int) page {
	p := page{Filter: strings.TrimSpace(filter)}
	all, err := h.client.Waits(ctx)
	if err != nil && !p.Missing.add(err) {
		return page{Filter: p.Filter, Err: err}
	}
	p.List = h.list(ctx, p.Filter, pageNumber, all)
	p.Waits = h.withFullNames(ctx, p.List.locks.correct(all))
	h.askAboutRestart(p.List)
	if err != nil && p.List.Total == 0 && p.List.missing.Err != nil { // no node works
		return page{Filter: p.Filter, Err: err}
	}
	p.Missing = p.List.missing
	p.Missing.Waits = p.Missing.add(err)
	if len(p.Missing.nodes) > 0 { // the search for prefixes would only wait for them
		return p
	}
	if p.List.Total == 0 {
		p.Hint = h.hint(ctx, p.Filter)
	} else if len(p.Waits.Waits)+len(p.Waits.Holds) == 0 { // the names may be those of clients with a longer prefix
		p.Hint = h.hint(ctx, "")
	}
	return p
}

func (h *handler) lockPage(ctx context.Context, name string) page {
	info, err := h.find(ctx, name)
	if err != nil {
		return page{Err: err}
	}
	info = locks{abbreviate(info.Key): &info}.correctInfo(info)
	p := page{Lock: new(newRow(&info)), Waits: h.withFullNames(ctx, holdfast.Waits{At: info.At, Waits: info.SlowWaits, Deadlocks: info.Deadlocks})}
	switch {
	case info.ReportsErr != nil:
		p.Missing.Waits = true
		p.Missing.add(info.ReportsErr)
	case isUnused(info):
		p.Hint = h.hint(ctx, name)
	case info.AgeUnknown():
		p.Hint = h.hint(ctx, "")
	}
	return p
}

func (h *handler) render(w http.ResponseWriter, p page) {
	p.Location, p.Summary = h.location(), newSummary(p.Waits)
	p.Figures = newFigures(p.Waits.Deadlocks, p.Summary)
	var html bytes.Buffer
	if err := pages.ExecuteTemplate(&html, "page.html", p); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(statusOf(p.Err))
	_, _ = html.WriteTo(w) // the browser has gone away
}

func statusOf(err error) int {
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, errNotFound):
		return http.StatusNotFound
	case errors.Is(err, holdfast.ErrInvalid):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}
