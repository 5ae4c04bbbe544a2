package databases

import (
	"context"
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
)

func (x table) execute(t *testing.T, statements ...string) {
	t.Helper()
	for _, s := range statements {
		_, err := x.db.ExecContext(t.Context(), x.text(s))
		require.NoError(t, err)
	}
}

// A trigger that diverts the write to another table runs once per call, although no row changes.
func (s server) divertingTrigger(t *testing.T) {
	d, db := s.database, s.db
	x := s.tableOnPool(t, "diverted", "")
	drop := `DROP SCHEMA diverted`
	if d.dialect == fence.Postgres {
		drop += ` CASCADE`
	}
	defer x.execute(t, drop)
	x.execute(t, `INSERT INTO TABLE (id, stock, fence) VALUES ('a', 100, 1)`)
	_, err := db.ExecContext(t.Context(), `CREATE TABLE diverted.ledger (n INTEGER)`)
	require.NoError(t, err)
	const record = `INSERT INTO diverted.ledger VALUES (1);`
	if d.dialect == fence.MySQL {
		x.execute(t, `CREATE TRIGGER diverted.u BEFORE UPDATE ON TABLE FOR EACH ROW
			BEGIN `+record+` SET NEW.stock = OLD.stock, NEW.fence = OLD.fence; END`)
	} else {
		x.execute(t, `CREATE FUNCTION diverted.f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN `+record+` RETURN NULL; END'`,
			`CREATE TRIGGER u BEFORE UPDATE ON TABLE FOR EACH ROW EXECUTE FUNCTION diverted.f()`)
	}
	conn, err := db.Conn(t.Context()) // unlike a pool, it could be in a transaction
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	for i, via := range []fence.DB{x.via, x.via, conn} {
		token := int64(i + 1)
		err := x.Update(t.Context(), via, token, "a", fence.Expr("stock", "stock - 10"))
		var runs int64
		require.NoError(t, db.QueryRowContext(t.Context(), `SELECT count(*) FROM diverted.ledger`).Scan(&runs))
		require.Equal(t, token, runs)
		if d.dialect == fence.MySQL && token == 1 { // looks like a write of the values that the row has
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, holdfast.ErrUncertain)
		}
	}
}

// afterWrite calls then once, after the first write.
type afterWrite struct {
	fence.DB
	then func()
}

func (a *afterWrite) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	res, err := a.DB.ExecContext(ctx, query, args...)
	a.then()
	a.then = func() {}
	return res, err
}

func insertedDuringUpdate(t *testing.T, x table) {
	for id, seen := range map[string]string{"unfenced": "NULL", "same token": "1"} {
		racing := &afterWrite{x.via, func() { x.execute(t, `INSERT INTO TABLE (id, stock, fence) VALUES ('`+id+`', 100, `+seen+`)`) }}
		require.NoError(t, x.Update(t.Context(), racing, 1, id, fence.Expr("stock", "stock - 10")))
		require.Equal(t, 90, x.stock(t, id))
	}
}

func (d database) misspeltNames(t *testing.T, db *sql.DB) {
	ctx := t.Context()
	d.table(t, db, "names", "holder").execute(t, `INSERT INTO TABLE (id) VALUES ('a')`)
	for _, n := range []fence.Names{
		{Table: "names.typo", Key: "id", Fence: "fence", Holder: "holder"},
		{Table: "names.order", Key: "typo", Fence: "fence", Holder: "holder"},
		{Table: "names.order", Key: "id", Fence: "typo", Holder: "holder"},
		{Table: "names.order", Key: "id", Fence: "fence", Holder: "typo"},
	} {
		x, err := fence.NewTable(d.dialect, n)
		require.NoError(t, err)
		_, err = x.Seen(ctx, db, "a")
		for _, err := range []error{err, x.By("me").Claim(ctx, db, 1, "a"), x.By("me").Put(ctx, db, 1, "a")} {
			require.ErrorContains(t, err, "typo", "%+v", n)
			require.NotErrorIs(t, err, fence.ErrNoRow, "%+v", n)
		}
	}
}
