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

// record is what happened in one run: calls and faults for the check, and besides
// what went to the server, for people.
type record struct {
	mu    sync.Mutex
	began time.Time
	last  int64
	history.History
	said  []line
	short *strings.Replacer // of what is too long to read
}

// line is something for people.
type line struct {
	at   int64
	text func() string // made when somebody wants to read it
}

func newRecord() *record { return &record{began: time.Now(), short: strings.NewReplacer()} }

// nowLocked is a clock in nanoseconds that never shows one time twice: what happens at
// one moment of the bubble has an order all the same.
func (r *record) nowLocked() int64 {
	r.last = max(r.last+1, int64(time.Since(r.began)))
	return r.last
}

func (r *record) now() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nowLocked()
}

// say notes something for people.
func (r *record) say(text func() string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.said = append(r.said, line{r.nowLocked(), text})
}

// begin notes a call that is about to be made, and returns its ID.
func (r *record) begin(op history.Op) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	op.ID, op.Start = int64(len(r.Ops)+1), r.nowLocked()
	r.Ops = append(r.Ops, op)
	return op.ID
}

// calls is how many were made.
func (r *record) calls() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.Ops)
}

// end notes how a call ended.
func (r *record) end(id int64, result history.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	result.End = r.nowLocked()
	r.Ops[id-1].Result = result
}

// queued notes that a waiter is in the queue of a fair lock.
func (r *record) queued(id int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Ops[id-1].Queue = r.nowLocked()
}

// copied notes that a late copy of a command runs. What it is granted nobody uses, so a waiter of a
// fair lock that it names may lose its place.
func (r *record) copied(args []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.Ops {
		op := &r.Ops[i]
		if op.Queue != 0 && op.End == 0 && slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, ":"+op.Owner+":") }) {
			op.Queue = 0
		}
	}
}

// shut notes that a late copy has taken a name that nobody wanted any more.
func (r *record) shut(d time.Duration) {
	r.fault(history.Event{What: "a late copy has it", End: r.now() + int64(d)})
}

// seen notes that what a call acquired was certain at a moment that is over. It isn't any more once
// its release has begun: that of a permit by its id ends the context only when it is answered.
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

// told notes that the holder has learnt of its loss.
func (r *record) told(id int64, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if op := &r.Ops[id-1]; op.Told == 0 {
		op.Told, op.Cause = r.nowLocked(), fmt.Sprint(cause)
	}
}

// fault notes a fault that begins now, and returns what ends it.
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

// report notes that a client has ended.
func (r *record) report(process int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := history.Report{Process: process, At: r.nowLocked()}
	if err != nil {
		p.Error = err.Error()
	}
	r.Reports = append(r.Reports, p)
}

// Lines that are told of what came before and after a violation.
const before, after = 80, 10

// tell writes what happened around a moment, in the order in which it did; 0: at the end.
func (r *record) tell(w io.Writer, moment int64) {
	all := r.said
	for i := range r.Ops {
		op := &r.Ops[i]
		all = append(all, line{op.Start, func() string { return begun(op) }})
		if op.Outcome != history.Open {
			all = append(all, line{op.End, func() string { return ended(op) }})
		}
		if op.Told != 0 {
			all = append(all, line{op.Told, func() string { return fmt.Sprintf("client %d is told that #%d is lost", op.Process, op.ID) }})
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

// begun is a call in a few words.
func begun(op *history.Op) string {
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

// ended is its end.
func ended(op *history.Op) string {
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
