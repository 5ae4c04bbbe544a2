package databases

import (
	"context"
	"database/sql"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
)

// txDB is a transaction of any library.
type txDB interface {
	fence.DB
	Commit() error
	Rollback() error
}

// library gives a pool of database/sql to a library, and returns what its users pass as a fence.DB.
type library func(t *testing.T, d database, db *sql.DB) (pool fence.DB, begin func(*sql.TxOptions) (txDB, error))

var libraries = map[string]library{
	"sql": func(t *testing.T, _ database, db *sql.DB) (fence.DB, func(*sql.TxOptions) (txDB, error)) {
		return db, func(o *sql.TxOptions) (txDB, error) { return db.BeginTx(context.WithoutCancel(t.Context()), o) }
	},
	"sqlx": func(t *testing.T, d database, db *sql.DB) (fence.DB, func(*sql.TxOptions) (txDB, error)) {
		x := sqlx.NewDb(db, d.driver)
		return x, func(o *sql.TxOptions) (txDB, error) { return x.BeginTxx(context.WithoutCancel(t.Context()), o) }
	},
	"gorm":          withGORM(gorm.Config{}, gorm.Session{}),
	"gorm-prepared": withGORM(gorm.Config{PrepareStmt: true}, gorm.Session{}),
	// GORM wraps the pool once for each of the two settings.
	"gorm-prepared-session": withGORM(gorm.Config{PrepareStmt: true}, gorm.Session{PrepareStmt: true}),
}

func withGORM(config gorm.Config, session gorm.Session) library {
	return func(t *testing.T, d database, db *sql.DB) (fence.DB, func(*sql.TxOptions) (txDB, error)) {
		dialector := gormmysql.New(gormmysql.Config{Conn: db})
		if d.dialect == fence.Postgres {
			dialector = gormpostgres.New(gormpostgres.Config{Conn: db})
		}
		config := config // Open modifies it
		config.Logger = logger.Discard
		g, err := gorm.Open(dialector, &config)
		require.NoError(t, err)
		g = g.Session(&session)
		return g.Statement.ConnPool, func(o *sql.TxOptions) (txDB, error) {
			tx := g.Begin(o)
			if tx.Error != nil {
				return nil, tx.Error
			}
			return tx.Session(&session).Statement.ConnPool.(txDB), nil
		}
	}
}

// pool returns db as the server's library wraps it.
func (s server) pool(t *testing.T, db *sql.DB) fence.DB {
	t.Helper()
	pool, _ := s.library(t, s.database, db)
	return pool
}

// begin starts a transaction with the server's library. It is rolled back when the test ends.
func (s server) begin(t *testing.T, db *sql.DB, level sql.IsolationLevel) txDB {
	t.Helper()
	_, begin := s.library(t, s.database, db)
	tx, err := begin(&sql.TxOptions{Isolation: level})
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := tx.Rollback(); err != nil {
			require.ErrorIs(t, err, sql.ErrTxDone)
		}
	})
	return tx
}

// A statement that can't be prepared returns the database's error.
func (s server) missingTableIsReported(t *testing.T) {
	b := s.bank(t)
	for _, open := range []func() fence.DB{
		func() fence.DB { return s.pool(t, s.db) },
		func() fence.DB { return s.begin(t, s.db, sql.LevelDefault) },
	} {
		for call, write := range writes {
			require.Regexp(t, `typo.*(doesn't|does not) exist`, write(t.Context(), b.fenced(t, "typo"), open(), clockToken), call)
		}
		_, err := b.fenced(t, "typo").Seen(t.Context(), open(), 1)
		require.Regexp(t, `typo.*(doesn't|does not) exist`, err)
	}
}

// A wrapper hides the type of GORM's pool, so each statement is prepared, and a query that fails to prepare has no error.
func (s server) wrappedPreparedStatements(t *testing.T) {
	type wrapper struct{ fence.DB }
	s.library = libraries["gorm-prepared"]
	b := s.bank(t)
	for _, db := range []fence.DB{wrapper{s.pool(t, s.db)}, wrapper{s.begin(t, s.db, sql.LevelDefault)}} {
		for call, write := range writes {
			require.NoError(t, write(t.Context(), b.fenced(t, "accounts"), db, clockToken), call)
			require.NoError(t, write(t.Context(), b.fenced(t, "accounts"), db, clockToken), "%s of the same values", call)
		}
		_, err := b.fenced(t, "typo").Seen(t.Context(), db, 1)
		require.ErrorContains(t, err, "empty sql.Row")
		require.Error(t, b.fenced(t, "typo").Claim(t.Context(), db, clockToken, 1))
	}

	b = s.bank(t)
	b.divertToLedger(t)
	require.ErrorIs(t, b.fenced(t, "accounts").Claim(t.Context(), wrapper{s.pool(t, s.db)}, clockToken, 1), holdfast.ErrUncertain)
	require.Equal(t, 1, b.sumOfLedger(t, s.db))

	if s.dialect == fence.MySQL {
		b = s.bank(t)
		err := b.claimInDeadlock(t, wrapper{s.begin(t, s.db, sql.LevelRepeatableRead)})
		require.Regexp(t, `look up the fence column.*(Deadlock|empty sql.Row)`, err, "MariaDB deadlocks while it prepares, and MySQL afterwards")
	}
}

// unprepared returns a transaction in which MySQL accepts a savepoint.
func unprepared(tx txDB) txDB {
	if prepared, ok := tx.(*gorm.PreparedStmtTX); ok {
		return unprepared(prepared.Tx)
	}
	return tx
}
