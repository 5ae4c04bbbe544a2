package migrations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/golang-migrate/migrate/v4"
	"github.com/golang-migrate/migrate/v4/database"
	"github.com/golang-migrate/migrate/v4/source"

	"github.com/holdfast-go/holdfast"
)

// NewMigrate is like migrate.NewWithInstance, but the result uses the lock with the given name instead of the
// driver's. Its LockTimeout limits the wait for that lock.
//
// Many drivers also take their own lock while they are opened. For Postgres, [NewPostgresMigrate] avoids that.
func NewMigrate(src source.Driver, driver database.Driver, client *holdfast.Client, name string) (*migrate.Migrate, error) {
	locked := &lockedDriver{Driver: driver, locks: client.ByName(), name: name}
	m, err := migrate.NewWithInstance("source", src, "database", locked)
	if err != nil {
		return nil, err
	}
	locked.timeout = &m.LockTimeout
	return m, nil
}

type lockedDriver struct {
	database.Driver
	locks   *holdfast.NamedLocks
	name    string
	timeout *time.Duration // Migrate.LockTimeout, which the caller may set at any time before a migration
}

// Lock gives up shortly before golang-migrate does. At its timeout, golang-migrate abandons the call without
// canceling it, so nobody would unlock a lock that was acquired later.
func (d *lockedDriver) Lock() error {
	deadline := time.Now().Add(*d.timeout - min(*d.timeout/10, time.Second))
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	err := d.locks.Lock(ctx, d.name)
	switch {
	case time.Now().Before(deadline):
		return err
	case err == nil: // granted in time, but this goroutine ran late
		return errors.Join(migrate.ErrLockTimeout, d.Unlock())
	case errors.Is(err, holdfast.ErrUnavailable):
		return fmt.Errorf("%w: %w", migrate.ErrLockTimeout, err)
	}
	return migrate.ErrLockTimeout
}

func (d *lockedDriver) Unlock() error { return d.locks.Unlock(context.Background(), d.name) }
