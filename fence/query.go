package fence

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
)

// gormWrappers maps each type with which GORM prepares every statement to its exported field that doesn't.
var gormWrappers = map[string]string{"*gorm.PreparedStmtDB": "ConnPool", "*gorm.PreparedStmtTX": "Tx"}

// unprepared returns the pool or transaction below GORM's prepared statements, or else db. MySQL can't prepare a savepoint,
// and GORM drops the error of a query that it can't prepare. This function uses reflection, because the module doesn't import GORM.
func unprepared(db DB) DB {
	if field, isWrapper := gormWrappers[reflect.TypeOf(db).String()]; isWrapper {
		if inner, ok := reflect.TypeAssert[DB](reflect.ValueOf(db).Elem().FieldByName(field)); ok {
			return unprepared(inner)
		}
	}
	return db
}

// errEmptyRow stands for an error that the DB has dropped.
var errEmptyRow = errors.New("the query failed, and the DB returned an empty sql.Row without the error; with GORM, pass its ConnPool without a wrapper")

// scan runs a query and scans its first row. Every query goes through it, because Scan panics on an empty sql.Row.
func (s *statement) scan(ctx context.Context, db DB, dest ...any) error {
	row := unprepared(db).QueryRowContext(ctx, s.query.String(), s.args...)
	if *row == (sql.Row{}) {
		return errEmptyRow
	}
	return row.Scan(dest...)
}
