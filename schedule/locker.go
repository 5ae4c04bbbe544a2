package schedule

import (
	"context"
	"errors"
	"sync"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlock"
)

// An election can be passed to gocron.WithDistributedElector.
var _ gocron.Elector = (*relection.Election)(nil)

// prefix separates a job's lock from a lock of the same name that the job itself acquires.
const prefix = "gocron:"

// NewLocker returns a locker for gocron.WithDistributedLocker, so that each run of a job happens in only one scheduler.
// The lock's name is "gocron:" followed by the job's name, so name each job with gocron.WithName. Read the package
// comment on time zones and LimitModeWait. If the job must stop when its lock is lost, use [Once] instead.
//
// Stop the scheduler before holdfast.Client.Shutdown, which can't cancel the job. If the job outlasts the wait of
// Shutdown, its lock is left to expire.
//
// The locker doesn't wait for other processes. gocron.AfterLockError gets the errors of rlock.Locker.TryLock, such as
// holdfast.ErrNotAcquired if the job is running elsewhere or ran recently (see [AtLeast]).
func NewLocker(client *holdfast.Client, opts ...Option) gocron.Locker {
	return locker{newRunner(client, opts)}
}

type locker struct{ runner *runner }

// Lock holds the lock inside Do, so that Shutdown treats the job like any other function under a lock.
func (l locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	r := &run{runner: l.runner, name: prefix + key}
	if _, err := l.runner.lock(ctx, r.name, r.begin); err != nil {
		return nil, err
	}
	return r, nil
}

// run is the gocron.Lock for one run of a job.
type run struct {
	runner *runner
	name   string
	// finish ends the call of Do, and returns its error. It is nil if the job runs without a lock.
	finish func() error
}

var errGoexit = errors.New("schedule: an observer has called runtime.Goexit")

// begin blocks until Do has acquired the lock or failed.
func (r *run) begin(ctx context.Context, lock *rlock.Lock, opts ...rlock.Option) error {
	acquired, finished, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() { // joined here after a failure, and otherwise by finish
		err := errGoexit
		defer func() { result <- err }()
		err = lock.Do(ctx, func(context.Context) error {
			close(acquired)
			<-finished
			return nil
		}, opts...)
	}()
	select {
	case err := <-result:
		return err
	case <-acquired:
	}
	r.finish = sync.OnceValue(func() error {
		close(finished)
		return <-result
	})
	return nil
}

func (r *run) Unlock(context.Context) error {
	if r.finish == nil {
		return nil
	}
	err := r.finish()
	r.runner.logRelease(r.name, err)
	return err
}
