package databases

import (
	"database/sql"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/fence"
)

// table is a fenced table whose names are SQL keywords.
type table struct {
	*fence.Table
	db   *sql.DB
	via  fence.DB                  // for the calls of Table
	text func(query string) string // translates to the database's dialect
}

func (d database) table(t *testing.T, db *sql.DB, schema, holder string) table {
	t.Helper()
	text := func(query string) string { return query }
	if d.dialect == fence.MySQL {
		text = func(query string) string { return strings.ReplaceAll(query, `"`, "`") }
	}
	for _, query := range []string{
		`CREATE SCHEMA ` + schema,
		`CREATE TABLE ` + schema + `."order" (id VARCHAR(20) PRIMARY KEY, stock INTEGER, "group" VARCHAR(20) NOT NULL DEFAULT '', fence BIGINT, holder VARCHAR(100))`,
	} {
		_, err := db.ExecContext(t.Context(), text(query))
		require.NoError(t, err)
	}
	ft, err := fence.NewTable(d.dialect, fence.Names{Table: schema + ".order", Key: "id", Fence: "fence", Holder: holder})
	require.NoError(t, err)
	return table{ft, db, db, func(query string) string { return text(strings.ReplaceAll(query, "TABLE", schema+`."order"`)) }}
}

func (x table) stock(t *testing.T, id string) (stock int) {
	t.Helper()
	require.NoError(t, x.db.QueryRowContext(t.Context(), x.text(`SELECT stock FROM TABLE WHERE id = '`+id+`'`)).Scan(&stock))
	return stock
}

func requireStale(t *testing.T, err error, token, seen int64) {
	t.Helper()
	var stale *fence.StaleError
	require.ErrorAs(t, err, &stale)
	require.Equal(t, &fence.StaleError{Token: token, Seen: seen}, stale)
}

func TestFence(t *testing.T) {
	for _, d := range databases {
		home := d.home(t)
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			s := d.start(t, home)
			db := s.db
			t.Run("Transaction", func(t *testing.T) { transaction(t, d.table(t, db, "c", "")) })
			t.Run("SmallColumns", func(t *testing.T) { d.smallColumns(t, db) })
			t.Run("MisspeltNames", func(t *testing.T) { d.misspeltNames(t, db) })
			t.Run("WrappedPreparedStatements", s.wrappedPreparedStatements)
			if d.dialect == fence.Postgres {
				t.Run("Pgx", func(t *testing.T) { d.withPgx(t, db) })
			} else {
				t.Run("ColumnIsFoundInAnyQuoting", s.columnIsFoundInAnyQuoting)
			}
			if d.name == "mariadb" {
				t.Run("SnapshotIsolationFailsOnlyOnConflict", s.snapshotIsolationFailsOnlyOnConflict)
			}
			for name, library := range libraries {
				s.library = library
				t.Run(name, s.throughLibrary)
			}
		})
	}
}

// throughLibrary runs the tests that call package fence through the server's library.
func (s server) throughLibrary(t *testing.T) {
	t.Run("Tokens", func(t *testing.T) { tokens(t, s.tableOnPool(t, newSchema(), "")) })
	t.Run("Holders", func(t *testing.T) { holders(t, s.tableOnPool(t, newSchema(), "holder")) })
	t.Run("AtOnce", func(t *testing.T) { atOnce(t, s.tableOnPool(t, newSchema(), "")) })
	t.Run("InsertedDuringUpdate", func(t *testing.T) { insertedDuringUpdate(t, s.tableOnPool(t, newSchema(), "")) })
	t.Run("DivertingTrigger", s.divertingTrigger)
	t.Run("MissingTableIsReported", s.missingTableIsReported)
	t.Run("SmallColumnsOfViews", s.smallColumnsOfViews)
	t.Run("SeesEarlierHoldersCommit", s.seesEarlierHoldersCommit)
	t.Run("TriggerRunsOnceInTransaction", s.triggerRunsOnceInTransaction)
	t.Run("InsertedDuringTransaction", s.insertedDuringTransaction)
	if s.dialect == fence.Postgres {
		t.Run("RepeatableReadFailsOnlyOnConflict", s.repeatableReadFailsOnlyOnConflict)
		t.Run("HiddenCatalogAbortsNothing", s.hiddenCatalogAbortsNothing)
		t.Run("ForbiddenSchemaIsReported", s.forbiddenSchemaIsReported)
	} else {
		t.Run("UnchangedRowOpensNoSnapshot", s.unchangedRowOpensNoSnapshot)
		t.Run("SmallColumnWithColumnPrivileges", s.smallColumnWithColumnPrivileges)
		t.Run("DeadlockIsReported", s.deadlockIsReported)
	}
}

// tableOnPool returns a table whose calls go through the server's library.
func (s server) tableOnPool(t *testing.T, schema, holder string) table {
	t.Helper()
	x := s.table(t, s.db, schema, holder)
	x.via = s.pool(t, s.db)
	return x
}

func tokens(t *testing.T, x table) {
	ctx := t.Context()
	require.ErrorIs(t, x.Update(ctx, x.via, 5, "a", fence.Set("stock", 1)), fence.ErrNoRow)
	require.NoError(t, x.Put(ctx, x.via, 5, "a", fence.Set("stock", 10), fence.Set("group", "x")))
	for range 2 { // the second time nothing changes
		require.NoError(t, x.Put(ctx, x.via, 5, "a", fence.Set("stock", 10)))
		require.NoError(t, x.Update(ctx, x.via, 5, "a", fence.Set("stock", 10)))
		require.NoError(t, x.Claim(ctx, x.via, 5, "a"))
	}
	requireStale(t, x.Put(ctx, x.via, 4, "a", fence.Set("stock", 0)), 4, 5)
	requireStale(t, x.Update(ctx, x.via, 4, "a", fence.Set("stock", 10)), 4, 5)
	require.NoError(t, x.Update(ctx, x.via, 6, "a", fence.Expr("stock", "stock - ? - ?", 4, 2), fence.Set("group", "y")))
	requireStale(t, x.Update(ctx, x.via, 5, "a", fence.Expr("stock", "stock - ?", 1)), 5, 6)
	require.Equal(t, 4, x.stock(t, "a"))
	seen, err := x.Seen(ctx, x.via, "a")
	require.NoError(t, err)
	require.EqualValues(t, 6, seen)

	_, err = x.db.ExecContext(ctx, x.text(`INSERT INTO TABLE (id, stock) VALUES ('old', 1)`)) // before there were fences: NULL
	require.NoError(t, err)
	require.NoError(t, x.Update(ctx, x.via, 1, "old", fence.Set("stock", 1)))
	require.Error(t, x.Put(ctx, x.via, 1, "bad", fence.Set("group", nil)))
}

func holders(t *testing.T, x table) {
	ctx := t.Context()
	a, b := x.By("a"), x.By("b")
	for id, write := range map[string]func(ft *fence.Table, token int64) error{
		"put": func(ft *fence.Table, token int64) error {
			return ft.Put(ctx, x.via, token, "put", fence.Set("stock", token))
		},
		"update": func(ft *fence.Table, token int64) error {
			return ft.Update(ctx, x.via, token, "update", fence.Set("stock", token))
		},
	} {
		if id == "update" {
			_, err := x.db.ExecContext(ctx, x.text(`INSERT INTO TABLE (id) VALUES ('update')`))
			require.NoError(t, err)
		}
		require.NoError(t, write(a, 5))
		require.NoError(t, write(a, 5))
		requireStale(t, write(b, 5), 5, 5)
		requireStale(t, write(b, 4), 4, 5)
		require.NoError(t, write(b, 6))
		requireStale(t, write(a, 6), 6, 6)
		require.Equal(t, 6, x.stock(t, id))
	}
}

// A transaction that reads from an older snapshot still finds out why its write was rejected.
func transaction(t *testing.T, x table) {
	ctx := t.Context()
	require.NoError(t, x.Put(ctx, x.via, 1, "a", fence.Set("stock", 10)))
	tx, err := x.db.BeginTx(ctx, nil)
	require.NoError(t, err)
	seen, err := x.Seen(ctx, tx, "a")
	require.NoError(t, err)
	require.EqualValues(t, 1, seen)
	require.NoError(t, x.Put(ctx, tx, 5, "b", fence.Set("stock", 5)))
	require.NoError(t, x.Claim(ctx, x.via, 9, "a")) // a newer holder
	requireStale(t, x.Update(ctx, tx, 5, "a", fence.Set("stock", 5)), 5, 9)
	require.NoError(t, tx.Rollback())
	require.Equal(t, 10, x.stock(t, "a"))
	_, err = x.Seen(ctx, x.via, "b")
	require.ErrorIs(t, err, fence.ErrNoRow)
}

// When many insert the same row concurrently, the largest token wins.
func atOnce(t *testing.T, x table) {
	const writers = 20
	var all sync.WaitGroup
	for token := range int64(writers) {
		all.Go(func() {
			err := x.Put(t.Context(), x.via, token+1, "a", fence.Set("stock", token+1))
			if err != nil && !errors.Is(err, fence.ErrStale) {
				t.Error(err)
			}
		})
	}
	all.Wait()
	require.Equal(t, writers, x.stock(t, "a"))
}
