package fence

import (
	"context"
	"database/sql"
	"errors"
	"regexp"
	"strings"
)

// Under REPEATABLE READ, MySQL opens a transaction's snapshot at its first read that takes no lock. In MySQL 8, that includes
// information_schema, SHOW COLUMNS and SHOW TRIGGERS. If the transaction then waits for a row, it misses what the row's holder
// commits. This file learns about a table with statements that don't open the snapshot.

// columnDefinition matches the name and the type of a column in the result of SHOW CREATE TABLE. The quotes depend on the session.
var columnDefinition = regexp.MustCompile("(?m)^  (`\\w+`|\"\\w+\"|\\w+) " + `([a-z]+(?:\([\d,]+\))?(?: unsigned)?)`)

// readLargestTokenOfMySQL implements readLargestToken.
func (t *Table) readLargestTokenOfMySQL(ctx context.Context, db DB) (int64, error) {
	var name, definition string
	err := new(statement).text("SHOW CREATE TABLE "+t.table).scan(ctx, db, &name, &definition)
	if mayBeDeadlock(err) {
		return 0, err
	}
	for _, match := range columnDefinition.FindAllStringSubmatch(definition, -1) {
		if strings.EqualFold(strings.Trim(match[1], "`\""), t.column.name) {
			return largestToken(match[2]), nil
		}
	}
	return t.probeColumn(ctx, db) // it is a view, or the user has privileges only on columns
}

// probeColumn finds the largest token without the name of the column's type. A column of a recursive query gets its type from
// the first row. So the server converts the 16 nines of the second row as it would for a write, without reading the table.
// MySQL before 8.0 has no recursive queries.
func (t *Table) probeColumn(ctx context.Context, db DB) (int64, error) {
	const notStrict = "sql_mode = 'NO_ENGINE_SUBSTITUTION'" // clamps or cuts a value instead of failing
	s := &statement{dialect: t.dialect}
	s.text("/*M! SET STATEMENT " + notStrict + " FOR */ SELECT /*+ SET_VAR(" + notStrict + ") */") // for MariaDB, and for MySQL
	s.text(" token + 0e0 FROM (WITH RECURSIVE holdfast_probe (n, token) AS (")
	// FOR UPDATE takes the write's metadata lock. Upgrading a weaker lock would deadlock with a waiting ALTER TABLE.
	s.text("SELECT 0, (SELECT " + t.fence + " FROM " + t.table + " WHERE FALSE FOR UPDATE)")
	s.text(" UNION ALL SELECT 1, 9999999999999999 FROM holdfast_probe WHERE n = 0")
	s.text(") SELECT token FROM holdfast_probe WHERE n = 1) AS converted")
	var converted float64
	switch err := s.scan(ctx, db, &converted); {
	case err != nil:
		return 0, err
	case converted < 1: // not a type for numbers
		return 0, errUnknownType
	case converted > 1e16: // only a 32-bit float rounds up that far
		return largestToken("float"), nil
	}
	return int64(min(converted, maxToken)), nil
}

// The errors of MySQL are recognized by their text, because this module imports no driver.
const (
	deadlock      = "Error 1213" // ER_LOCK_DEADLOCK
	notPreparable = "Error 1295" // ER_UNSUPPORTED_PS
)

// mayBeDeadlock reports whether err is MySQL's deadlock, or hides an error that may be a deadlock.
func mayBeDeadlock(err error) bool {
	return errors.Is(err, errEmptyRow) || (err != nil && strings.Contains(err.Error(), deadlock))
}

const savepoint = "SAVEPOINT holdfast_fence"

// inMySQLTransaction reports whether db is in a transaction of MySQL. MySQL has no variable for that, but outside a
// transaction it forgets a savepoint at once. It also returns false if db prepares every statement, and so can't set a savepoint.
func (t *Table) inMySQLTransaction(ctx context.Context, db DB) (bool, error) {
	if _, isPool := db.(*sql.DB); isPool || t.dialect != MySQL {
		return false, nil
	}
	if _, err := db.ExecContext(ctx, savepoint); err != nil {
		if strings.Contains(err.Error(), notPreparable) {
			return false, nil
		}
		return false, err
	}
	_, err := db.ExecContext(ctx, "RELEASE "+savepoint)
	return err == nil, nil // if the connection has failed, the next statement reports that
}

// writeOrUndo repeats a write in a transaction that has locked the row, and reports whether it changed the row.
// If it didn't, it undoes the effects of triggers, which the first attempt already had.
func (t *Table) writeOrUndo(ctx context.Context, db DB, op operation, s *statement) (changed bool, err error) {
	if _, err := db.ExecContext(ctx, savepoint); err != nil {
		return false, t.wrapError(ctx, string(op), err)
	}
	changed, err = t.write(ctx, db, op, s)
	if err != nil {
		return false, err
	}
	if !changed {
		if _, err := db.ExecContext(ctx, "ROLLBACK TO "+savepoint); err != nil {
			return false, t.wrapError(ctx, string(op), err)
		}
	}
	if _, err := db.ExecContext(ctx, "RELEASE "+savepoint); err != nil {
		return false, t.wrapError(ctx, string(op), err)
	}
	return changed, nil
}
