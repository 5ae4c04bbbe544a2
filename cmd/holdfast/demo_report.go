package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/fatih/color"
)

// event is one step of the demo. A pod sends it to its parent as a line of JSON,
// and the parent fills in At, Act and Pod.
type event struct {
	At    float64 `json:"at"`            // seconds since the start
	Act   string  `json:"act,omitempty"` // start, nightly, stock, no-locks, deadlock, takeover
	Pod   int     `json:"pod"`           // 0: the demo itself
	Event string  `json:"event"`
	Text  string  `json:"text"`
}

// result holds the demo's checks and measurements.
type result struct {
	Checks []check `json:"checks"`

	NightlyRuns int `json:"nightly_runs"`
	Stock       int `json:"stock"`
	// The number of items sold, and the lowest real stock. Below zero means oversold.
	SoldLocked     int     `json:"sold_with_lock"`
	LowestLocked   int     `json:"lowest_with_lock"`
	SoldUnlocked   int     `json:"sold_without_lock"`
	LowestUnlocked int     `json:"lowest_without_lock"`
	Deadlock       float64 `json:"deadlock_seconds"`
	Lease          float64 `json:"lease_seconds"`
	Takeover       float64 `json:"takeover_seconds"`
}

// check is one expectation and whether it was met.
type check struct {
	Name string `json:"name"`
	OK   bool   `json:"ok"`
	Text string `json:"text"`
}

// reporter prints the demo's progress as text or JSON.
type reporter struct {
	out     io.Writer
	json    bool
	palette palette
	start   time.Time
	current string // the current act
}

func newReporter(p *program, asJSON bool) *reporter {
	return &reporter{out: p.stdout, json: asJSON, palette: newPalette(p.stdout, p.env), start: time.Now()}
}

// act starts a section of the output.
func (r *reporter) act(name, title string) {
	r.current = name
	if r.json {
		r.event(event{Event: "act", Text: title})
		return
	}
	if name != "start" {
		fmt.Fprintln(r.out)
	}
	fmt.Fprintln(r.out, r.palette.paint(title, color.Bold))
}

// podColors are for telling the pods apart.
var podColors = [...]color.Attribute{color.FgCyan, color.FgMagenta, color.FgYellow}

func (r *reporter) event(e event) {
	e.At, e.Act = r.seconds(), r.current
	if r.json {
		r.line(e)
		return
	}
	who := "     "
	text := e.Text
	switch {
	case e.Pod > 0:
		c := podColors[(e.Pod-1)%len(podColors)]
		who = r.palette.paint(fmt.Sprintf("pod %d", e.Pod), c, color.Bold)
		text = r.palette.paint(text, c)
	case e.Event == "kill":
		text = r.palette.paint(text, color.FgRed)
	}
	fmt.Fprintf(r.out, "%s  %s  %s\n", r.palette.paint(fmt.Sprintf("%7.3fs", e.At), color.Faint), who, text)
}

// verdict prints the checks and reports whether all passed.
func (r *reporter) verdict(found result) bool {
	ok := !slices.ContainsFunc(found.Checks, func(c check) bool { return !c.OK })
	if r.json {
		r.line(struct {
			At    float64 `json:"at"`
			Event string  `json:"event"`
			OK    bool    `json:"ok"`
			result
		}{r.seconds(), "verdict", ok, found})
		return ok
	}
	r.act("verdict", "Verdict")
	for _, c := range found.Checks {
		mark := r.palette.paint("holds ", color.FgGreen, color.Bold)
		if !c.OK {
			mark = r.palette.paint("BROKEN", color.FgRed, color.Bold)
		}
		fmt.Fprintf(r.out, "  %s  %s\n", mark, c.Text)
	}
	all := r.palette.paint("every check holds", color.FgGreen, color.Bold)
	if !ok {
		all = r.palette.paint("the demo failed", color.FgRed, color.Bold)
	}
	fmt.Fprintf(r.out, "  %s, in %.1f s\n", all, r.seconds())
	return ok
}

// seconds returns the time since the start, to the millisecond.
func (r *reporter) seconds() float64 {
	return float64(time.Since(r.start).Milliseconds()) / 1000
}

func (r *reporter) line(v any) {
	var b strings.Builder
	if err := writeJSON(&b, v); err != nil {
		panic(err) // plain data always encodes
	}
	_, _ = io.WriteString(r.out, b.String()) // a closed stdout doesn't fail the demo
}
