package script

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/task"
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
