package holdfastui

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

const (
	pageSize = 100
	// maxSuspects is how many names one request inspects in addition to the scan.
	maxSuspects = 20
	// staleAfter is the age from which a scan may miss a new problem, or show a problem that has ended.
	staleAfter = 2 * time.Second
)

// status orders names by how much attention they need.
type status int

const (
	statusIdle status = iota
	statusHeld
	statusWaitedFor
	statusMayBeStuck // it has waiters, and its holds have no known age
	statusBrokenJob  // it is failing or overdue
	statusPossibleDeadlock
	statusStuck
	statusDeadlocked
)

// row is a name with its status.
type row struct {
	*holdfast.Info
	status status
}

func newRow(i *holdfast.Info) row {
	switch {
	case i.IsDeadlocked():
		return row{i, statusDeadlocked}
	case i.IsStalled(inspect.StalledAfter):
		return row{i, statusStuck}
	case len(i.Deadlocks) > 0:
		return row{i, statusPossibleDeadlock}
	case isBrokenJob(i):
		return row{i, statusBrokenJob}
	case i.MayBeStalled(inspect.StalledAfter) && (i.Job == nil || isWaitedFor(i)):
		return row{i, statusMayBeStuck}
	case isWaitedFor(i):
		return row{i, statusWaitedFor}
	case i.Held():
		return row{i, statusHeld}
	}
	return row{i, statusIdle}
}

// isWaitedFor reports whether a call waits for the name. The standbys of a job don't count.
func isWaitedFor(i *holdfast.Info) bool {
	if i.Job != nil {
		return slices.ContainsFunc(i.SlowWaits, func(w holdfast.SlowWait) bool { return !w.Expected })
	}
	return i.Waiting() > 0
}

func isBrokenJob(i *holdfast.Info) bool {
	return i.Job != nil && (!i.Job.FailingSince.IsZero() || !i.Job.OverdueSince.IsZero())
}

// Details omits the status of a job, which the page lays out itself.
func (r row) Details() []string {
	primitive := *r.Info
	primitive.Job = nil
	return primitive.Details()
}

// HasSeveralProcesses reports whether more than one process has reported a hold. A re-entry is a second hold of the
// same process.
func (r row) HasSeveralProcesses() bool {
	return slices.ContainsFunc(r.LongHolds, func(h inspect.LongHold) bool { return h.Client != r.LongHolds[0].Client })
}

// Problem returns the text of the tag for a problem with the name's holders, or "". A job has its own tags.
func (r row) Problem() string {
	switch r.status {
	case statusDeadlocked:
		return "deadlock"
	case statusStuck:
		return "stuck"
	case statusPossibleDeadlock:
		return "possible deadlock"
	}
	return ""
}

// list is one page of the table of names, with the totals of all pages.
type list struct {
	Rows       []row
	Stuck      []row          // of all pages, and also names that the filter excludes
	BrokenJobs []row          // of all pages
	Oldest     *holdfast.Info // the name with the oldest hold, other than that of a leader or a job; nil if no age is known
	Incomplete bool
	LacksJobs  bool
	Err        error
	Age        time.Duration // of the scan, if it is stale

	Total, Deadlocked, StuckCount, Held, WaitedFor, UnknownAges int
	Page, Pages                                                 int
}

// list returns the given page of the names that match filter, the problems first.
func (h *handler) list(ctx context.Context, filter string, page int, all holdfast.Waits) *list {
	s := h.scanFor(ctx, filter)
	l := &list{Incomplete: s.Incomplete, LacksJobs: s.LacksJobs, Err: s.Err}
	if age := time.Since(s.Began); age > staleAfter {
		l.Age = age
	}
	byKey := make(map[string]row, len(s.Locks))
	for i := range s.Locks {
		byKey[s.Locks[i].Key] = newRow(&s.Locks[i])
	}
	if l.Incomplete || l.Age > 0 || filter != "" {
		h.addSuspects(ctx, l, byKey, filter, all)
	}
	rows := slices.SortedFunc(maps.Values(byKey), func(a, b row) int {
		return cmp.Or(cmp.Compare(b.status, a.status), strings.Compare(a.Name, b.Name))
	})
	for _, r := range rows {
		l.count(r)
	}
	l.Pages = max((len(rows)+pageSize-1)/pageSize, 1)
	l.Page = min(max(page, 1), l.Pages)
	l.Rows = rows[(l.Page-1)*pageSize : min(l.Page*pageSize, len(rows))]
	return l
}

// addSuspects inspects the names that may have a problem, so that the page doesn't depend on the scan for them.
func (h *handler) addSuspects(ctx context.Context, l *list, byKey map[string]row, filter string, all holdfast.Waits) {
	for _, name := range suspects(all, byKey) {
		if abbreviation.MatchString(name) { // the scan lacks it, and a search for each would delay the page without a bound
			continue
		}
		info, err := h.find(ctx, name)
		if errors.Is(err, errNotFound) {
			continue
		} else if err != nil {
			l.Err = cmp.Or(l.Err, err)
			return
		}
		_, isListed := byKey[info.Key]
		switch r := newRow(&info); {
		case isUnused(info):
			delete(byKey, info.Key)
		case isListed || strings.Contains(info.Name, filter):
			byKey[info.Key] = r
		case r.status == statusStuck:
			l.Stuck = append(l.Stuck, r)
		}
	}
}

// suspects returns the names that are in a cycle, are waited for behind an old hold, or had a problem in the scan.
func suspects(all holdfast.Waits, scanned map[string]row) (names []string) {
	add := func(name string) {
		if len(names) < maxSuspects && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, d := range all.Deadlocks {
		for _, w := range d.Steps {
			add(w.Name)
		}
	}
	isOld := func(c inspect.Call) bool { return !c.Expected && c.Age > inspect.StalledAfter }
	for _, w := range all.Waits {
		if len(w.BlockedBy) > 0 && isOld(w.BlockedBy[0].Call) {
			add(w.Name)
		}
	}
	for _, w := range all.Waits { // after those, because a long queue may be moving
		if isOld(w.Call) {
			add(w.Name)
		}
	}
	for _, r := range scanned {
		if r.status >= statusBrokenJob {
			add(r.Name)
		}
	}
	return names
}

// count adds r to the totals.
func (l *list) count(r row) {
	l.Total++
	switch r.status {
	case statusDeadlocked:
		l.Deadlocked++
	case statusStuck:
		l.StuckCount++
		l.Stuck = append(l.Stuck, r)
	}
	if len(r.LongHolds) > 0 && !r.LongHolds[0].Expected && (l.Oldest == nil || r.Age() > l.Oldest.Age()) {
		l.Oldest = r.Info
	}
	if isBrokenJob(r.Info) {
		l.BrokenJobs = append(l.BrokenJobs, r)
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

// Previous returns the number of the previous page, or 0.
func (l *list) Previous() int { return l.Page - 1 }

// Next returns the number of the next page, or 0.
func (l *list) Next() int {
	if l.Page == l.Pages {
		return 0
	}
	return l.Page + 1
}
