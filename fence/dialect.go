package fence

import "strings"

// Dialect selects a database's SQL syntax.
type Dialect int

// The supported dialects.
const (
	Postgres Dialect = iota
	SQLite           // 3.24 or newer
	MySQL            // and MariaDB
)

// quote validates a name to prevent SQL injection, and quotes it so that it may be a reserved word.
// role describes the name in errors.
func (d Dialect) quote(role, name string) (string, error) {
	for i, r := range name {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
		digit := r >= '0' && r <= '9'
		if r == '_' || letter || (digit && i > 0) {
			continue
		}
		return "", invalid("%s %q: a name may contain only letters, digits and underscores, and must not start with a digit", role, name)
	}
	if name == "" {
		return "", invalid("the %s name is empty", role)
	}
	if d == Postgres {
		return `"` + name + `"`, nil
	}
	return "`" + name + "`", nil // SQLite would read an unknown name in double quotes as a string
}

// same reports whether two quoted names refer to the same column.
func (d Dialect) same(a, b string) bool {
	if d == Postgres {
		return a == b
	}
	return strings.EqualFold(a, b)
}
