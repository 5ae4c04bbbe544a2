package databases

import (
	"database/sql"
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
)

// clockToken is a token from a server's clock.
const clockToken = 1_800_000_000_000_001

// smallColumns writes a token from a server's clock to columns that would clamp, cut or round it.
func (d database) smallColumns(t *testing.T, db *sql.DB) {
	const token = clockToken
	conn, err := db.Conn(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	exec := func(query string, args ...any) {
		_, err := conn.ExecContext(t.Context(), fmt.Sprintf(query, args...))
		require.NoError(t, err)
	}
	exec("CREATE SCHEMA small")
	types, widen := []string{"INTEGER", "REAL", "NUMERIC(10)", "small.token"}, "ALTER TABLE %s ALTER COLUMN fence TYPE BIGINT"
	if d.dialect == fence.MySQL {
		types, widen = []string{"INT", "INT UNSIGNED", "FLOAT", "DECIMAL", "VARCHAR(10)"}, "ALTER TABLE %s MODIFY fence BIGINT"
		exec("SET SESSION sql_mode = ''")
		defer exec("SET SESSION sql_mode = DEFAULT")
	} else {
		exec("CREATE DOMAIN small.token AS REAL")
	}
	for i, columnType := range types {
		name := fmt.Sprint("small.t", i)
		exec("CREATE TABLE %s (id INTEGER PRIMARY KEY, stock INTEGER, fence %s)", name, columnType)
		table, err := fence.NewTable(d.dialect, fence.Names{Table: name, Key: "id", Fence: "fence"})
		require.NoError(t, err)
		require.NoError(t, table.Put(t.Context(), conn, 5, 1, fence.Set("stock", 1)), "a token of Redisson fits into %s", columnType)
		for _, err := range []error{
			table.Update(t.Context(), conn, token, 1, fence.Set("stock", 2)), table.Claim(t.Context(), conn, token, 1), table.Put(t.Context(), conn, token, 2),
		} {
			require.ErrorIs(t, err, holdfast.ErrInvalid, columnType)
			require.ErrorContains(t, err, "BIGINT")
		}
		var rows, stock int
		require.NoError(t, conn.QueryRowContext(t.Context(), "SELECT count(*), max(stock) FROM "+name).Scan(&rows, &stock))
		require.Equal(t, [2]int{1, 1}, [2]int{rows, stock}, "nothing was written")

		exec(widen, name)
		require.NoError(t, table.Update(t.Context(), conn, token, 1, fence.Set("stock", 2)))
		requireStale(t, table.Update(t.Context(), conn, token-1, 1, fence.Set("stock", 3)), token-1, token)
	}
}

// A view can rename the fence column, and its definition doesn't name the type.
func (s server) smallColumnsOfViews(t *testing.T) {
	fits := map[string]bool{"INTEGER": false, "FLOAT(24)": false, "NUMERIC(10)": false, "BIGINT": true, "NUMERIC(16)": true}
	if s.dialect == fence.MySQL {
		maps.Copy(fits, map[string]bool{"INT UNSIGNED": false, "VARCHAR(15)": false, "VARCHAR(16)": true, "TEXT": true})
	}
	for columnType, isWide := range fits {
		t.Run(columnType, func(t *testing.T) {
			b := s.bank(t)
			b.execute(t, `CREATE TABLE $.base (id INTEGER PRIMARY KEY, token `+columnType+`)`,
				`CREATE VIEW $.renamed AS SELECT id, token AS fence FROM $.base`)
			view, db := b.fenced(t, "renamed"), s.pool(t, s.db)
			require.NoError(t, view.Put(t.Context(), db, 5, 1), "a token of Redisson fits")
			err := view.Claim(t.Context(), db, clockToken, 1)
			if isWide {
				require.NoError(t, err)
				requireStale(t, view.Claim(t.Context(), db, clockToken-1, 1), clockToken-1, clockToken)
				return
			}
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.Equal(t, 5, b.number(t, s.db, `SELECT token FROM $.base`), "nothing was written")
		})
	}
}

// SHOW CREATE TABLE is denied to a user who has privileges only on columns.
func (s server) smallColumnWithColumnPrivileges(t *testing.T) {
	b := s.bank(t)
	b.execute(t, `ALTER TABLE $.accounts MODIFY fence FLOAT`, `CREATE USER $@localhost`,
		`GRANT SELECT (id, fence), UPDATE (fence) ON $.accounts TO $@localhost`)
	narrow := s.connectAs(t, b.schema)
	for _, db := range []fence.DB{s.pool(t, narrow), s.begin(t, narrow, sql.LevelDefault)} {
		accounts := b.fenced(t, "accounts")
		require.NoError(t, accounts.Claim(t.Context(), db, 5, 1))
		require.ErrorIs(t, accounts.Claim(t.Context(), db, clockToken, 1), holdfast.ErrInvalid)
	}
}

// Settings of the session change how SHOW CREATE TABLE prints a column, and other text in it can look like one.
func (s server) columnIsFoundInAnyQuoting(t *testing.T) {
	b := s.bank(t)
	b.execute(t, "CREATE TABLE $.odd (id INT PRIMARY KEY COMMENT '\n  `fence` bigint', `fence bigint` BIGINT, fence2 BIGINT, FENCE INT COMMENT 'not unsigned')")
	for _, setting := range []string{"sql_mode = ''", "sql_mode = 'ANSI'", "sql_mode = '', sql_quote_show_create = 0"} {
		conn, err := s.connectAs(t, "root").Conn(t.Context())
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, conn.Close()) })
		_, err = conn.ExecContext(t.Context(), "SET "+setting)
		require.NoError(t, err)
		odd := b.fenced(t, "odd")
		require.NoError(t, odd.Put(t.Context(), conn, 1<<31-1, 1), setting)
		require.ErrorIs(t, odd.Put(t.Context(), conn, 1<<31, 1), holdfast.ErrInvalid, setting)
	}
}
