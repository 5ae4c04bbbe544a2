// Package slip recognizes values that are valid, but were probably not meant: a duration without its unit, and a string
// with what a configuration file has left in it. Such a value is refused where it would do harm and can't be meant, and
// otherwise causes a warning.
package slip

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// LacksUnit reports whether d looks like a number of milliseconds or seconds that was taken for nanoseconds: it is
// below a millisecond, or it is a round time in one of those units. Short durations such as 50 ms are intended in tests, so the
// size alone isn't enough.
func LacksUnit(d time.Duration) bool {
	const (
		daySeconds = 86_400
		minute     = 60_000 // these three are in milliseconds
		hour       = 60 * minute
		day        = 24 * hour
	)
	isMultiple := func(unit, most time.Duration) bool { return d%unit == 0 && d <= most }
	switch {
	case d < time.Millisecond:
		return d > 0
	case d%(100*time.Millisecond) == 0:
		return false
	case isMultiple(day/2, 366*day), isMultiple(hour, day), isMultiple(daySeconds, 366*daySeconds):
		return true
	}
	return isMultiple(5*minute, day) && d%time.Millisecond != 0
}

// MissingUnit returns the cause and the remedy if d can't be meant, and otherwise "". That is so if LacksUnit reports d, and d
// isn't whole milliseconds. It is for times to keep something, periods of limits and minimum hold times, whose work is repeated if
// they are too short.
func MissingUnit(d time.Duration) string {
	if d%time.Millisecond == 0 || !LacksUnit(d) {
		return ""
	}
	return fmt.Sprintf("%v lacks its unit: write %d*time.Millisecond or %[2]d*time.Second, because a number without a unit means nanoseconds", d, int64(d))
}

// NameCause returns what a configuration file has probably left in a name, or "" if there is nothing. Names are often
// data, so it ignores JSON, and quotes that don't begin the name.
func NameCause(name string) string {
	if !strings.ContainsFunc(name, mayBeLeftover) || strings.Contains(name, `{"`) || strings.Contains(name, `["`) {
		return ""
	}
	return leftover(name, beginsQuoted(name))
}

// PrefixCause is NameCause for a prefix, which is never data. It also looks at the parts between colons, because a prefix
// is often joined from several settings.
func PrefixCause(prefix string) string {
	if strings.ContainsAny(prefix, "$%") && variable.MatchString(prefix) {
		return "a variable that nothing has expanded"
	}
	if !strings.ContainsFunc(prefix, mayBeLeftover) {
		return ""
	}
	isQuoted := false
	for rest, more := prefix, true; more && !isQuoted; _, rest, more = strings.Cut(rest, ":") {
		isQuoted = beginsQuoted(rest)
	}
	return leftover(prefix, isQuoted)
}

// leftover returns the causes that names and prefixes share.
func leftover(text string, isQuoted bool) string {
	switch {
	case isBinary(text):
		return ""
	case strings.Contains(text, "\r"):
		return "a carriage return, as from a file with CRLF line endings"
	case strings.Contains(text, "\n"):
		return "a line break, as at the end of a file"
	case strings.ContainsAny(text, "\uFEFF\u200B"):
		return "a byte order mark or a zero-width space"
	case comment.MatchString(text):
		return "a comment, which not every reader of a .env file removes"
	case strings.TrimSpace(text) != text:
		return "white space at its start or end"
	case isQuoted:
		return "quotes, which not every reader of a .env file removes"
	}
	for part := range strings.SplitSeq(text, ":") {
		if strings.TrimRightFunc(part, unicode.IsSpace) != part {
			return "white space before a colon"
		}
	}
	return ""
}

// variable matches a variable of a shell, of make or Kubernetes, or of Windows, but not a Java class such as Outer$Inner.
var variable = regexp.MustCompile(`\$[{(][A-Za-z_]|\$[A-Z_][A-Z0-9_]*\b|\B\$[A-Za-z]|%[A-Z_][A-Z0-9_]{2,}%`)

// comment matches the start of a comment after a value, but not a number such as "order #42".
var comment = regexp.MustCompile(`\s#\D|:#\s|\s;\s`)

func mayBeLeftover(r rune) bool { return r <= ' ' || r > unicode.MaxASCII || r == '"' || r == '\'' }

// isBinary reports whether text is data, such as the bytes of a UUID, in which any byte is intended.
func isBinary(text string) bool {
	return !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

func isQuote(r rune) bool { return strings.ContainsRune(`"'“”„‘’`, r) }

// beginsQuoted reports whether text begins with a quote, and has a second one.
func beginsQuoted(text string) bool {
	first, size := utf8.DecodeRuneInString(text)
	return isQuote(first) && strings.ContainsFunc(text[size:], isQuote)
}
