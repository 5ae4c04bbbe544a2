package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/fence"
)

type transfer struct {
	id       int // the client chooses it, so that it can repeat the request
	from, to string
	amount   int64
}

var (
	errNoFunds      = errors.New("the balance is too low")
	errBookedBefore = errors.New("the transfer was booked by an earlier request")
)

// statusUnknown tells the client that the transfer may be booked. It may repeat the request only with the same ID.
const statusUnknown = http.StatusInternalServerError

// requestTimeout limits a request, and so its waits for permits and locks. A server may not notice a hang-up.
const requestTimeout = 10 * time.Second

// wallet is the service in one process.
type wallet struct {
	locks  *holdfast.Client
	ledger *ledger
}

// handle is the handler. It limits the transfers of all processes, and returns an HTTP status.
func (w wallet) handle(ctx context.Context, t transfer) int {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := w.locks.ExpirableSemaphore("transfers").WithLimit(20).Do(ctx, func(ctx context.Context) error {
		return w.transfer(ctx, t)
	})
	switch {
	case err == nil, errors.Is(err, errBookedBefore): // a real service would also compare the accounts and the amount
		return http.StatusOK
	case errors.Is(err, errCommit):
		return statusUnknown
	case errors.Is(err, holdfast.ErrLost), errors.Is(err, holdfast.ErrNotHeld), errors.Is(err, holdfast.ErrClosed):
		return statusUnknown // a hold ended while its function ran, which may have been after the commit
	case errors.Is(err, errNoFunds):
		return http.StatusUnprocessableEntity
	}
	return http.StatusServiceUnavailable // this request booked nothing, so the client may retry
}

// transfer is the service. The closing of the day takes the write lock of "books", and so stops all transfers.
func (w wallet) transfer(ctx context.Context, t transfer) error {
	return w.locks.RWLock("books").Read().Do(ctx, func(ctx context.Context) error {
		return w.locks.MultiLock(w.account(t.from), w.account(t.to)).Do(ctx, func(ctx context.Context) error {
			if err := stage.Work(ctx, 5*time.Millisecond); err != nil { // a check for fraud
				return err
			}
			return w.ledger.inTransaction(ctx, func(tx *sql.Tx) error { // inside the locks, so they cover the commit
				if err := record(ctx, tx, t); err != nil {
					return err
				}
				if err := w.add(ctx, tx, t.from, -t.amount); err != nil {
					return err
				}
				return w.add(ctx, tx, t.to, t.amount)
			})
		})
	})
}

func (w wallet) account(id string) holdfast.Locker { return w.locks.FencedLock("account:" + id) }

// add is the repository. It locks the account, because it can also be called on its own. Under a transfer, that re-enters
// the lock without a command.
func (w wallet) add(ctx context.Context, tx *sql.Tx, id string, amount int64) error {
	lock := w.account(id)
	return lock.Do(ctx, func(ctx context.Context) error {
		hold, ok := holdfast.HoldOf(ctx, lock.Name()) // each row has the token of its own lock
		if !ok {
			return fmt.Errorf("no hold of %s", lock.Name())
		}
		if err := w.ledger.accounts.Update(ctx, tx, hold.Token(), id, fence.Expr("balance", "balance + ?", amount)); err != nil {
			return err
		}
		var balance int64
		if err := tx.QueryRowContext(ctx, `SELECT balance FROM accounts WHERE id = ?`, id).Scan(&balance); err != nil {
			return err
		}
		if balance < 0 {
			return errNoFunds
		}
		return nil
	})
}
