package script

import (
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// In a pause the primary answers, but its grants don't count. Such a grant stays in Redis while its client retries, so other
// clients find the lock busy. If the call then gave up, a job that each process tries once would run nowhere.

// pauseTimeouts is for how many command timeouts a call outlasts a pause.
const pauseTimeouts = 3

// Outlast returns until when a pause keeps a call for a grant on key from timing out. That may be in the past. The call has
// begun at the given time, and its timeout starts again with each grant that the pause keeps from counting.
func (r *Runner) Outlast(key string, began time.Time, timeout time.Duration) time.Time {
	return task.Earlier(r.Server(key).PausedAt().Add(timeout), began.Add(pauseTimeouts*timeout))
}

// GrantDeadline is Postpone for a call that grants something, and so also outlasts a pause.
func (r *Runner) GrantDeadline(key string, deadline time.Time, timeout time.Duration, lastErr error) time.Time {
	return task.Later(r.Postpone(key, deadline, timeout, lastErr), r.Outlast(key, deadline.Add(-timeout), timeout))
}

// SparesEarlierHolds reports whether err is a pause that only new holds get. Other commands shouldn't wait behind those.
func SparesEarlierHolds(err error) bool { return errors.Is(err, ErrRestarted) }

// ErrPaused matches the error of a grant that doesn't count yet, although the server has answered it. Reply.Val is then set.
var ErrPaused = errors.New("grants are paused")

// A Pause is a cause of ErrPaused. It also matches ErrUnavailable.
type Pause string

// The causes that last. Package transport has others, which end with the next attempt.
const (
	// ErrSilentReplica is the pause of package replicas.
	ErrSilentReplica Pause = "a replica is silent"
	// ErrRestarted is the pause of package restarts.
	ErrRestarted Pause = "the server has restarted, so nothing is granted for 3 s, in which earlier holders learn what they have lost"
)

func (p Pause) Error() string { return errs.ErrUnavailable.Error() + ": " + string(p) }

// Unwrap returns ErrPaused and ErrUnavailable.
func (Pause) Unwrap() []error { return []error{ErrPaused, errs.ErrUnavailable} }

// RestartError is the ErrRestarted of a grant. PauseEnd is when a retry will count, or zero if that is unknown.
type RestartError struct{ PauseEnd time.Time }

func (RestartError) Error() string { return ErrRestarted.Error() }

// Unwrap returns ErrRestarted.
func (RestartError) Unwrap() error { return ErrRestarted }

// Paused returns Server.Err for key if that is ErrPaused, and otherwise nil.
func (r *Runner) Paused(key string) error {
	if err := r.Server(key).Err(); errors.Is(err, ErrPaused) {
		return err
	}
	return nil
}
