package holdfastui

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// text escapes what isn't visible, such as characters that reverse the direction of text, and the spaces that a browser
// would hide. It escapes backslashes too, so that different strings look different. Templates escape HTML.
func text(s string) string { return escapeUnprintable(strings.ReplaceAll(s, `\`, `\\`)) }

// verbatim is like text, but leaves a string alone that needs no other escape. It is for what the reader types, and for errors,
// which have quoted their names already.
func verbatim(s string) string {
	if escapeUnprintable(s) == s {
		return s
	}
	return text(s)
}

// isHidden reports whether a reader may fail to see r, although Go prints it.
func isHidden(r rune) bool {
	const blankBraille, objectReplacement, nullNotehead = 0x2800, 0xfffc, 0x1d159
	isBlank := r == blankBraille || r == objectReplacement || r == nullNotehead
	// With its letter, a combining accent or a kana voicing mark looks like the precomposed character.
	isAccent := (r >= 0x300 && r <= 0x36f) || r == 0x3099 || r == 0x309a
	return isBlank || isAccent || unicode.In(r, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// escapeHidden completes the escapes of a string that Go has quoted.
func escapeHidden(s string) string {
	var b []byte
	for _, r := range s {
		if isHidden(r) {
			b = append(b, strings.Trim(strconv.QuoteRuneToASCII(r), "'")...)
		} else {
			b = utf8.AppendRune(b, r)
		}
	}
	return string(b)
}

func escapeUnprintable(s string) string {
	var b []byte
	for i, r := range s {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\uFFFD"):
			b = fmt.Appendf(b, `\x%02x`, s[i])
		case r == ' ' && (i == 0 || i == len(s)-1 || s[i-1] == ' '):
			b = append(b, `\x20`...)
		case strconv.IsPrint(r):
			b = utf8.AppendRune(b, r)
		default:
			b = append(b, strings.Trim(strconv.QuoteRune(r), "'")...)
		}
	}
	return escapeHidden(string(b))
}

// age formats an age or a remaining lease.
func age(d time.Duration) string {
	if d < 0 {
		return "never"
	}
	return d.Round(time.Second).String()
}

// due formats a due time and its distance from now. A line cannot break inside the distance.
func due(t, now time.Time) string {
	at := t.UTC().Format(time.DateTime)
	if t.After(now) {
		return fmt.Sprintf("%s UTC (in\u00a0%s)", at, age(t.Sub(now)))
	}
	return fmt.Sprintf("%s UTC (%s\u00a0ago)", at, age(now.Sub(t)))
}

// number formats n, which isn't negative, with thousands separators.
func number(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", number(n/1000), n%1000)
}

// count formats a number of things, such as "1 call" or "2,000 names".
func count(n int, thing string) string {
	if n != 1 {
		thing += "s"
	}
	return number(n) + " " + thing
}

// formattedAge matches a duration in a sentence.
var formattedAge = regexp.MustCompile(`\b(\d+h)?(\d+m)?\d+(\.\d+)?m?s\b`)

// splitAges splits a sentence before and after each age. An update replaces only the parts that have changed.
func splitAges(s string) (parts []string) {
	from := 0
	for _, at := range formattedAge.FindAllStringIndex(s, -1) {
		parts, from = append(parts, s[from:at[0]], s[at[0]:at[1]]), at[1]
	}
	return append(parts, s[from:])
}
