package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/holdfast-go/holdfast"
)

// summary returns the kind and details of i on one line.
func summary(i holdfast.Info) string {
	return strings.Join(append([]string{i.KindName()}, i.Details()...), ", ")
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

// formatTTL formats a time to live. A negative duration means no expiry.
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

func formatAge(d time.Duration) string {
	if d >= time.Minute {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}

// formatUntil formats the time from now until t. If t is the zero time, it returns the argument zero.
func formatUntil(t, now time.Time, zero string) string {
	if t.IsZero() {
		return zero
	}
	return t.Sub(now).Round(100 * time.Millisecond).String()
}

// formatDue formats a due time and its distance from now. If t is the zero time, it returns the argument zero.
func formatDue(t, now time.Time, zero string) string {
	switch at := t.UTC().Format(time.RFC3339); {
	case t.IsZero():
		return zero
	case t.After(now):
		return at + ", in " + formatAge(t.Sub(now))
	default:
		return at + ", " + formatAge(now.Sub(t)) + " ago"
	}
}

// escape escapes s so that it prints on one line, without control characters.
func escape(s string) string {
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

// writeJSON writes v as one line. It escapes all control and format characters, such as those that reverse the
// direction of text. encoding/json escapes only those below U+0020.
func writeJSON(w io.Writer, v any) error {
	var encoded strings.Builder
	e := json.NewEncoder(&encoded)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	line := make([]byte, 0, encoded.Len())
	for _, r := range encoded.String() {
		if r < '\x7f' || !unicode.In(r, unicode.Cc, unicode.Cf) {
			line = utf8.AppendRune(line, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			line = fmt.Appendf(line, `\u%04x`, unit)
		}
	}
	_, err := w.Write(line)
	return err
}
