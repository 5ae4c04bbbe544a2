package inspect

import "strings"

// matchGlob reports whether s matches a pattern of SCAN. Unlike path.Match, it compares bytes, gives '/' no meaning, and
// accepts every pattern.
func matchGlob(pattern, s string) bool {
	var afterStar, unconsumed string // what follows the last star, in the pattern and in s
	for s != "" {
		if pattern != "" && pattern[0] == '*' {
			pattern = pattern[1:]
			afterStar, unconsumed = pattern, s
			continue
		}
		switch rest, ok := matchByte(pattern, s[0]); {
		case ok:
			pattern, s = rest, s[1:]
		case unconsumed == "":
			return false
		default:
			unconsumed = unconsumed[1:]
			pattern, s = afterStar, unconsumed
		}
	}
	return strings.Trim(pattern, "*") == ""
}

// matchByte reports whether b matches the first element of pattern, and returns the other elements.
func matchByte(pattern string, b byte) (rest string, ok bool) {
	switch {
	case pattern == "":
		return "", false
	case pattern[0] == '[':
		return matchClass(pattern[1:], b)
	case pattern[0] == '\\' && len(pattern) > 1:
		return pattern[2:], pattern[1] == b
	}
	return pattern[1:], pattern[0] == '?' || pattern[0] == b
}

// matchClass is matchByte for what follows an opening bracket.
func matchClass(class string, b byte) (rest string, ok bool) {
	class, isNegated := strings.CutPrefix(class, "^")
	for class != "" && class[0] != ']' {
		low, high, width := class[0], class[0], 1
		if low == '\\' && len(class) > 1 {
			low, high, width = class[1], class[1], 2
		} else if len(class) > 2 && class[1] == '-' {
			low, high, width = min(low, class[2]), max(low, class[2]), 3
		}
		class, ok = class[width:], ok || low <= b && b <= high
	}
	return strings.TrimPrefix(class, "]"), ok != isNegated
}
