package fence

import "strings"

// Assignment is a column and its new value. Create an Assignment with [Set] or [Expr].
type Assignment struct {
	column     string
	value      any
	computed   bool // use expression instead of value
	expression string
	args       []any
}

// Set assigns a value to a column. The value is sent as a parameter.
// The column name is validated when the assignment is used.
func Set(column string, value any) Assignment {
	return Assignment{column: strings.Clone(column), value: cloneIfString(value)}
}

// Expr assigns the result of an SQL expression to a column. In every dialect, each ? is a placeholder
// for the next of args, even inside a string literal:
//
//	err := stock.Update(ctx, db, hold.Token(), "book", fence.Expr("stock", "stock - ?", 1))
//
// The expression becomes part of the statement, so never build it from user input.
// Only [Table.Update] accepts expressions, because [Table.Put] may have to insert the row.
//
// A relative update like this one is not idempotent. If its reply is lost, read the row before you retry.
//
// If Postgres can't infer an argument's type, write CAST(? AS integer). In MySQL, an expression sees the
// new values of columns that are assigned earlier in the same call. Other databases see the old values.
func Expr(column, expression string, args ...any) Assignment {
	a := Assignment{column: strings.Clone(column), computed: true, expression: strings.Clone(expression)}
	for _, arg := range args {
		a.args = append(a.args, cloneIfString(arg))
	}
	return a
}

// cloneIfString copies a string, whose bytes the caller may reuse. It returns other values as they are.
func cloneIfString(value any) any {
	if s, ok := value.(string); ok {
		return strings.Clone(s)
	}
	return value
}
