package fence

import (
	"strconv"
	"strings"
)

// statement builds an SQL statement and its parameters.
type statement struct {
	dialect Dialect
	query   strings.Builder
	args    []any
}

func (s *statement) text(sql string) *statement {
	s.query.WriteString(sql)
	return s
}

func (s *statement) param(v any) *statement {
	s.args = append(s.args, v)
	if s.dialect == Postgres {
		return s.text("$" + strconv.Itoa(len(s.args)))
	}
	return s.text("?")
}

// assign writes the right-hand side of an assignment.
func (s *statement) assign(a Assignment) *statement {
	if !a.computed {
		return s.param(a.value)
	}
	parts := strings.Split(a.expression, "?")
	s.text("(" + parts[0])
	for i, part := range parts[1:] {
		s.param(a.args[i]).text(part)
	}
	return s.text(")")
}
