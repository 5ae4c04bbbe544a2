package inspect

import (
	"crypto/rand"
	"strings"
)

// mapper converts between a client's names and Redis keys.
type mapper struct {
	key            func(name string) string
	prefix, suffix string // the prefix and suffix that key adds
	wraps          bool   // the key contains the name unchanged
}

// newMapper analyzes a client's name mapper by applying it to a random name.
func newMapper(key func(string) string) mapper {
	probe := rand.Text()
	m := mapper{key: key}
	m.prefix, m.suffix, m.wraps = strings.Cut(key(probe), probe)
	return m
}

// pattern converts a pattern for names to a pattern for keys.
func (m mapper) pattern(p string) string {
	if !m.wraps {
		return p
	}
	return literal(m.prefix) + p + literal(m.suffix)
}

// name returns the name that maps to key, or key itself if the mapping can't be reversed.
func (m mapper) name(key string) string {
	if !m.wraps {
		return key
	}
	name, front := strings.CutPrefix(key, m.prefix)
	name, back := strings.CutSuffix(name, m.suffix)
	if !front || !back || m.key(name) != key {
		return key
	}
	return name
}

// literal returns a pattern that matches only s.
func literal(s string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace(s)
}
