package holdfastui

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

const (
	pageSize = 100
	// maxSuspects is how many names with a problem in the reports, and how many of the oldest holds, are read again for a page.
	// For each box, pageSize are.
	maxSuspects = 20
)

// list is one page of the table of names, with the totals of all pages. It is shared, and never changes.
type list struct {
	Rows       []row
	Stuck      []row          // of all pages, and also names that the filter excludes
	BrokenJobs []row          // likewise
	Oldest     *holdfast.Info // the name with the oldest hold, other than that of a leader or a job; nil if it is unknown, or wasn't read again
	Incomplete bool
	LacksJobs  bool
	IsOutdated bool      // most names of this page are gone since the scan, so the rows contradict the totals
	ReadAt     time.Time // of the rows, by the server's clock; zero if there are none
	missing    missing
	locks      locks // all keys that were read again, also unused keys
	// countedAt and rereadAt are when the scan and the rereads began, by this process's clock.
	countedAt, rereadAt time.Time

	Total, Deadlocked, StuckCount, Held, WaitedFor, UnknownAges int
	Page, Pages                                                 int
}

// list returns the given page of the names that match filter, the problems first. A scan and the reports supply the names, their order and
// the totals of several pages. The scan can be over a minute old, so whatever the page shows of a name is read again.
func (h *handler) list(ctx context.Context, filter string, page int, all holdfast.Waits) *list {
	readings := readingsOf(filter)
	names, jobs := h.scanFor(ctx, readings), &scan{}
	if filter != "" {
		jobs = h.scanJobs(ctx, readings)
	}
	most := len(names.Locks) + len(all.Holds) + len(all.Waits)
	page = min(max(page, 1), most/pageSize+2) // suspects may add a page
	return h.lists.get(fmt.Sprint(page, " ", filter), rereadShare, func() (*list, effort) {
		l := &list{Incomplete: names.Incomplete, LacksJobs: names.LacksJobs || jobs.LacksJobs, countedAt: names.Began, rereadAt: time.Now(), Page: page, locks: make(locks)}
		l.missing.add(names.Err)
		l.missing.addOfDetails(jobs.Err)
		t := &table{reader: h.reader(), list: l, byKey: make(map[string]entry), longKeys: make(map[string]string), reported: reportedRows(all)}
		t.add(jobs, entry{})
		t.add(names, entry{isListed: true})
		t.fill(context.WithoutCancel(ctx), readings, all)
		spent := effort{t.cost, l.missing.hasNames() || t.lacksAges}
		h.charge(readings, spent)
		return l, spent
	})
}

func (h *handler) reader() inspect.Reader { return inspect.Reader{Services: core.ServicesOf(h.client)} }

// count adds r to the totals.
func (l *list) count(r row) {
	l.Total++
	switch r.status {
	case statusDeadlocked:
		l.Deadlocked++
	case statusStuck:
		l.StuckCount++
	}
	if r.Held() {
		l.Held++
	}
	if isWaitedFor(r.Info) {
		l.WaitedFor++
	}
	if r.AgeUnknown() {
		l.UnknownAges++
	}
}

// Age returns how long ago the totals were counted.
func (l *list) Age() time.Duration { return time.Since(l.countedAt) }

// RowsAge returns how long ago the rows were read.
func (l *list) RowsAge() time.Duration { return time.Since(l.rereadAt) }

// Previous returns the number of the previous page, or 0.
func (l *list) Previous() int { return l.Page - 1 }

// Next returns the number of the next page, or 0.
func (l *list) Next() int {
	if l.Page == l.Pages {
		return 0
	}
	return l.Page + 1
}
