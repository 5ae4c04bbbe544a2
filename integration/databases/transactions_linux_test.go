package databases

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// bank is a schema with the fenced account 1, views of the accounts, and an empty ledger. In its statements, $ is the schema.
type bank struct {
	server
	schema string
}

var schemas atomic.Int64

func newSchema() string { return fmt.Sprint("schema", schemas.Add(1)) }

func (s server) bank(t *testing.T) bank {
	t.Helper()
	b := bank{s, newSchema()}
	b.execute(t, `CREATE SCHEMA $`,
		`CREATE TABLE $.accounts (id INTEGER PRIMARY KEY, balance INTEGER, fence BIGINT)`,
		`CREATE TABLE $.ledger (amount INTEGER)`,
		`CREATE TABLE $.branches (id INTEGER)`,
		`CREATE VIEW $.simple AS SELECT * FROM $.accounts`,
		`CREATE VIEW $.filtered AS SELECT * FROM $.accounts WHERE (SELECT count(*) FROM $.branches) = 0`,
		`INSERT INTO $.accounts VALUES (1, 0, 1)`)
	return b
}

func (b bank) text(query string) string { return strings.ReplaceAll(query, "$", b.schema) }

func (b bank) execute(t *testing.T, statements ...string) {
	t.Helper()
	b.executeIn(t, b.db, statements...)
}

func (b bank) executeIn(t *testing.T, db fence.DB, statements ...string) {
	t.Helper()
	for _, s := range statements {
		_, err := db.ExecContext(t.Context(), b.text(s))
		require.NoError(t, err, s)
	}
}

func (b bank) number(t *testing.T, db fence.DB, query string) (n int) {
	t.Helper()
	require.NoError(t, db.QueryRowContext(t.Context(), b.text(query)).Scan(&n))
	return n
}

func (b bank) sumOfLedger(t *testing.T, db fence.DB) int {
	t.Helper()
	return b.number(t, db, `SELECT coalesce(sum(amount), 0) FROM $.ledger`)
}

// fenced returns a Table that hasn't written yet.
func (b bank) fenced(t *testing.T, name string) *fence.Table {
	t.Helper()
	table, err := fence.NewTable(b.dialect, fence.Names{Table: b.schema + "." + name, Key: "id", Fence: "fence"})
	require.NoError(t, err)
	return table
}

// afterEarlierHolder runs write while an earlier holder has locked account 1. When write blocks, that holder commits
// 100 to the ledger.
func (b bank) afterEarlierHolder(t *testing.T, write func() error) error {
	t.Helper()
	earlier := b.begin(t, b.db, sql.LevelDefault)
	b.executeIn(t, earlier, `UPDATE $.accounts SET fence = 2 WHERE id = 1`, `INSERT INTO $.ledger VALUES (100)`)
	done := make(chan error, 1)
	go func() { done <- write() }()
	redistest.Eventually(t, func() bool { return b.rowLockWaits(t) > 0 || len(done) > 0 }, "the write doesn't wait for the row")
	require.NoError(t, earlier.Commit())
	return redistest.Receive(t, done, "the write")
}

func (b bank) rowLockWaits(t *testing.T) (n int) {
	t.Helper()
	if b.dialect == fence.Postgres {
		return b.number(t, b.db, `SELECT count(*) FROM pg_locks WHERE NOT granted`)
	}
	require.NoError(t, b.db.QueryRowContext(t.Context(), `SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'`).Scan(new(string), &n))
	return n
}

// writes are the calls that write account 1. The balance stays 0.
var writes = map[string]func(ctx context.Context, table *fence.Table, db fence.DB, token int64) error{
	"Claim": func(ctx context.Context, table *fence.Table, db fence.DB, token int64) error {
		return table.Claim(ctx, db, token, 1)
	},
	"Update": func(ctx context.Context, table *fence.Table, db fence.DB, token int64) error {
		return table.Update(ctx, db, token, 1, fence.Set("balance", 0))
	},
	"Put": func(ctx context.Context, table *fence.Table, db fence.DB, token int64) error {
		return table.Put(ctx, db, token, 1, fence.Set("balance", 0))
	},
}

// A transaction that has waited for the row reads what the earlier holder committed.
func (s server) seesEarlierHoldersCommit(t *testing.T) {
	for _, name := range []string{"accounts", "simple", "filtered"} {
		for call, write := range writes {
			t.Run(name+"/"+call, func(t *testing.T) {
				b := s.bank(t)
				table, tx := b.fenced(t, name), s.begin(t, s.db, sql.LevelDefault)
				require.NoError(t, b.afterEarlierHolder(t, func() error { return write(t.Context(), table, tx, clockToken) }))
				require.Equal(t, 100, b.sumOfLedger(t, tx))
				require.NoError(t, tx.Commit())
			})
		}
	}
}

// MySQL doesn't count a row whose values stay the same. Finding that out must not open the snapshot, because the
// transaction may go on to wait for another row.
func (s server) unchangedRowOpensNoSnapshot(t *testing.T) {
	for _, name := range []string{"accounts", "simple"} {
		for call, write := range writes {
			t.Run(name+"/"+call, func(t *testing.T) {
				b := s.bank(t)
				table, tx := b.fenced(t, name), s.begin(t, s.db, sql.LevelRepeatableRead)
				require.NoError(t, write(t.Context(), table, s.db, clockToken))
				require.NoError(t, write(t.Context(), table, tx, clockToken))
				b.execute(t, `INSERT INTO $.ledger VALUES (100)`)
				require.Equal(t, 100, b.sumOfLedger(t, tx))
				require.NoError(t, tx.Commit())
			})
		}
	}
}

// divertToLedger adds a trigger that inserts 1 into the ledger in place of each update of an account.
func (b bank) divertToLedger(t *testing.T) {
	t.Helper()
	if b.dialect == fence.MySQL {
		b.execute(t, `CREATE TRIGGER $.u BEFORE UPDATE ON $.accounts FOR EACH ROW
			BEGIN INSERT INTO $.ledger VALUES (1); SET NEW.balance = OLD.balance, NEW.fence = OLD.fence; END`)
		return
	}
	b.execute(t, `CREATE FUNCTION $.f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO $.ledger VALUES (1); RETURN NULL; END'`,
		`CREATE TRIGGER u BEFORE UPDATE ON $.accounts FOR EACH ROW EXECUTE FUNCTION $.f()`)
}

// A diverted write takes effect once, and the transaction keeps its own writes and savepoints.
func (s server) triggerRunsOnceInTransaction(t *testing.T) {
	for _, name := range []string{"accounts", "simple"} {
		t.Run(name, func(t *testing.T) {
			b := s.bank(t)
			b.divertToLedger(t)
			table, tx := b.fenced(t, name), s.begin(t, s.db, sql.LevelRepeatableRead)
			b.executeIn(t, unprepared(tx), `SAVEPOINT own`, `INSERT INTO $.ledger VALUES (100)`)
			for token := 1; token <= 2; token++ {
				err := table.Update(t.Context(), tx, int64(token), 1, fence.Expr("balance", "balance - 10"))
				require.Equal(t, 100+token, b.sumOfLedger(t, tx))
				if s.dialect == fence.MySQL && token == 1 { // looks like a write of the values that the row has
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, holdfast.ErrUncertain)
				}
			}
			b.executeIn(t, unprepared(tx), `RELEASE SAVEPOINT own`)
			require.NoError(t, tx.Commit())
			require.Equal(t, 102, b.sumOfLedger(t, s.db))
		})
	}
}

// Under READ COMMITTED, an update of a missing row doesn't block its insertion.
func (s server) insertedDuringTransaction(t *testing.T) {
	for _, seen := range []string{"NULL", "1"} {
		b := s.bank(t)
		tx := s.begin(t, s.db, sql.LevelReadCommitted)
		racing := &afterWrite{tx, func() { b.execute(t, `INSERT INTO $.accounts VALUES (2, 100, `+seen+`)`) }}
		require.NoError(t, b.fenced(t, "accounts").Update(t.Context(), racing, 1, 2, fence.Expr("balance", "balance - 10")))
		require.NoError(t, tx.Commit())
		require.Equal(t, 90, b.number(t, s.db, `SELECT balance FROM $.accounts WHERE id = 2`))
	}
}

// A deadlock rolls back a transaction of MySQL. If the check of the column hid it, the write would commit by itself.
func (s server) deadlockIsReported(t *testing.T) {
	require.ErrorContains(t, s.bank(t).claimInDeadlock(t, s.begin(t, s.db, sql.LevelRepeatableRead)), "Deadlock")
}

// claimInDeadlock returns the error of a first write whose check of the column deadlocks with a migration.
func (b bank) claimInDeadlock(t *testing.T, tx fence.DB) error {
	t.Helper()
	b.executeIn(t, tx, `INSERT INTO $.ledger VALUES (100)`)
	done := make(chan error, 1)
	go func() { // locks the names in their order, so it holds accounts while it waits for ledger
		_, err := b.db.ExecContext(t.Context(), b.text(`DROP TABLE $.accounts, $.ledger`))
		done <- err
	}()
	redistest.Eventually(t, func() bool {
		return b.number(t, b.db, `SELECT count(*) FROM information_schema.processlist WHERE state = 'Waiting for table metadata lock'`) > 0
	}, "the migration doesn't wait for the transaction")
	err := b.fenced(t, "simple").Claim(t.Context(), tx, clockToken, 1)
	require.NoError(t, redistest.Receive(t, done, "the migration"))
	return err
}

// Postgres takes the snapshot before a write waits. It fails the transaction rather than let it miss the earlier holder's commit.
func (s server) repeatableReadFailsOnlyOnConflict(t *testing.T) {
	for call, write := range writes {
		t.Run(call, func(t *testing.T) {
			b := s.bank(t)
			table, tx := b.fenced(t, "accounts"), s.begin(t, s.db, sql.LevelRepeatableRead)
			require.ErrorContains(t, b.afterEarlierHolder(t, func() error { return write(t.Context(), table, tx, clockToken) }), "SQLSTATE 40001")

			retry := s.begin(t, s.db, sql.LevelRepeatableRead)
			require.NoError(t, write(t.Context(), b.fenced(t, "accounts"), retry, clockToken))
			require.Equal(t, 100, b.sumOfLedger(t, retry))
			require.NoError(t, retry.Commit())
		})
	}
}

// With innodb_snapshot_isolation, MariaDB fails a write to a row that has changed since the transaction's snapshot.
func (s server) snapshotIsolationFailsOnlyOnConflict(t *testing.T) {
	begin := func(t *testing.T) txDB {
		db := s.connectAs(t, "root")
		_, err := db.ExecContext(t.Context(), `SET SESSION innodb_snapshot_isolation = ON`) // on the pool's only connection
		require.NoError(t, err)
		return s.begin(t, db, sql.LevelRepeatableRead)
	}
	for call, write := range writes {
		t.Run(call, func(t *testing.T) {
			b := s.bank(t)
			table, tx := b.fenced(t, "accounts"), begin(t)
			require.NoError(t, b.afterEarlierHolder(t, func() error { return write(t.Context(), table, tx, clockToken) }), "there is no snapshot yet")
			require.NoError(t, tx.Commit())

			tx = begin(t)
			require.Equal(t, 100, b.sumOfLedger(t, tx)) // opens the snapshot
			require.NoError(t, table.Claim(t.Context(), s.db, clockToken+1, 1))
			require.ErrorContains(t, write(t.Context(), table, tx, clockToken), "Error 1020")
			requireStale(t, write(t.Context(), table, begin(t), clockToken), clockToken, clockToken+1)
		})
	}
}

// In Postgres, a statement that is denied aborts the transaction.
func (s server) hiddenCatalogAbortsNothing(t *testing.T) {
	for _, privilege := range []string{
		"SELECT ON pg_attribute", "SELECT ON pg_type", "SELECT ON pg_class", "SELECT ON pg_trigger",
		"EXECUTE ON FUNCTION format_type", "EXECUTE ON FUNCTION to_regclass", "USAGE ON SCHEMA pg_catalog",
	} {
		t.Run(privilege, func(t *testing.T) {
			b := s.bank(t)
			b.execute(t, `CREATE ROLE $ LOGIN`, `GRANT USAGE ON SCHEMA $ TO $`, `GRANT ALL ON ALL TABLES IN SCHEMA $ TO $`,
				`REVOKE `+privilege+` FROM PUBLIC`)
			defer b.execute(t, `GRANT `+privilege+` TO PUBLIC`)
			db := s.connectAs(t, b.schema)
			for call, write := range writes {
				tx := s.begin(t, db, sql.LevelRepeatableRead)
				require.NoError(t, write(t.Context(), b.fenced(t, "accounts"), tx, clockToken), call)
				require.NoError(t, tx.Commit(), call)
			}

			b.divertToLedger(t)
			tx := s.begin(t, db, sql.LevelRepeatableRead)
			require.ErrorIs(t, b.fenced(t, "accounts").Claim(t.Context(), tx, clockToken, 1), holdfast.ErrUncertain)
			require.NoError(t, tx.Commit())
			require.Equal(t, 1, b.sumOfLedger(t, s.db))
		})
	}
}

// The error is the write's own, and not that the transaction was already aborted.
func (s server) forbiddenSchemaIsReported(t *testing.T) {
	b := s.bank(t)
	b.execute(t, `CREATE ROLE $ LOGIN`)
	tx := s.begin(t, s.connectAs(t, b.schema), sql.LevelDefault)
	require.ErrorContains(t, b.fenced(t, "accounts").Claim(t.Context(), tx, clockToken, 1), "permission denied for schema")
}
