package holdfastui

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	pageSize = 100
	// maxSuspects is how many names from the reports are read again for a page. For each box, pageSize are.
	maxSuspects = 20
)

// list is one page of the table of names, with the totals of all pages. It is shared, and never changes.
type list struct {
	Rows       []row
	Stuck      []row          // of all pages, and also names that the filter excludes
	BrokenJobs []row          // likewise
	Oldest     *holdfast.Info // the name with the oldest hold, other than that of a leader or a job; nil if no age is known
	Incomplete bool
	LacksJobs  bool
	ReadAt     time.Time // of the rows, by the server's clock; zero if there are none
	missing    missing
	// countedAt and rereadAt are when the scan and the rereads began, by this process's clock.
	countedAt, rereadAt time.Time

	Total, Deadlocked, StuckCount, Held, WaitedFor, UnknownAges int
	Page, Pages                                                 int
}

// list returns the given page of the names that match filter, the problems first. A scan supplies the names, their order and the
// totals. It can be a minute old, so whatever the page shows of a name is read again.
func (h *handler) list(ctx context.Context, filter string, page int, all holdfast.Waits) *list {
	readings := readingsOf(filter)
	names, jobs := h.scanFor(ctx, readings), &scan{}
	if filter != "" {
		jobs = h.scanJobs(ctx, readings)
	}
	page = min(max(page, 1), len(names.Locks)/pageSize+2) // suspects may add a page
	return h.lists.get(fmt.Sprint(page, " ", filter), rereadShare, func() (*list, effort) {
		l := &list{Incomplete: names.Incomplete, LacksJobs: names.LacksJobs || jobs.LacksJobs, countedAt: names.Began, rereadAt: time.Now(), Page: page}
		l.missing.add(names.Err)
		l.missing.addOfDetails(jobs.Err)
		t := &table{reader: h.reader(), list: l, byKey: make(map[string]entry)}
		t.add(jobs, entry{})
		t.add(names, entry{isListed: true})
		t.fill(context.WithoutCancel(ctx), readings, all)
		spent := effort{t.cost, l.missing.hasNames() || t.lacksAges}
		h.charge(readings, spent)
		return l, spent
	})
}

func (h *handler) reader() inspect.Reader { return inspect.Reader{Services: core.ServicesOf(h.client)} }

// table builds a list.
type table struct {
	*list
	reader    inspect.Reader
	byKey     map[string]entry
	cost      time.Duration // of the rereads, less an estimate of their round trips
	lacksAges bool          // a reread couldn't read the reports
}

type entry struct {
	row
	isListed bool // it matches the filter
	isReread bool
}

func (t *table) add(s *scan, e entry) {
	for i := range s.Locks {
		e.row = newRow(&s.Locks[i])
		t.byKey[e.Key] = e
	}
}

func (t *table) fill(ctx context.Context, readings []reading, all holdfast.Waits) {
	t.reread(ctx, readings, suspects(all, t.sorted()))
	var listed []string
	counted := t.sorted()
	for _, e := range counted {
		if e.isListed {
			t.count(e.row)
			listed = append(listed, e.Key)
		}
	}
	t.Pages = max((len(listed)+pageSize-1)/pageSize, 1)
	t.Page = min(t.Page, t.Pages)
	shown := listed[(t.Page-1)*pageSize : min(t.Page*pageSize, len(listed))]
	if oldest := oldestHold(counted); oldest != nil && !slices.Contains(shown, oldest.Key) {
		t.reread(ctx, readings, append(slices.Clip(shown), oldest.Key))
	} else {
		t.reread(ctx, readings, shown)
	}
	for _, key := range shown {
		if e, isInUse := t.byKey[key]; isInUse {
			t.Rows = append(t.Rows, e.row)
		}
	}
	entries := t.sorted()
	t.Oldest = oldestHold(entries)
	t.Stuck, t.BrokenJobs = box(entries, isStuck), box(entries, hasBrokenJob)
}

func isStuck(r row) bool { return r.status == statusStuck }

func isInCycle(r row) bool { return len(r.Deadlocks) > 0 }

func hasBrokenJob(r row) bool { return isBrokenJob(r.Info) }

// oldestHold returns the listed name with the oldest hold that isn't expected, or nil. Ages don't compare, because some are from the scan.
func oldestHold(entries []entry) (oldest *holdfast.Info) {
	for _, e := range entries {
		if !e.isListed || len(e.LongHolds) == 0 || e.LongHolds[0].Expected {
			continue
		}
		if oldest == nil || e.LongHolds[0].Since.Before(oldest.LongHolds[0].Since) {
			oldest = e.Info
		}
	}
	return oldest
}

// box returns the rows of a box above the table. Those that weren't read again are only counted behind a full box.
func box(entries []entry, belongs func(row) bool) (current []row) {
	const shown = 5 // as in page.html
	var counted []row
	for _, e := range entries {
		if belongs(e.row) && e.isReread {
			current = append(current, e.row)
		} else if belongs(e.row) {
			counted = append(counted, e.row)
		}
	}
	if len(current) < shown {
		return current
	}
	return append(current, counted...)
}

func (t *table) sorted() []entry {
	return slices.SortedFunc(maps.Values(t.byKey), func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.status, a.status), strings.Compare(a.Name, b.Name))
	})
}

// reread gives the keys their current state, and removes those that are unused or can't be read.
func (t *table) reread(ctx context.Context, readings []reading, keys []string) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return t.byKey[key].isReread })
	if len(keys) == 0 {
		return
	}
	for _, key := range keys {
		delete(t.byKey, key)
	}
	began := time.Now()
	defer func() { t.cost += max(time.Since(began)-2*t.reader.Services.Runner.RoundTrip(), 0) }() // the keys, and then the reports
	for info, err := range t.reader.Keys(ctx, keys) {
		t.missing.add(err)
		t.missing.addOfDetails(info.ReportsErr)
		t.lacksAges = t.lacksAges || info.ReportsErr != nil
		if err == nil && !isUnused(info) && !isIdleToken(info) && (info.Kind != holdfast.KindUnknown || info.Job != nil) {
			isListed := slices.ContainsFunc(readings, func(r reading) bool { return r.matches(info.Name) })
			t.byKey[info.Key], t.ReadAt = entry{newRow(&info), isListed, true}, task.Later(t.ReadAt, info.At)
		}
	}
}

// suspects returns the keys that are in a cycle, are waited for behind an old hold, or had a problem in the scan. The page
// doesn't depend on the scan for them.
func suspects(all holdfast.Waits, scanned []entry) (keys []string) {
	most := maxSuspects
	add := func(key string) {
		if len(keys) < most && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	addReported := func(key string) {
		if !abbreviation.MatchString(key) { // a search for each would delay the page without a bound
			add(key)
		}
	}
	for _, d := range all.Deadlocks {
		for _, w := range d.Steps {
			addReported(w.Key)
		}
	}
	isOld := func(c inspect.Call) bool { return !c.Expected && c.Age > inspect.StalledAfter }
	for _, w := range all.Waits {
		if len(w.BlockedBy) > 0 && isOld(w.BlockedBy[0].Call) {
			addReported(w.Key)
		}
	}
	for _, w := range all.Waits { // after those, because a long queue may be moving
		if isOld(w.Call) {
			addReported(w.Key)
		}
	}
	for _, hadProblem := range []func(row) bool{isInCycle, isStuck, hasBrokenJob} {
		most = len(keys) + pageSize
		for _, e := range scanned {
			if hadProblem(e.row) {
				add(e.Key)
			}
		}
	}
	return keys
}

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
