package history

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Options configures a check. Runs are checked with the zero value.
type Options struct {
	// Limit bounds the search for a linearization of one name's calls. A search that times out fails. Default 1
	// minute.
	Limit time.Duration
	// Grace is how long a call may exceed its bound, counted from the end of the last fault that affected it. Default
	// 10 s.
	Grace time.Duration
	// Beat is how long a fair lock keeps a waiter's ticket, at least, without a heartbeat. Default 15 s.
	Beat time.Duration
}

// Violation is a broken invariant.
type Violation struct {
	Kind string // the invariant: exclusion, hang, leak, …
	Name string // the affected name; may be empty
	Text string
	At   int64 // when it happened; 0 if unknown
}

func (v Violation) String() string { return fmt.Sprintf("%s: %s: %s", v.Kind, v.Name, v.Text) }

// Verdict is what a check found.
type Verdict struct {
	Violations []Violation
	Calls      int // with an end
	Open       int // calls without an outcome
	Names      int
	Largest    int           // size of the largest partition, in calls
	Slowest    time.Duration // search
	Holds      int           // holds and permits that were certain for some time
	Told       int           // losses that were reported to their holders
	Excused    int           // data loss windows that overlapped a hold
	Lasted     int64         // total observed duration of all holds
	Judged     int64         // the part of Lasted outside data loss windows
	Queued     int           // pairs of waiters whose order was checked

	pictures map[string][]byte // HTML of partitions that failed, by name
	history  *History
}

// String returns a one-line summary.
func (v Verdict) String() string {
	what := "OK"
	if len(v.Violations) > 0 {
		what = fmt.Sprintf("FAILED: %d violations", len(v.Violations))
	}
	return fmt.Sprintf("%s: %d calls (%d open) on %d names (largest %d calls, slowest search %v), %d holds, %d losses told, %d times excused, judged for %s of their time, %d places in line",
		what, v.Calls, v.Open, v.Names, v.Largest, v.Slowest.Round(time.Millisecond), v.Holds, v.Told, v.Excused, v.Share(), v.Queued)
}

// Share returns the percentage of the total hold time that was checked.
func (v Verdict) Share() string {
	if v.Lasted == 0 {
		return "none"
	}
	return fmt.Sprintf("%.0f %%", 100*float64(v.Judged)/float64(v.Lasted))
}

// Save writes into a directory the verdict (verdict.txt), the history sorted by start time (history.jsonl), and
// porcupine's visualization of each failed partition (<name>.html).
func (v Verdict) Save(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var text strings.Builder
	for _, x := range v.Violations {
		fmt.Fprintln(&text, x)
	}
	fmt.Fprintln(&text, v)
	if err := os.WriteFile(filepath.Join(dir, "verdict.txt"), []byte(text.String()), 0o644); err != nil {
		return err
	}
	for name, html := range v.pictures {
		if err := os.WriteFile(filepath.Join(dir, fileName(name)+".html"), html, 0o644); err != nil {
			return err
		}
	}
	if v.history == nil {
		return nil
	}
	return v.history.Save(filepath.Join(dir, "history.jsonl"))
}

// fileName reduces a name to characters that every file system accepts.
func fileName(name string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_' {
			return r
		}
		return '_'
	}, name)
}

// Check checks all invariants. It does not modify the history.
func Check(h *History, o Options) Verdict {
	if o.Limit == 0 {
		o.Limit = time.Minute
	}
	if o.Grace == 0 {
		o.Grace = 10 * time.Second
	}
	if o.Beat == 0 {
		o.Beat = 15 * time.Second
	}
	c := &check{Options: o, history: h, verdict: Verdict{history: h, pictures: make(map[string][]byte)}}
	c.count()
	c.errors()
	for _, v := range c.views() {
		c.verdict.Names++
		if _, ok := models[v.kind]; ok {
			c.explain(v)
		}
		switch v.kind {
		case Limiter:
			c.rates(v)
		case Register:
			c.fences(v)
		case Fair:
			c.order(v)
		}
		c.minHoldTimes(v)
		c.restartPauses(v)
		c.hangs(v)
	}
	return c.verdict
}

// check is the state of one call of Check.
type check struct {
	Options
	history *History
	verdict Verdict
}

func (c *check) violated(kind, name, format string, args ...any) {
	c.violatedAt(0, kind, name, format, args...)
}

func (c *check) violatedAt(at int64, kind, name, format string, args ...any) {
	c.verdict.Violations = append(c.verdict.Violations, Violation{Kind: kind, Name: name, Text: fmt.Sprintf(format, args...), At: at})
}

// count gathers statistics and finds the violations that need no search: unexplained errors, and those in the
// processes' reports.
func (c *check) count() {
	for _, op := range c.history.Ops {
		if op.Told != 0 {
			c.verdict.Told++
		}
		switch op.Outcome {
		case Open:
			c.verdict.Open++
			continue
		case Failed:
			c.violatedAt(op.End, "error", strings.Join(op.AllNames(), ", "), "%s: %s", op, op.Error)
		}
		c.verdict.Calls++
	}
	for _, r := range c.history.Reports {
		if r.Leaks != "" {
			c.violated("leak", fmt.Sprintf("process %d", r.Process), "%s", r.Leaks)
		}
		if r.Error != "" {
			c.violated("process", fmt.Sprintf("process %d", r.Process), "%s", r.Error)
		}
	}
}

// views splits the history by name.
func (c *check) views() []*view {
	over := make(map[int]int64)
	for _, r := range c.history.Reports {
		over[r.Process] = r.At
	}
	killed := make(map[int]int64)
	var long []span
	for _, e := range c.history.Events {
		switch s := e.span(); {
		case e.Killed && e.Process != nil:
			killed[*e.Process] = e.Begin
		case !e.Killed && !e.Harmless && (e.End == 0 || s.to-s.from > int64(undoTimeout/4)):
			long = append(long, s)
		}
	}
	leases := c.leases()
	byName := make(map[string]*view)
	losses := c.history.losses()
	for i := range c.history.Ops {
		op := &c.history.Ops[i]
		for _, name := range op.AllNames() {
			v := byName[name]
			if v == nil {
				v = &view{kind: op.Kind, name: name, leases: leases, over: over, killed: killed, long: long}
				for _, l := range losses {
					if l.scope.concerns(name) {
						v.losses = append(v.losses, l)
					}
				}
				byName[name] = v
			}
			v.ops = append(v.ops, op)
		}
	}
	var all []*view
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		v := byName[name]
		v.losses = slices.DeleteFunc(v.losses, func(l loss) bool { return v.ops[0].Start >= l.to }) // it began later
		all = append(all, v)
	}
	return all
}

// explain searches for an order of a name's calls that explains all results.
func (c *check) explain(v *view) {
	v.certain()
	c.verdict.Holds += v.holds
	c.verdict.Excused += v.excused
	c.verdict.Lasted += v.lasted
	c.verdict.Judged += v.judged
	c.verdict.Largest = max(c.verdict.Largest, len(v.calls))
	began := time.Now()
	result := porcupine.CheckOperationsTimeout(models[v.kind], v.calls, c.Limit)
	c.verdict.Slowest = max(c.verdict.Slowest, time.Since(began))
	switch result {
	case porcupine.Ok:
		return
	case porcupine.Unknown:
		c.violated("undecided", v.name, "no order of %d calls was found within %v, nor that there is none", len(v.calls), c.Limit)
	case porcupine.Illegal:
		text := fmt.Sprintf("no order of %d calls explains the results", len(v.calls))
		var when int64
		if a, b, at := v.overlap(); a != nil && v.kind != Expirable && v.kind != Semaphore {
			when = at
			text += fmt.Sprintf(": both held it at %d: %s, certain from %d to %d, and %s, certain from %d to %d", at, a, a.End, a.Seen, b, b.End, b.Seen)
		}
		_, info := porcupine.CheckOperationsVerbose(models[v.kind], v.calls, min(c.Limit, 10*time.Second))
		if s := stuck(v, info); s != nil {
			text += fmt.Sprintf("; the longest one cannot include %s from %d to %d", describe(s.Input, s.Output), s.Call, s.Return)
			when = cmp.Or(when, s.Return)
		}
		c.violatedAt(when, "order", v.name, "%s", text)
	}
	c.picture(v)
}

// stuck returns the earliest-ending call that is missing from the longest partial linearization.
func stuck(v *view, info porcupine.LinearizationInfo) (first *porcupine.Operation) {
	var longest []int
	for _, of := range info.PartialLinearizations() {
		for _, order := range of {
			if len(order) > len(longest) {
				longest = order
			}
		}
	}
	for i := range v.calls {
		if call := &v.calls[i]; !slices.Contains(longest, i) && (first == nil || call.Return < first.Return) {
			first = call
		}
	}
	return first
}

// picture renders a failed partition.
func (c *check) picture(v *view) {
	_, info := porcupine.CheckOperationsVerbose(models[v.kind], v.calls, min(c.Limit, 10*time.Second))
	var html bytes.Buffer
	if err := porcupine.Visualize(models[v.kind], info, &html); err != nil {
		c.violated("picture", v.name, "it could not be drawn: %v", err)
		return
	}
	c.verdict.pictures[v.name] = html.Bytes()
}
