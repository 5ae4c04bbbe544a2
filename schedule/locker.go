package schedule

import (
	"context"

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
// The locker doesn't wait for other processes. gocron.AfterLockError gets the errors of rlock.Locker.TryLock, such as
// holdfast.ErrNotAcquired if the job is running elsewhere or ran recently (see [AtLeast]).
func NewLocker(client *holdfast.Client, opts ...Option) gocron.Locker {
	return locker{newRunner(client, opts)}
}

type locker struct{ runner *runner }

func (l locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	var hold *rlock.Hold
	_, err := l.runner.lock(ctx, prefix+key, func(ctx context.Context, lock *rlock.Lock, opts ...rlock.Option) (err error) {
		hold, err = lock.TryLock(ctx, opts...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return run{l.runner, hold}, nil
}

// run is the gocron.Lock for one run of a job. hold is nil if the job runs without a lock.
type run struct {
	runner *runner
	hold   *rlock.Hold
}

func (r run) Unlock(ctx context.Context) error {
	if r.hold == nil {
		return nil
	}
	err := r.hold.Unlock(ctx)
	r.runner.logRelease(r.hold.Name(), err)
	return err
}
