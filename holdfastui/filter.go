package holdfastui

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A reading is one meaning of a filter.
type reading struct {
	parts []string // a name consists of these, with anything between them
	hash  string   // the end of its hash, or ""
	// hasGap means that an ellipsis in the filter stands for a part of the name.
	hasGap bool
}

// gap matches what stands for the middle or the end of a long name on the page. Its groups are the two forms of the hash.
var gap = regexp.MustCompile(`…(?:([0-9a-f]{6})…|([0-9a-f]{16})$)?`)

// readingsOf returns the meanings of a filter: its text as it is, and as a copy from the page with gaps or escapes. A name may
// contain backslashes or ellipses itself, so it can't tell which is meant.
func readingsOf(filter string) []reading {
	if !strings.Contains(filter, "*") {
		filter = "*" + filter + "*"
	}
	var typed, joined, unescaped reading
	typed.parts = strings.Split(filter, "*")
	for _, part := range typed.parts {
		for _, hashes := range gap.FindAllStringSubmatch(part, -1) {
			joined.hash = cmp.Or(hashes[1]+hashes[2], joined.hash)
		}
		for _, piece := range gap.Split(part, -1) {
			joined.parts, unescaped.parts = append(joined.parts, piece), append(unescaped.parts, unescape(piece))
		}
	}
	if joined.hash == "" && strings.Join(joined.parts, "") == "" { // as gaps, these ellipses would match every name
		return []reading{typed}
	}
	joined.hasGap = len(joined.parts) > len(typed.parts)
	unescaped.hash, unescaped.hasGap = joined.hash, joined.hasGap
	return slices.CompactFunc([]reading{typed, joined, unescaped}, func(a, b reading) bool { return slices.Equal(a.parts, b.parts) })
}

// unescape reverses text, and the quoting of a name in a deadlock.
func unescape(s string) string {
	var b []byte
	for s != "" {
		r, isRune, rest, err := strconv.UnquoteChar(s, '"')
		switch {
		case err != nil || s[0] != '\\':
			b, rest = append(b, s[0]), s[1:]
		case isRune:
			b = utf8.AppendRune(b, r)
		default:
			b = append(b, byte(r))
		}
		s = rest
	}
	return string(b)
}

// pattern returns the glob pattern for Redis, which can't check the gap.
func (r reading) pattern() string {
	var pieces []string
	for i, part := range r.parts {
		if part != "" || i == 0 || i == len(r.parts)-1 { // one star in a row, so that equal patterns share a scan
			pieces = append(pieces, literal(part))
		}
	}
	return strings.Join(pieces, "*")
}

// allowsGap reports whether the page may show name with the gap of r, if r has a gap.
func (r reading) allowsGap(name string) bool {
	switch {
	case r.hash != "":
		return strings.HasSuffix(hashOf(name), r.hash)
	case r.hasGap:
		return strings.Contains(shortName(name), "…")
	}
	return true
}

func (r reading) matches(name string) bool {
	last := len(r.parts) - 1
	rest, ok := strings.CutPrefix(name, r.parts[0])
	for i := 1; ok && i < last; i++ {
		_, rest, ok = strings.Cut(rest, r.parts[i])
	}
	return ok && strings.HasSuffix(rest, r.parts[last]) && r.allowsGap(name)
}

func matchesAny(readings []reading, name string) bool {
	return slices.ContainsFunc(readings, func(r reading) bool { return r.matches(name) })
}

// literal returns a pattern that matches only its argument.
var literal = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace
