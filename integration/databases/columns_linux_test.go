package databases

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
)

// smallColumns writes a token from a server's clock to columns that would clamp, cut or round it.
func (d database) smallColumns(t *testing.T, db *sql.DB) {
	const token = 1_800_000_000_000_001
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
