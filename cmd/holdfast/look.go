package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/holdfast-go/holdfast"
)

type inspectCmd struct {
	JSON bool   `name:"json" help:"Print one JSON object. Times are RFC 3339; durations are in milliseconds."`
	Name string `arg:"" help:"Name of a lock or other primitive."`
}

// Help returns the text that kong prints below the summary.
func (inspectCmd) Help() string {
	return `Shows the current state of NAME: its kind, holders, hold counts, remaining lease, waiters, permits, fencing token and rate. It changes nothing. NAME is the full key, including any prefix from WithPrefix.

Holders are shown by label, which is usually <program>.<process id>@<host>. The ID column has the holder ID as stored in Redis.

Exit codes: 0 on success, even if NAME does not exist; 64 for a usage error; 69 if Redis did not reply; 77 if ` + deniedHelp + `.

Examples:

  holdfast inspect app:order:42
  holdfast inspect --json app:order:42 | jq '.holders[].label'`
}

// Run implements the command.
func (c *inspectCmd) Run(p *program) error {
	return p.withClient(func(s *session) error {
		info, err := s.client.Inspect(s.ctx, c.Name)
		switch {
		case err != nil:
			return err
		case c.JSON:
			return writeJSON(p.stdout, info)
		}
		return writeInfo(p.stdout, info)
	})
}

// writeInfo writes the full state of a primitive as tables.
func writeInfo(w io.Writer, i holdfast.Info) error {
	facts := newTable(w)
	facts.row("name", escape(i.Name))
	facts.row("kind", summary(i))
	if i.Mode != "" {
		facts.row("mode", i.Mode)
	}
	facts.row("lives", formatTTL(i.TTL, i.Type != "none"))
	if i.Token > 0 {
		facts.row("token", strconv.FormatInt(i.Token, 10))
	}
	facts.row("listeners", strconv.FormatInt(i.Listeners, 10))
	facts.row("seen", i.At.Format(time.RFC3339Nano)+" by the server's clock")
	err := facts.flush()

	holders := newTable(w, "HOLDER", "HOLDS", "MODE", "FOR", "ID")
	for _, h := range i.Holders {
		holds := strconv.FormatInt(h.Count, 10)
		if h.Done {
			holds = "released"
		}
		name, id := nameAndID(h.Label(), h.Owner)
		holders.row(name, holds, h.Mode, formatTTL(h.TTL, true), id)
	}
	queue := newTable(w, "IN LINE", "ALIVE", "PLACE KEPT", "ID")
	for n, q := range i.Queue {
		name, id := nameAndID(q.Label(), q.Owner)
		queue.row(fmt.Sprintf("%d. %s", n+1, name), yesNo(q.Alive), formatUntil(q.Until, i.At, "-"), id)
	}
	waiting := newTable(w, "WAITS", "FOR", "ALIVE", "ID")
	for mode, list := range map[string][]holdfast.Waiter{"write": i.Writers, "read": i.Readers} {
		for _, q := range list {
			name, id := nameAndID(q.Label(), q.Owner)
			waiting.row(name, mode, yesNo(q.Alive), id)
		}
	}
	permits := newTable(w, "PERMIT", "EXPIRES")
	for _, h := range i.Permits {
		permits.row(h.ID, formatUntil(h.Expires, i.At, "never"))
	}
	return errors.Join(err, holders.flushSection(), queue.flushSection(), waiting.flushSection(), permits.flushSection())
}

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
