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

// NewLocker returns a locker for gocron.WithDistributedLocker. Each run of a job then happens in only
// one scheduler. The lock's name is "gocron:" followed by the job's name, so name each job with
// gocron.WithName. Give its expression a time zone; see the package comment. If failed or missed runs must be retried,
// use [Run] instead of gocron.
//
// Don't combine it with gocron.LimitModeWait unless [AtLeast] exceeds the longest wait in the queue. gocron takes the
// lock only when it dequeues a job, so a job that has waited longer runs a second time. Use gocron.LimitModeReschedule.
//
// gocron can't notify a running job that its lock was lost. The loss is logged when the job ends.
// If the job must stop instead, use [Once].
//
// The locker's Lock method doesn't wait for other processes. If its context is canceled, it returns
// without the lock. gocron passes its errors to gocron.AfterLockError:
//   - holdfast.ErrNotAcquired if the job is running elsewhere or ran recently (see [AtLeast]).
//   - holdfast.ErrUnavailable if Redis didn't reply within the command timeout (3 s by default,
//     see holdfast.WithCommandTimeout).
//   - Any other error of rlock.Locker.TryLock.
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
