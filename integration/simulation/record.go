package simulation

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
)

// record is the record of one run: calls and faults for the check, and a trace of commands for debugging.
type record struct {
	mu    sync.Mutex
	began time.Time
	last  int64
	history.History
	said  []line
	short *strings.Replacer // abbreviates long strings
}

// line is one line of the trace.
type line struct {
	at   int64
	text func() string // formatted only when needed
}

func newRecord() *record { return &record{began: time.Now(), short: strings.NewReplacer()} }

// nowLocked returns strictly increasing nanoseconds, so that events at the same fake time are still ordered.
func (r *record) nowLocked() int64 {
	r.last = max(r.last+1, int64(time.Since(r.began)))
	return r.last
}

func (r *record) now() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nowLocked()
}

// trace adds a line to the trace.
func (r *record) trace(text func() string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.said = append(r.said, line{r.nowLocked(), text})
}

// begin records the start of a call and returns its ID.
func (r *record) begin(op history.Op) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	op.ID, op.Start = int64(len(r.Ops)+1), r.nowLocked()
	r.Ops = append(r.Ops, op)
	return op.ID
}

// calls returns the number of calls so far.
func (r *record) calls() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.Ops)
}

// end records the result of a call.
func (r *record) end(id int64, result history.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	result.End = r.nowLocked()
	r.Ops[id-1].Result = result
}

// queued records that a waiter is in the queue of a fair lock.
func (r *record) queued(id int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Ops[id-1].Queue = r.nowLocked()
}

// duplicateRan records that a delayed duplicate runs. Nobody uses what it is granted, so a fair lock's waiter that it names
// may lose its ticket.
func (r *record) duplicateRan(args []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.Ops {
		op := &r.Ops[i]
		if op.Queue != 0 && op.End == 0 && slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, ":"+op.Owner+":") }) {
			op.Queue = 0
		}
	}
}

// ticketsLost records that every waiter of a fair lock may have lost its ticket.
func (r *record) ticketsLost() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.Ops {
		if op := &r.Ops[i]; op.End == 0 {
			op.Queue = 0
		}
	}
}

// blockedByDuplicate records that a delayed duplicate acquired a name that nobody wanted any longer.
func (r *record) blockedByDuplicate(d time.Duration) {
	r.fault(history.Event{What: "a late copy has it", End: r.now() + int64(d)})
}

// seen records that an acquisition was certain at a past time. It is not certain once its release has started, because
// releasing a permit by ID cancels the context only when the reply arrives.
func (r *record) seen(id, at int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.Ops {
		if o := &r.Ops[i]; o.Hold == id && o.Call == history.Release {
			at = min(at, o.Start)
		}
	}
	op := &r.Ops[id-1]
	op.Seen = max(op.Seen, at)
}

// lossNotified records that the holder was notified of its loss.
func (r *record) lossNotified(id int64, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if op := &r.Ops[id-1]; op.Told == 0 {
		op.Told, op.Cause = r.nowLocked(), fmt.Sprint(cause)
	}
}

// fault records the start of a fault and returns a function that records its end.
func (r *record) fault(e history.Event) (over func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := len(r.Events)
	e.ID, e.Begin = int64(i+1), r.nowLocked()
	r.Events = append(r.Events, e)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.Events[i].End = r.nowLocked()
	}
}

// lastLoss returns when the latest fault that loses data ended, or the current time if one is in
// progress. ok is false if there was none.
func (r *record) lastLoss() (end time.Time, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var last int64
	for _, e := range r.Events {
		if e.Loses {
			last, ok = max(last, cmp.Or(e.End, r.nowLocked())), true
		}
	}
	return r.began.Add(time.Duration(last)), ok
}

// report records that a client has finished.
func (r *record) report(process int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := history.Report{Process: process, At: r.nowLocked()}
	if err != nil {
		p.Error = err.Error()
	}
	r.Reports = append(r.Reports, p)
}

// The number of trace lines to print before and after a violation.
const before, after = 80, 10

// writeTrace writes the trace around a given time, or its end if the time is 0.
func (r *record) writeTrace(w io.Writer, moment int64) {
	all := r.said
	for i := range r.Ops {
		op := &r.Ops[i]
		all = append(all, line{op.Start, func() string { return describeCall(op) }})
		if op.Outcome != history.Open {
			all = append(all, line{op.End, func() string { return describeResult(op) }})
		}
		if op.Told != 0 {
			all = append(all, line{op.Told, func() string { return fmt.Sprintf("client %d is notified that #%d is lost", op.Process, op.ID) }})
		}
	}
	for _, e := range r.Events {
		who := ""
		if e.Process != nil {
			who = fmt.Sprintf(" (client %d)", *e.Process)
		}
		all = append(all, line{e.Begin, func() string { return "FAULT " + e.What + who }})
		if e.End > e.Begin+1 {
			all = append(all, line{e.End, func() string { return "over: " + e.What + who }})
		}
	}
	sortLines(all)
	to := len(all)
	if moment != 0 {
		to = min(to, after+sort.Search(to, func(i int) bool { return all[i].at > moment }))
	}
	all = all[max(0, to-before-after):to]
	for _, l := range all {
		text := r.short.Replace(l.text())
		if len(text) > 250 {
			text = text[:250] + "…"
		}
		fmt.Fprintf(w, "  %12.6f s  %s\n", time.Duration(l.at).Seconds(), text)
	}
}

func sortLines(all []line) {
	slices.SortStableFunc(all, func(a, b line) int { return cmp.Compare(a.at, b.at) })
}

// describeCall summarizes a call.
func describeCall(op *history.Op) string {
	text := fmt.Sprintf("client %d/%d #%d: %s %s %s", op.Process, op.Worker, op.ID, op.Flavor, op.Call, strings.Join(op.AllNames(), ", "))
	if op.Owner != "" {
		text += " as " + op.Owner
	}
	if op.N != 0 {
		text += fmt.Sprintf(" (%d)", op.N)
	}
	if op.Hold != 0 {
		text += fmt.Sprintf(" of #%d", op.Hold)
	}
	if op.Fixed {
		text += fmt.Sprintf(", lease %v", op.Lease)
	}
	return text
}

// describeResult summarizes the result of a call.
func describeResult(op *history.Op) string {
	text := fmt.Sprintf("client %d/%d #%d: %s", op.Process, op.Worker, op.ID, op.Outcome)
	if op.Granted != 0 {
		text += fmt.Sprintf(", token %d", op.Granted)
	}
	if op.Value != 0 {
		text += fmt.Sprintf(", %d", op.Value)
	}
	if op.Error != "" {
		text += ": " + op.Error
	}
	return text
}
