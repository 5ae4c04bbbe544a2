package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/holdfast-go/holdfast"
)

// summary returns the kind and details of i on one line.
func summary(i holdfast.Info) string {
	return strings.Join(append([]string{string(i.Kind)}, i.Details()...), ", ")
}

// nameAndID returns the first and last columns of a holder's or waiter's row: its label and its ID in Redis.
// Without a label, the ID goes in the first column.
func nameAndID(label, owner string) (name, id string) {
	if label == "" {
		return escape(owner), ""
	}
	return escape(label), escape(owner)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// formatTTL formats a time to live. A negative one means no expiry.
func formatTTL(d time.Duration, exists bool) string {
	switch {
	case !exists:
		return "-"
	case d < 0:
		return "without expiry"
	case d == 0:
		return "over"
	}
	return d.Round(100 * time.Millisecond).String()
}

// formatUntil formats the time from now until t. It returns zero for the zero time.
func formatUntil(t, now time.Time, zero string) string {
	if t.IsZero() {
		return zero
	}
	return "for " + t.Sub(now).Round(100*time.Millisecond).String()
}

// escape escapes s so that it prints on one line, without control characters.
func escape(s string) string {
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// table writes aligned columns. The heading is omitted if there are no rows.
type table struct {
	out  io.Writer
	w    *tabwriter.Writer
	head []string
	rows int
}

func newTable(out io.Writer, head ...string) *table {
	return &table{out: out, w: tabwriter.NewWriter(out, 0, 8, 2, ' ', 0), head: head}
}

func (t *table) row(cells ...string) {
	if t.rows == 0 && len(t.head) > 0 {
		fmt.Fprintln(t.w, strings.Join(t.head, "\t"))
	}
	t.rows++
	fmt.Fprintln(t.w, strings.Join(cells, "\t"))
}

func (t *table) flush() error { return t.w.Flush() }

// flushSection is like flush, but first writes an empty line if the table has rows.
func (t *table) flushSection() error {
	if t.rows > 0 {
		fmt.Fprintln(t.out)
	}
	return t.w.Flush()
}
