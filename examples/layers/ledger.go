package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"time"

	_ "modernc.org/sqlite"

	"github.com/holdfast-go/holdfast/fence"
)

// ledger is the database of all processes.
type ledger struct {
	db       *sql.DB
	accounts *fence.Table
}

// openLedger creates a database in which each account has the same balance.
func openLedger(path string, balance int64, ids ...string) (*ledger, error) {
	accounts, err := fence.NewTable(fence.SQLite, fence.Names{Table: "accounts", Key: "id", Fence: "fence"})
	if err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", path+"?_pragma=synchronous(off)")
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1) // SQLite has one writer
	_, err = db.Exec(`CREATE TABLE accounts (id TEXT PRIMARY KEY, balance INTEGER, fence INTEGER);
		CREATE TABLE transfers (id INTEGER PRIMARY KEY)`)
	for i := 0; i < len(ids) && err == nil; i++ {
		_, err = db.Exec(`INSERT INTO accounts (id, balance) VALUES (?, ?)`, ids[i], balance)
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &ledger{db, accounts}, nil
}

// inTransaction commits if work returns nil. ctx doesn't interrupt the commit, whose outcome would then be unknown.
func (l *ledger) inTransaction(ctx context.Context, work func(*sql.Tx) error) error {
	shielded, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	tx, err := l.db.BeginTx(shielded, nil)
	if err != nil {
		return err
	}
	if err := cmp.Or(work(tx), ctx.Err()); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("%w: %w", errCommit, err)
	}
	return nil
}

// errCommit means that the commit failed. It may have taken effect all the same, if only its reply was lost.
var errCommit = errors.New("commit")

// record stores the ID of a transfer, or returns errBookedBefore.
func record(ctx context.Context, tx *sql.Tx, t transfer) error {
	err := tx.QueryRowContext(ctx, `INSERT INTO transfers (id) VALUES (?) ON CONFLICT DO NOTHING RETURNING id`, t.id).Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return errBookedBefore
	}
	return err
}

// check returns an error if the status of a transfer contradicts the ledger.
func (l *ledger) check(ctx context.Context, t transfer, status int) error {
	var isBooked bool
	if err := l.db.QueryRowContext(ctx, `SELECT count(*) FROM transfers WHERE id = ?`, t.id).Scan(&isBooked); err != nil {
		return err
	}
	if status != statusUnknown && isBooked != (status == http.StatusOK) {
		return fmt.Errorf("transfer %d got the status %d, but booked is %t", t.id, status, isBooked)
	}
	return nil
}
