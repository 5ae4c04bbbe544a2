package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// DB is what a write goes through: *sql.DB, *sql.Tx or *sql.Conn. With a
// transaction the check holds for all of it: roll back on ErrStale.
type DB interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Dialect is how a database spells names and parameters.
type Dialect int

// The dialects.
const (
	Postgres Dialect = iota
	SQLite           // 3.24 or newer
	MySQL            // and MariaDB
)

// Table is a table whose rows are fenced: each remembers, in a column of its own,
// the largest token that has written it. The column is an integer of 64 bits;
// NULL and 0 mean that no holder has written the row yet.
//
// A write relies on the number of changed rows that the database reports. Triggers and rules
// may add to a write, but must not skip or redirect it. If no row changes for that reason,
// the write is not retried and returns holdfast.ErrUncertain. A SQLite view is holdfast.ErrInvalid.
// On MySQL, triggers run twice for a write that changes no value, unless the user has the
// TRIGGER privilege, which makes them visible.
//
// A Table has no state; it may be used from any goroutine.
type Table struct {
	dialect                   Dialect
	table, key, fence, holder string // quoted; no holder: empty
	by                        string
	schema, name              string // the parts of table, unquoted; schema may be empty
}

// Names says what a table and its columns are called, as the database spells
// them: they are quoted, so that Postgres tells upper from lower case.
type Names struct {
	// Table may have a schema before it: "shop.orders".
	Table string
	// Key is the column that tells rows apart: a primary key, or unique.
	Key string
	// Fence is the column that holds the largest token.
	Fence string
	// Holder is the column, of text, that holds who has that token: see Table.By.
	// Empty: there is none.
	Holder string
}

// NewTable checks the names: letters, digits and underscores, not a digit first.
// Errors: holdfast.ErrInvalid. Nothing is sent.
func NewTable(d Dialect, n Names) (*Table, error) {
	if d < Postgres || d > MySQL {
		return nil, invalid("dialect %d is not known: choose Postgres, SQLite or MySQL", d)
	}
	t := &Table{dialect: d}
	var parts []string
	for part := range strings.SplitSeq(n.Table, ".") {
		q, err := d.quote("table", part)
		if err != nil {
			return nil, err
		}
		parts = append(parts, q)
		t.schema, t.name = t.name, part
	}
	t.table = strings.Join(parts, ".")
	var err error
	if t.key, err = d.quote("key column", n.Key); err != nil {
		return nil, err
	}
	if t.fence, err = d.quote("fence column", n.Fence); err != nil {
		return nil, err
	}
	if d.same(t.key, t.fence) {
		return nil, invalid("key and fence are one column, %s", t.key)
	}
	if n.Holder == "" {
		return t, nil
	}
	if t.holder, err = d.quote("holder column", n.Holder); err != nil {
		return nil, err
	}
	if d.same(t.holder, t.key) || d.same(t.holder, t.fence) {
		return nil, invalid("the holder has the column %s of the key or the fence", t.holder)
	}
	return t, nil
}

// By is t for the writes of one holder: pass Hold.Owner. The same token from another
// holder is then ErrStale. Two holders have one token if Redis has lost the grant of
// the earlier, as a failover can; see the package comment. It needs Names.Holder, and a
// table with that column takes no writes without By: ErrInvalid, from each of them.
func (t *Table) By(holder string) *Table {
	by := *t
	by.by = holder
	return &by
}

// quote checks a name, so that none can carry SQL, and quotes it, so that a word
// of the language may be one.
func (d Dialect) quote(what, name string) (string, error) {
	for i, r := range name {
		if r == '_' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || i > 0 && r >= '0' && r <= '9' {
			continue
		}
		return "", invalid("%s %q: names are made of letters, digits and underscores, and don't begin with a digit", what, name)
	}
	if name == "" {
		return "", invalid("the %s has no name", what)
	}
	if d == Postgres {
		return `"` + name + `"`, nil
	}
	return "`" + name + "`", nil // SQLite would read an unknown name in double quotes as a string
}

// same reports whether two quoted names refer to the same column.
func (d Dialect) same(a, b string) bool {
	return a == b || d != Postgres && strings.EqualFold(a, b)
}

// Assignment is a column and the value that it gets.
type Assignment struct {
	column     string
	value      any
	computed   bool // by expression, instead of value
	expression string
	args       []any
}

// Set gives a column a value, which goes to the database as a parameter. The
// column's name is checked where the assignment is used.
func Set(column string, value any) Assignment { return Assignment{column: column, value: value} }

// Expr gives a column what the database makes of an expression. A ? in it stands for the next of
// args, whatever the dialect, also within a text:
//
//	err := stock.Update(ctx, db, hold.Token(), "book", fence.Expr("stock", "stock - ?", 1))
//
// Postgres has to see of which type an argument is: it takes CAST(? AS integer) where it doesn't.
// MySQL reads columns that stand before this one in the same call with their new values, the
// others with their old ones.
//
// Such a change counts each time that it is sent. If the answer to it is missing, read the row
// before you send it again.
//
// The expression is part of the statement: never make it of what a user has written. It is for
// Update; Put, which may make the row, takes values only.
func Expr(column, expression string, args ...any) Assignment {
	return Assignment{column: column, computed: true, expression: expression, args: args}
}

// ErrNoRow says that there is no row with this key: nothing was changed.
var ErrNoRow = errors.New("fence: no such row")

// Update writes a row that exists, if no newer holder has:
//
//	UPDATE table SET …, fence = token WHERE key = … AND coalesce(fence, 0) <= token
//
// It is one statement, so nothing can come between check and write. Errors:
// ErrStale (a *StaleError); ErrNoRow; holdfast.ErrInvalid for a token that is
// none, a bad column, or no assignment; holdfast.ErrUncertain (see [Table]); the database's own,
// also for a misspelt name. In the first three cases nothing was written.
//
// If ctx is that of a hold, and the lock was lost before
// the database had answered, the error is holdfast.ErrLost, too.
func (t *Table) Update(ctx context.Context, db DB, token int64, key any, set ...Assignment) error {
	if len(set) == 0 {
		return invalid("nothing to set: Claim raises the fence alone")
	}
	return t.update(ctx, db, token, key, set)
}

// Claim raises the fence of a row that exists and changes nothing else: from then
// on no earlier holder can write it. What to do first with a row that is read
// before it is written. Errors: as Update.
func (t *Table) Claim(ctx context.Context, db DB, token int64, key any) error {
	return t.update(ctx, db, token, key, nil)
}

func (t *Table) update(ctx context.Context, db DB, token int64, key any, set []Assignment) error {
	columns, err := t.check(token, set)
	if err != nil {
		return err
	}
	s := &statement{dialect: t.dialect}
	s.text("UPDATE " + t.table + " SET ")
	for i, c := range columns {
		s.text(c + " = ").assign(set[i]).text(", ")
	}
	s.text(t.fence + " = ").param(token)
	if t.holder != "" {
		s.text(", " + t.holder + " = ").param(t.by)
	}
	s.text(" WHERE " + t.key + " = ").param(key)
	if t.holder == "" {
		s.text(" AND coalesce(" + t.fence + ", 0) <= ").param(token)
	} else {
		s.text(" AND (coalesce(" + t.fence + ", 0) < ").param(token)
		s.text(" OR " + t.fence + " = ").param(token)
		s.text(" AND (" + t.holder + " IS NULL OR " + t.holder + " = ").param(t.by).text("))")
	}
	if t.dialect == SQLite { // a view is refused before its triggers run: see run
		s.text(" AND NOT ").inSQLiteSchema(t.schema, "view", t.name)
	}
	return t.run(ctx, db, "update", s, token, key)
}

// Put writes a row whether it exists or not, if no newer holder has:
//
//	INSERT INTO table (key, fence, …) VALUES (…)
//	ON CONFLICT (key) DO UPDATE SET … WHERE coalesce(table.fence, 0) <= token
//
// Whoever deletes a row forgets what it had seen: a late Put of an earlier holder
// then passes. Keep the row and mark it instead. Errors: as Update, without
// ErrNoRow.
//
// MySQL makes a row in one statement, and checks it in further ones. A newer holder that writes in
// between makes that ErrStale; what it didn't write itself then stays as this one wrote it.
func (t *Table) Put(ctx context.Context, db DB, token int64, key any, set ...Assignment) error {
	columns, err := t.check(token, set)
	if err != nil {
		return err
	}
	for i, a := range set {
		if a.computed {
			return invalid("put gives column %s an expression, which a new row can't have: use Update, or Set", columns[i])
		}
	}
	if t.dialect == MySQL {
		return t.putInSteps(ctx, db, token, key, set, columns)
	}
	s := t.insert(token, key, set, columns)
	s.text(" ON CONFLICT (" + t.key + ") DO UPDATE SET " + t.fence + " = excluded." + t.fence)
	if t.holder != "" {
		columns = append([]string{t.holder}, columns...)
	}
	for _, c := range columns {
		s.text(", " + c + " = excluded." + c)
	}
	seen, whose := t.table+"."+t.fence, t.table+"."+t.holder
	if t.holder == "" {
		s.text(" WHERE coalesce(" + seen + ", 0) <= excluded." + t.fence)
	} else {
		s.text(" WHERE coalesce(" + seen + ", 0) < excluded." + t.fence)
		s.text(" OR " + seen + " = excluded." + t.fence + " AND (" + whose + " IS NULL OR " + whose + " = excluded." + t.holder + ")")
	}
	return t.run(ctx, db, "put", s, token, key)
}

// insert writes a new row.
func (t *Table) insert(token int64, key any, set []Assignment, columns []string) *statement {
	s := &statement{dialect: t.dialect}
	own := []string{t.key, t.fence}
	if t.holder != "" {
		own = append(own, t.holder)
	}
	s.text("INSERT INTO " + t.table + " (" + strings.Join(append(own, columns...), ", ") + ") VALUES (")
	s.param(key).text(", ").param(token)
	if t.holder != "" {
		s.text(", ").param(t.by)
	}
	for _, a := range set {
		s.text(", ").param(a.value)
	}
	return s.text(")")
}

// putInSteps is Put where a row can't be written on a condition whether it is there or not: first
// the row is made, if there is none. It comes first since an update of a row that isn't there would
// lock out the neighbours.
func (t *Table) putInSteps(ctx context.Context, db DB, token int64, key any, set []Assignment, columns []string) error {
	s := t.insert(token, key, set, columns)
	s.text(" ON DUPLICATE KEY UPDATE " + t.key + " = " + t.key)
	if _, err := db.ExecContext(ctx, s.query.String(), s.args...); err != nil {
		return t.failed(ctx, "put", err)
	}
	err := t.update(ctx, db, token, key, set)
	if errors.Is(err, ErrNoRow) {
		return fmt.Errorf("fence: put %s: there is no row with this key, and none can be made: another row has one of these values in a unique column", t.table)
	}
	return err
}

// Seen is the largest token that has written the row: 0 if none has. Errors:
// ErrNoRow; the database's own.
func (t *Table) Seen(ctx context.Context, db DB, key any) (int64, error) {
	seen, _, err := t.look(ctx, db, key, "")
	return seen, err
}

// look reads the largest token, and who had it.
func (t *Table) look(ctx context.Context, db DB, key any, how string) (seen int64, holder string, err error) {
	s := statement{dialect: t.dialect}
	s.text("SELECT " + t.fence + ", " + cmp.Or(t.holder, "NULL") + " FROM " + t.table + " WHERE " + t.key + " = ").param(key).text(how)
	var token sql.NullInt64
	var by sql.NullString
	err = db.QueryRowContext(ctx, s.query.String(), s.args...).Scan(&token, &by)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return 0, "", fmt.Errorf("%w: %s = %v in %s", ErrNoRow, t.key, key, t.table)
	case err != nil:
		return 0, "", t.failed(ctx, "read", err)
	}
	return token.Int64, by.String, nil
}

// run executes a conditional write, and finds out why it changed nothing.
func (t *Table) run(ctx context.Context, db DB, what string, s *statement, token int64, key any) error {
	for try := range tries {
		res, err := db.ExecContext(ctx, s.query.String(), s.args...)
		if err != nil {
			return t.failed(ctx, what, err)
		}
		n, err := res.RowsAffected()
		switch {
		case err != nil:
			return fmt.Errorf("fence: %s %s: the driver doesn't say how many rows it changed: %w", what, t.table, err)
		case n > 1:
			return invalid("%s changed %d rows of %s: the key column %s doesn't tell them apart", what, n, t.table, t.key)
		case n == 1:
			return nil
		}
		how := ""
		if t.dialect == MySQL { // in a transaction it would answer what was there at its beginning
			how = " FOR UPDATE"
		}
		seen, holder, err := t.look(ctx, db, key, how)
		switch {
		case errors.Is(err, ErrNoRow) && what == "put": // deleted since, or a trigger skipped the insert
		case err != nil:
			return err
		case seen > token, seen == token && holder != "" && holder != t.by:
			return &StaleError{Token: token, Seen: seen}
		}
		// MySQL doesn't count a row that already had these values.
		unchanged := t.dialect == MySQL && seen == token && holder == t.by
		if unchanged && try > 0 {
			return nil
		}
		// Either the row changed between the two statements, or a trigger has handled the write.
		// A retry is safe only in the first case.
		switch kind, err := t.kind(ctx, db); {
		case err != nil:
			return err
		case kind == sqliteView:
			return invalid("%s is a view, and SQLite doesn't report the rows that its triggers change: nothing was written; use the underlying table", t.table)
		case kind == triggered && unchanged:
			return nil
		case kind == triggered:
			return fmt.Errorf("%w: fence: %s %s: no row changed although the token is not stale; a trigger or rule may have skipped or "+
				"redirected the write, so it was not retried: read the row, and fence a table whose triggers keep the write", holdfast.ErrUncertain, what, t.table)
		}
	}
	return fmt.Errorf("fence: %s %s: no row changed in %d attempts although the token is not stale: "+
		"check for a row security policy, or a writer that lowers the fence or deletes the row", what, t.table, tries)
}

// failed is the error of a statement. With the context of a hold it says that the hold was lost.
func (t *Table) failed(ctx context.Context, what string, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("fence: %s %s: %w: %w", what, t.table, err, cause)
	}
	return fmt.Errorf("fence: %s %s: %w", what, t.table, err)
}

// tries is how often a write is tried whose refusal can't be explained.
const tries = 3

// check checks token and columns, and returns the columns quoted.
func (t *Table) check(token int64, set []Assignment) ([]string, error) {
	if err := checkToken(token); err != nil {
		return nil, err
	}
	if (t.holder == "") != (t.by == "") {
		return nil, invalid("By and Names.Holder go together: a table that remembers holders takes writes of named ones only, any other of none")
	}
	columns := make([]string, len(set))
	for i, a := range set {
		c, err := t.dialect.quote("column", a.column)
		if err != nil {
			return nil, err
		}
		if a.computed && strings.TrimSpace(a.expression) == "" {
			return nil, invalid("the expression for column %s is empty", c)
		}
		if numbered.MatchString(a.expression) {
			return nil, invalid("the expression for column %s numbers its places: write ? alone, which stands for the next argument", c)
		}
		if n := strings.Count(a.expression, "?"); n != len(a.args) {
			return nil, invalid("the expression for column %s has %d places (?) for %d arguments", c, n, len(a.args))
		}
		if d := t.dialect; d.same(c, t.key) || d.same(c, t.fence) || d.same(c, t.holder) {
			return nil, invalid("column %s is key, fence or holder: it is not set by hand", c)
		}
		columns[i] = c
	}
	return columns, nil
}

// numbered finds a parameter with a number, as SQLite has them.
var numbered = regexp.MustCompile(`\?\d`)

// statement is SQL with its parameters.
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

// assign writes what a column gets.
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
