// Package info parses replies to INFO.
package info

import (
	"strconv"
	"strings"
)

// Fields are the values of a reply, by name.
type Fields map[string]string

// Parse returns the fields of one or more sections.
func Parse(reply string) Fields {
	fields := make(Fields)
	for line := range strings.Lines(reply) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	return fields
}

// Int returns a number, and reports whether the field has one.
func (f Fields) Int(name string) (int64, bool) {
	n, err := strconv.ParseInt(f[name], 10, 64)
	return n, err == nil
}

// RunID returns the server's run ID, or "" if it has none.
func (f Fields) RunID() string {
	if f["run_id"] == "0" { // the placeholder of ElastiCache Serverless
		return ""
	}
	return f["run_id"]
}
