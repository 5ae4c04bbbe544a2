package fence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
)

// Pgx returns a [DB] for a pgx.Tx, a *pgxpool.Pool, a *pgxpool.Conn or a *pgx.Conn of github.com/jackc/pgx/v5:
//
//	err := accounts.Update(ctx, fence.Pgx(tx), hold.Token(), 42, fence.Set("balance", balance))
//
// Go infers the type arguments. They stand for the types of pgx, which this module doesn't import. Arguments reach pgx
// unchanged, and errors wrap those of pgx.
func Pgx[Tag interface{ RowsAffected() int64 }, Rows pgxRows](db interface {
	Exec(ctx context.Context, query string, args ...any) (Tag, error)
	Query(ctx context.Context, query string, args ...any) (Rows, error)
},
) DB {
	return pgxDB{
		exec: func(ctx context.Context, query string, args []any) (sql.Result, error) {
			tag, err := db.Exec(ctx, query, args...)
			if err != nil {
				return nil, err
			}
			return driver.RowsAffected(tag.RowsAffected()), nil
		},
		query: func(ctx context.Context, query string, args []any) (pgxRows, error) {
			return db.Query(ctx, query, args...)
		},
	}
}

// pgxRows is the part of pgx.Rows that Pgx needs.
type pgxRows interface {
	Next() bool
	Values() ([]any, error)
	Err() error
	Close()
}

type pgxDB struct {
	exec  func(ctx context.Context, query string, args []any) (sql.Result, error)
	query func(ctx context.Context, query string, args []any) (pgxRows, error)
}

// ExecContext implements DB.
func (db pgxDB) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	return db.exec(ctx, query, args)
}

// QueryRowContext implements DB. Only database/sql can make a sql.Row, so the result takes a detour through it.
func (db pgxDB) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	detour := sql.OpenDB(firstRow(db.query(ctx, query, args)))
	defer detour.Close() //nolint:errcheck // its only connection stays open until Scan, and closing that can't fail
	return detour.QueryRowContext(context.WithoutCancel(ctx), query)
}

// firstRow reads the result of a query.
func firstRow(rows pgxRows, err error) *storedRow {
	if err != nil {
		return &storedRow{err: err}
	}
	row := &storedRow{}
	if rows.Next() {
		row.values, err = rows.Values()
	}
	rows.Close() // before Err, which is final only afterwards
	row.err = err
	if err == nil {
		row.err = rows.Err()
	}
	return row
}

// storedRow is a driver of database/sql that replies to one query with a result that it already has.
type storedRow struct {
	values []any // nil if there is no row left
	err    error
}

var (
	_ driver.Connector      = (*storedRow)(nil)
	_ driver.QueryerContext = (*storedRow)(nil)
)

func (r *storedRow) Connect(context.Context) (driver.Conn, error) { return r, nil }
func (r *storedRow) Open(string) (driver.Conn, error)             { return r, nil }
func (r *storedRow) Driver() driver.Driver                        { return r }
func (r *storedRow) Prepare(string) (driver.Stmt, error)          { return nil, errors.ErrUnsupported }

func (r *storedRow) Begin() (driver.Tx, error) { return nil, errors.ErrUnsupported }

func (r *storedRow) Columns() []string { return make([]string, len(r.values)) }
func (r *storedRow) Close() error      { return nil }

func (r *storedRow) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	return r, r.err
}

func (r *storedRow) Next(dest []driver.Value) (err error) {
	if r.values == nil {
		return io.EOF
	}
	for i, value := range r.values {
		dest[i], err = driver.DefaultParameterConverter.ConvertValue(value) // such as int32 and numeric
		if err != nil {
			return err
		}
	}
	r.values = nil
	return nil
}
