package databases

import (
	"context"
	"database/sql"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/fence"
)

// nativePool returns a pool of pgx for the server of db.
func nativePool(t *testing.T, db *sql.DB, mode pgx.QueryExecMode) *pgxpool.Pool {
	t.Helper()
	conn, err := db.Conn(t.Context())
	require.NoError(t, err)
	defer conn.Close()
	var config *pgxpool.Config
	require.NoError(t, conn.Raw(func(c any) (err error) {
		config, err = pgxpool.ParseConfig(c.(*stdlib.Conn).Conn().Config().ConnString())
		return err
	}))
	config.ConnConfig.DefaultQueryExecMode = mode
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return pool
}

func (d database) withPgx(t *testing.T, db *sql.DB) {
	// The simple protocol is what PgBouncer needs.
	for name, mode := range map[string]pgx.QueryExecMode{"prepared": pgx.QueryExecModeCacheStatement, "simple": pgx.QueryExecModeSimpleProtocol} {
		pool := nativePool(t, db, mode)
		onPool := func(schema, holder string) table {
			x := d.table(t, db, name+schema, holder)
			x.via = fence.Pgx(pool)
			return x
		}
		t.Run(name+"/Tokens", func(t *testing.T) { tokens(t, onPool("a", "")) })
		t.Run(name+"/Holders", func(t *testing.T) { holders(t, onPool("b", "holder")) })
		t.Run(name+"/AtOnce", func(t *testing.T) { atOnce(t, onPool("c", "")) })
		t.Run(name+"/InsertedDuringUpdate", func(t *testing.T) { insertedDuringUpdate(t, onPool("d", "")) })
		t.Run(name+"/Transaction", func(t *testing.T) { pgxTransaction(t, onPool("e", ""), pool) })
		t.Run(name+"/Errors", func(t *testing.T) { pgxErrors(t, onPool("f", "")) })
		require.Zero(t, pool.Stat().AcquiredConns())
	}
}

// If the second row is stale, the rollback undoes the write to the first.
func pgxTransaction(t *testing.T, x table, pool *pgxpool.Pool) {
	ctx := t.Context()
	require.NoError(t, x.Put(ctx, x.via, 1, "a", fence.Set("stock", 10)))
	require.NoError(t, x.Put(ctx, x.via, 7, "b", fence.Set("stock", 10)))
	move := func(tokenOfB int64) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := x.Update(ctx, fence.Pgx(tx), 2, "a", fence.Expr("stock", "stock - ?", 3)); err != nil {
				return err
			}
			seen, err := x.Seen(ctx, fence.Pgx(tx), "a")
			require.NoError(t, err)
			require.EqualValues(t, 2, seen)
			return x.Update(ctx, fence.Pgx(tx), tokenOfB, "b", fence.Expr("stock", "stock + ?", 3))
		})
	}
	requireStale(t, move(6), 6, 7)
	require.Equal(t, []int{10, 10}, []int{x.stock(t, "a"), x.stock(t, "b")})
	require.NoError(t, move(8))
	require.Equal(t, []int{7, 13}, []int{x.stock(t, "a"), x.stock(t, "b")})
}

func pgxErrors(t *testing.T, x table) {
	missing, err := fence.NewTable(fence.Postgres, fence.Names{Table: "typo", Key: "id", Fence: "fence"})
	require.NoError(t, err)
	_, err = missing.Seen(t.Context(), x.via, "a")
	require.ErrorAs(t, err, new(*pgconn.PgError))
	require.ErrorAs(t, missing.Claim(t.Context(), x.via, 1, "a"), new(*pgconn.PgError))
	_, err = x.Seen(t.Context(), x.via, "a")
	require.ErrorIs(t, err, fence.ErrNoRow)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = x.Seen(canceled, x.via, "a")
	require.ErrorIs(t, err, context.Canceled)
}
