package holdfasthttp

import (
	"regexp"
	"slices"
	"strings"
)

const (
	maxKeyLength = 255
	// maxFieldLength leaves room for escapes and parameters.
	maxFieldLength = 8 << 10
)

// The grammar of an item of a structured field (RFC 9651, section 3.3).
const (
	sfChar     = `(?:[ !#-\[\]-~]|\\["\\])`
	sfBareItem = `-?\d{1,15}|-?\d{1,12}\.\d{1,3}` + // integer, decimal
		`|"` + sfChar + `*"` + // string
		"|[A-Za-z*][\\w!#$%&'*+.^`|~:/-]*" + // token
		`|:[A-Za-z0-9+/=]*:|\?[01]|@-?\d{1,15}` + // byte sequence, boolean, date
		`|%"(?:[ !#$&-~]|%[0-9a-f]{2})*"` // display string
	sfParameters = `(?:; *[a-z*][a-z0-9_.*-]*(?:=(?:` + sfBareItem + `))?)*`
)

var (
	// quotedKey matches a string with parameters, which have no meaning for a key.
	quotedKey = regexp.MustCompile(`^"(` + sfChar + `+)"` + sfParameters + `$`)
	// bareKey matches what most clients send instead.
	bareKey  = regexp.MustCompile(`^[!#-~][ -~]*$`)
	unescape = strings.NewReplacer(`\"`, `"`, `\\`, `\`)
)

// parseKey returns the key in the values of the field Idempotency-Key, and reports whether it is valid. A client may append its key
// at each retry, so a repetition of one key is that key.
func parseKey(values []string) (key string, ok bool) {
	for i, value := range values {
		next, isValid := parseValue(value)
		if !isValid || i > 0 && next != key {
			return "", false
		}
		key = next
	}
	return key, len(values) > 0
}

func parseValue(value string) (key string, ok bool) {
	if len(value) > maxFieldLength {
		return "", false
	}
	key = withoutRepetitions(value)
	if match := quotedKey.FindStringSubmatch(key); match != nil {
		key = unescape.Replace(match[1])
	} else if !bareKey.MatchString(key) {
		return "", false
	}
	return key, len(key) <= maxKeyLength
}

// withoutRepetitions returns the shortest text that gives value if it is repeated with the separator of joined field lines.
func withoutRepetitions(value string) string {
	const separator = ", "
	parts := strings.Split(value, separator)
	for n := 1; n <= len(parts)/2; n++ {
		if len(parts)%n == 0 && slices.Equal(parts[n:], parts[:len(parts)-n]) {
			return strings.Join(parts[:n], separator)
		}
	}
	return value
}
