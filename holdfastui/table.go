package holdfastui

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// table builds a list.
type table struct {
	*list
	reader    inspect.Reader
	byKey     map[string]entry
	longKeys  map[string]string // the scanned keys that reports abbreviate, by abbreviation
	reported  map[string]row    // by abbreviated key
	cost      time.Duration     // of the rereads, less an estimate of their round trips
	lacksAges bool              // a reread couldn't read the reports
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
		if short := abbreviate(e.Key); short != e.Key {
			t.longKeys[short] = e.Key
		}
	}
}

func (t *table) fill(ctx context.Context, readings []reading, all holdfast.Waits) {
	t.addReported(readings)
	t.reread(ctx, readings, slices.Concat(suspects(all, t.sorted()), waitedFor(all)))
	var listed []string
	counted := t.sorted()
	for _, e := range counted {
		if e.isListed {
			listed = append(listed, e.Key)
		}
	}
	t.Pages = max((len(listed)+pageSize-1)/pageSize, 1)
	t.Page = min(t.Page, t.Pages)
	shown := listed[(t.Page-1)*pageSize : min(t.Page*pageSize, len(listed))]
	keys, oldest := slices.Clone(shown), byOldestHold(counted)
	for _, e := range oldest[:min(len(oldest), maxSuspects)] {
		if !slices.Contains(shown, e.Key) {
			keys = append(keys, e.Key)
		}
	}
	t.reread(ctx, readings, keys)
	for _, key := range shown {
		if e := t.byKey[key]; e.isListed {
			t.Rows = append(t.Rows, e.row)
		}
	}
	// The totals of a single page must agree with its rows. But if most rows are gone, others that only a new scan can find may have
	// taken their place, so the page can't say how many names there are.
	t.IsOutdated = 2*len(t.Rows) < len(shown) && !t.missing.hasNames()
	countsRows := t.Pages == 1 && !t.IsOutdated
	for _, e := range counted {
		// Unlike a scan, a report never showed that the name is in use.
		if countsRows || e.reportedKind != "" {
			e = t.byKey[e.Key]
		}
		if e.isListed {
			t.count(e.row)
		}
	}
	entries := t.sorted()
	hasAllNames := !t.Incomplete && !t.missing.hasNames()
	if oldest = byOldestHold(entries); hasAllNames && len(oldest) > 0 && oldest[0].isReread {
		t.Oldest = oldest[0].Info
	}
	t.Stuck, t.BrokenJobs = box(entries, isStuck), box(entries, hasBrokenJob)
}

func isStuck(r row) bool { return r.status == statusStuck }

func isInCycle(r row) bool { return len(r.Deadlocks) > 0 }

func hasBrokenJob(r row) bool { return isBrokenJob(r.Info) }

// byOldestHold returns the listed names with a hold that isn't expected, the oldest first. Ages don't compare, because some are
// from the scan.
func byOldestHold(entries []entry) []entry {
	held := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return !e.isListed || len(e.LongHolds) == 0 || e.LongHolds[0].Expected })
	slices.SortStableFunc(held, func(a, b entry) int { return a.LongHolds[0].Since.Compare(b.LongHolds[0].Since) })
	return held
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
	keys = t.unread(keys)
	if len(keys) == 0 {
		return
	}
	for _, key := range keys {
		delete(t.byKey, key)
	}
	began := time.Now()
	defer func() { t.cost += max(time.Since(began)-2*t.reader.Services.Runner.RoundTrip(), 0) }() // the keys, and then the reports
	var read []*holdfast.Info
	for info, err := range t.reader.Keys(ctx, keys) {
		t.missing.add(err)
		t.missing.addOfDetails(info.ReportsErr)
		t.lacksAges = t.lacksAges || info.ReportsErr != nil
		if err == nil {
			t.locks[abbreviate(info.Key)] = &info
			read = append(read, &info)
		}
	}
	for _, i := range read { // only now, because a deadlock depends on several keys
		info := *i
		if r := t.reported[abbreviate(info.Key)]; r.Info != nil && !info.Held() && len(info.SlowWaits) == 0 {
			info.SlowWaits = r.SlowWaits // a snapshot of an idle key has no reports
		}
		if info = t.locks.correctInfo(info); hasRow(info) {
			t.byKey[info.Key] = entry{newRow(&info), matchesAny(readings, info.Name), true}
			t.ReadAt = task.Later(t.ReadAt, info.At)
		}
	}
}

// unread returns the full form of each key that can be read and wasn't yet.
func (t *table) unread(keys []string) (full []string) {
	for _, key := range keys {
		if t.locks[abbreviate(key)] == nil && !t.isUnresolved(key) && !slices.Contains(full, t.fullKey(key)) {
			full = append(full, t.fullKey(key))
		}
	}
	return full
}

// hasRow reports whether a name is in use, or a call waits for it.
func hasRow(i holdfast.Info) bool {
	isIdle := isUnused(i) || isIdleToken(i) || (i.Kind == holdfast.KindUnknown && i.Job == nil)
	return !isIdle || len(i.SlowWaits) > 0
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
	for _, d := range all.Deadlocks {
		for _, w := range d.Steps {
			add(w.Key)
		}
	}
	isOld := func(c inspect.Call) bool { return !c.Expected && c.Age > inspect.StalledAfter }
	for _, w := range all.Waits {
		if len(w.BlockedBy) > 0 && isOld(w.BlockedBy[0].Call) {
			add(w.Key)
		}
	}
	for _, w := range all.Waits { // after those, because a long queue may be moving
		if isOld(w.Call) {
			add(w.Key)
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
