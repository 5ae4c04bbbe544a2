package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// DB executes statements. *sql.DB, *sql.Tx and *sql.Conn implement it, and [Pgx] adapts the types of pgx. With sqlx, pass its
// DB or Tx. With GORM, pass Statement.ConnPool of the *gorm.DB, or of the one that Transaction provides, also with PrepareStmt.
//
// In a transaction, the check protects the whole transaction if you roll back on [ErrStale].
type DB interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Table fences the rows of an SQL table. Each row stores the largest token that has written it
// in a 64-bit integer column. NULL and 0 mean that no holder has written the row yet. The first write reads the column's
// type, so use one Table only with databases whose schemas agree. A type that can't be read is trusted. Before MySQL 8, that
// includes the columns of views, and of users who have only column privileges.
//
// A write relies on the number of changed rows that the database reports. Triggers and rules may add
// to a write, but must not skip or redirect it. If no row changes for that reason, the write is not
// retried and returns holdfast.ErrUncertain. On Postgres, that also applies if the user may not read the
// catalog and the row is inserted during the write. A write to a SQLite view returns holdfast.ErrInvalid.
//
// On MySQL, an Update that changes no value may run twice. In a transaction, the second run is rolled back
// to a savepoint, so don't use the transaction from another goroutine during a write. Outside a transaction,
// triggers run twice unless Table can see that they exist. That needs the TRIGGER privilege, and a table
// instead of a view.
//
// # Transactions
//
// The checks of a write don't abort the transaction, and on MySQL they don't open its snapshot. So a transaction
// that starts with a write, such as [Table.Claim], reads everything that earlier holders of the row have committed.
// These are the exceptions:
//   - Under REPEATABLE READ or SERIALIZABLE, Postgres takes the snapshot before a write waits for the row. If an earlier
//     holder then commits, the write returns the database's serialization failure, 40001. Retry the transaction.
//   - On MySQL, a write that inserts a row or changes no value reads the row after locking it. If the table is a view
//     with a subquery, that read opens the snapshot. To lock several rows in one transaction, fence the underlying table.
//   - MySQL can't prepare a savepoint. If a DB other than GORM's own prepares every statement, an Update that changes no
//     value looks up the triggers instead, which opens the snapshot.
//
// With innodb_snapshot_isolation, MariaDB fails a write with error 1020 if the row has changed since the transaction's
// snapshot. Like 40001, that error takes the place of [ErrStale]. Retry the transaction.
//
// A Table is safe for concurrent use.
type Table struct {
	dialect                   Dialect
	table, key, fence, holder string // quoted; holder is empty if there is no such column
	by                        string
	schema, name              string // the parts of table, unquoted; schema may be empty
	column                    *column
}

// Names holds the names of a table and its columns. They are quoted in statements,
// so they are case-sensitive in Postgres.
type Names struct {
	// Table may include a schema, as in "shop.orders".
	Table string
	// Key is the column that identifies a row. It must be the primary key or unique.
	Key string
	// Fence is the column that holds the largest token.
	Fence string
	// Holder is an optional text column that stores the holder of that token. See [Table.By].
	Holder string
}

// NewTable returns a Table with the given names. It doesn't contact the database.
//
// Names may contain ASCII letters, digits and underscores, and must not start with a digit.
// An invalid name, a column that is named twice or an unknown dialect returns holdfast.ErrInvalid.
func NewTable(d Dialect, n Names) (*Table, error) {
	if d < Postgres || d > MySQL {
		return nil, invalid("unknown dialect %d; use Postgres, SQLite or MySQL", d)
	}
	t := &Table{dialect: d, column: &column{name: strings.Clone(n.Fence)}}
	var parts []string
	for part := range strings.SplitSeq(n.Table, ".") {
		q, err := d.quote("table", part)
		if err != nil {
			return nil, err
		}
		parts = append(parts, q)
		t.schema, t.name = t.name, strings.Clone(part)
	}
	t.table = strings.Join(parts, ".")
	var err error
	t.key, err = d.quote("key column", n.Key)
	if err != nil {
		return nil, err
	}
	t.fence, err = d.quote("fence column", n.Fence)
	if err != nil {
		return nil, err
	}
	if d.same(t.key, t.fence) {
		return nil, invalid("key and fence are the same column, %s", t.key)
	}
	if n.Holder == "" {
		return t, nil
	}
	t.holder, err = d.quote("holder column", n.Holder)
	if err != nil {
		return nil, err
	}
	if d.same(t.holder, t.key) || d.same(t.holder, t.fence) {
		return nil, invalid("holder column %s is also the key or fence column", t.holder)
	}
	return t, nil
}

// By returns a copy of t that writes as the given holder. Pass Hold.Owner. A write then fails with
// [ErrStale] if another holder has used the same token, which can happen after a failover.
// See the package documentation.
//
// By requires Names.Holder, and a table with Names.Holder requires By. With only one of the two,
// every write returns holdfast.ErrInvalid.
func (t *Table) By(holder string) *Table {
	by := *t
	by.by = strings.Clone(holder)
	return &by
}

// ErrNoRow means that no row has the given key, so nothing was changed.
var ErrNoRow = errors.New("fence: no such row")

// Update writes an existing row, unless a newer holder has written it.
// The check and the write are one atomic statement:
//
//	UPDATE table SET …, fence = token WHERE key = … AND coalesce(fence, 0) <= token
//
// Errors:
//   - [ErrStale], as a [*StaleError]. Nothing was written.
//   - [ErrNoRow]. Nothing was written.
//   - holdfast.ErrInvalid for an invalid token or column, if set is empty, or if the fence column is too small for the
//     token. Nothing was written.
//   - holdfast.ErrInvalid if the key is not unique. All matching rows that passed the check were written.
//   - holdfast.ErrUncertain if a trigger or rule may have handled the write. See [Table].
//   - The database's error, for example for a misspelled name. If ctx is a hold's context and the
//     lock was lost before the database replied, the error also matches holdfast.ErrLost.
func (t *Table) Update(ctx context.Context, db DB, token int64, key any, set ...Assignment) error {
	if len(set) == 0 {
		return invalid("no assignments; use Claim to raise only the fence")
	}
	return t.update(ctx, db, opUpdate, token, key, set)
}

// Claim raises the fence of an existing row without changing its data, so that no earlier holder
// can write it afterward. Call it before reading a row that you will write.
// It returns the same errors as [Table.Update].
func (t *Table) Claim(ctx context.Context, db DB, token int64, key any) error {
	return t.update(ctx, db, opClaim, token, key, nil)
}

// operation is the call that a write belongs to.
type operation string

const (
	opUpdate operation = "update"
	opClaim  operation = "claim"
	opPut    operation = "put"
)

func (t *Table) update(ctx context.Context, db DB, op operation, token int64, key any, set []Assignment) error {
	columns, err := t.check(token, set)
	if err != nil {
		return err
	}
	if err := t.checkColumn(ctx, db, token); err != nil {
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
	if t.dialect == SQLite { // match no row of a view, so that its triggers don't run; see run
		s.text(" AND NOT ").inSQLiteSchema(t.schema, "view", t.name)
	}
	return t.run(ctx, db, op, s, token, key)
}

// Put inserts or updates a row, unless a newer holder has written it:
//
//	INSERT INTO table (key, fence, …) VALUES (…)
//	ON CONFLICT (key) DO UPDATE SET … WHERE coalesce(table.fence, 0) <= token
//
// Deleting a row also deletes its fence, so a delayed Put of an earlier holder would succeed.
// Mark rows as deleted instead.
//
// On MySQL, Put inserts the row and checks the token in separate statements. If a newer holder writes in
// between, Put returns ErrStale, but the columns that the newer holder didn't write keep the inserted values.
//
// Put returns the same errors as [Table.Update], except for ErrNoRow. It returns holdfast.ErrInvalid if set contains an
// [Expr].
func (t *Table) Put(ctx context.Context, db DB, token int64, key any, set ...Assignment) error {
	columns, err := t.check(token, set)
	if err != nil {
		return err
	}
	for i, a := range set {
		if a.computed {
			return invalid("Put can't assign an expression to column %s, because the row may be new; use Update or Set", columns[i])
		}
	}
	if err := t.checkColumn(ctx, db, token); err != nil {
		return err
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
	seen, seenHolder := t.table+"."+t.fence, t.table+"."+t.holder
	if t.holder == "" {
		s.text(" WHERE coalesce(" + seen + ", 0) <= excluded." + t.fence)
	} else {
		s.text(" WHERE coalesce(" + seen + ", 0) < excluded." + t.fence)
		s.text(" OR " + seen + " = excluded." + t.fence + " AND (" + seenHolder + " IS NULL OR " + seenHolder + " = excluded." + t.holder + ")")
	}
	return t.run(ctx, db, opPut, s, token, key)
}

// insert builds the INSERT statement for a new row.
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

// putInSteps implements Put for MySQL, which has no conditional upsert. It inserts the row if it is
// missing, and then updates it. The insert comes first because updating a missing row takes a gap lock,
// which blocks inserts of neighboring keys.
func (t *Table) putInSteps(ctx context.Context, db DB, token int64, key any, set []Assignment, columns []string) error {
	s := t.insert(token, key, set, columns)
	s.text(" ON DUPLICATE KEY UPDATE " + t.key + " = " + t.key)
	if _, err := db.ExecContext(ctx, s.query.String(), s.args...); err != nil {
		return t.wrapError(ctx, "put", err)
	}
	err := t.update(ctx, db, opPut, token, key, set)
	if errors.Is(err, ErrNoRow) {
		return fmt.Errorf("fence: put %s: cannot insert the row: another row has the same value in a unique column", t.table)
	}
	return err
}

// Seen returns the largest token that has written the row, or 0 if none has.
// It is an ordinary read, so in a transaction it uses or opens the snapshot.
// The error is [ErrNoRow] or the database's.
func (t *Table) Seen(ctx context.Context, db DB, key any) (int64, error) {
	seen, _, err := t.readFence(ctx, db, key, "")
	return seen, err
}

// readFence returns a row's token and holder. lockClause is appended to the query.
func (t *Table) readFence(ctx context.Context, db DB, key any, lockClause string) (seen int64, holder string, err error) {
	s := statement{dialect: t.dialect}
	s.text("SELECT " + t.fence + ", " + cmp.Or(t.holder, "NULL") + " FROM " + t.table + " WHERE " + t.key + " = ").param(key).text(lockClause)
	var token sql.NullInt64
	var by sql.NullString
	err = s.scan(ctx, db, &token, &by)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return 0, "", fmt.Errorf("%w: %s = %v in %s", ErrNoRow, t.key, key, t.table)
	case err != nil:
		return 0, "", t.wrapError(ctx, "read", err)
	}
	return token.Int64, by.String, nil
}

// run executes a conditional write. If no row changes, it finds out why, and retries if that is safe.
func (t *Table) run(ctx context.Context, db DB, op operation, s *statement, token int64, key any) error {
	for attempt := range maxAttempts {
		if changed, err := t.write(ctx, db, op, s); err != nil || changed {
			return err
		}
		lockClause := ""
		if t.dialect == MySQL { // in a transaction, a plain SELECT would read an old snapshot
			lockClause = " FOR UPDATE"
		}
		seen, holder, err := t.readFence(ctx, db, key, lockClause)
		switch {
		case errors.Is(err, ErrNoRow) && op == opPut && t.dialect != MySQL: // deleted since, or a trigger skipped the insert
		case err != nil:
			return err
		case seen > token, seen == token && holder != "" && holder != t.by:
			return &StaleError{Token: token, Seen: seen}
		}
		// MySQL doesn't count a row that already had these values.
		unchanged := t.dialect == MySQL && seen == token && holder == t.by
		rowExisted := attempt > 0 || op == opPut // before the write, which therefore matched it
		if unchanged && (rowExisted || op == opClaim) {
			return nil
		}
		// Either the row changed between the two statements, or a trigger has handled the write.
		// A retry is safe only in the first case.
		switch inTransaction, err := t.inMySQLTransaction(ctx, unprepared(db)); {
		case err != nil:
			return t.wrapError(ctx, string(op), err)
		case inTransaction:
			if changed, err := t.writeOrUndo(ctx, unprepared(db), op, s); err != nil || changed || unchanged {
				return err
			}
			return t.divertedError(op)
		}
		switch kind, err := t.kind(ctx, db); {
		case err != nil:
			return err
		case kind == sqliteView:
			return invalid("%s is a view, and SQLite doesn't report the rows that its triggers change: "+
				"nothing was written; use the underlying table", t.table)
		case kind == triggered && unchanged:
			return nil
		case kind != plain:
			return t.divertedError(op)
		}
	}
	return fmt.Errorf("fence: %s %s: no row changed in %d attempts although the token is not stale: "+
		"check for a row security policy, or a writer that lowers the fence or deletes the row", op, t.table, maxAttempts)
}

// write executes a conditional write once, and reports whether it changed the row.
func (t *Table) write(ctx context.Context, db DB, op operation, s *statement) (changed bool, err error) {
	res, err := db.ExecContext(ctx, s.query.String(), s.args...)
	if err != nil {
		return false, t.wrapError(ctx, string(op), err)
	}
	n, err := res.RowsAffected()
	switch {
	case err != nil:
		return false, fmt.Errorf("fence: %s %s: the driver doesn't report the number of changed rows: %w", op, t.table, err)
	case n > 1:
		return false, invalid("%s changed %d rows of %s: key column %s is not unique", op, n, t.table, t.key)
	}
	return n == 1, nil
}

// divertedError is the error of a write that a trigger or rule may have handled.
func (t *Table) divertedError(op operation) error {
	return fmt.Errorf("%w: fence: %s %s: no row changed although the token is not stale; "+
		"a trigger or rule may have skipped or redirected the write, so it was not retried: "+
		"read the row, and fence a table whose triggers keep the write", holdfast.ErrUncertain, op, t.table)
}

// wrapError wraps a statement's error. It adds the cause of a canceled ctx, such as holdfast.ErrLost.
func (t *Table) wrapError(ctx context.Context, op string, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("fence: %s %s: %w: %w", op, t.table, err, contextCause{cause})
	}
	return fmt.Errorf("fence: %s %s: %w", op, t.table, err)
}

// contextCause is the cause of a context, without ErrNotAcquired. In an errgroup that is the error of another task, and
// would say that the caller's own lock was busy.
type contextCause struct{ error }

func (c contextCause) Is(target error) bool {
	return target != holdfast.ErrNotAcquired && errors.Is(c.error, target)
}

func (c contextCause) As(target any) bool {
	_, wantsBusy := target.(**holdfast.NotAcquiredError)
	return !wantsBusy && errors.As(c.error, target)
}

// maxAttempts limits the attempts of a write that changes no row although its token is not stale.
const maxAttempts = 3

// check validates the token and the assignments, and returns the quoted column names.
func (t *Table) check(token int64, set []Assignment) ([]string, error) {
	if err := checkToken(token); err != nil {
		return nil, err
	}
	if (t.holder == "") != (t.by == "") {
		return nil, invalid("By and Names.Holder must be used together")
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
		if numberedPlaceholder.MatchString(a.expression) {
			return nil, invalid("the expression for column %s has a numbered placeholder; use a plain ? for each argument", c)
		}
		if n := strings.Count(a.expression, "?"); n != len(a.args) {
			return nil, invalid("the expression for column %s has %d placeholders for %d arguments", c, n, len(a.args))
		}
		if d := t.dialect; d.same(c, t.key) || d.same(c, t.fence) || d.same(c, t.holder) {
			return nil, invalid("cannot assign to column %s: it is the key, fence or holder column", c)
		}
		columns[i] = c
	}
	return columns, nil
}

// numberedPlaceholder matches SQLite's numbered parameters, such as ?1.
var numberedPlaceholder = regexp.MustCompile(`\?\d`)
