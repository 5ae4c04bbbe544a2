package notify

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// WarnRefusedRelease logs that Redis has refused a release. Its caller may have left, or may discard the error, as defer
// does. taken is the line of the acquisition, or 0 if that is unknown.
func (n *Notifier) WarnRefusedRelease(taken hold.CallSite, name string, cause error) {
	attrs := []any{"name", name, "cause", cause}
	if taken != 0 {
		attrs = append(attrs, "taken", taken)
	}
	n.WarnAboutCode(taken, "holdfast: Redis refused a release", attrs...)
}

// failedReleaseInterval is the shortest time between two records about failed releases. In an outage every request has one.
const failedReleaseInterval = 10 * time.Second

// failedReleases counts the errors of releases that no call has returned.
type failedReleases struct {
	mu        sync.Mutex
	isLogging bool // a goroutine logs them, once per interval
	count     int  // since the last record
	name      string
	err       error // the latest one
}

// LogFailedRelease logs the error of a release that follows a function, whose caller gets only the function's result. It does
// so at once, or else with others at the end of the interval.
func (n *Notifier) LogFailedRelease(name string, err error) {
	f := &n.failedReleases
	f.mu.Lock()
	wasLogging := f.isLogging
	f.isLogging, f.count, f.name, f.err = true, f.count+1, name, err
	f.mu.Unlock()
	if !wasLogging {
		n.flushFailedReleases()
		if !n.tasks.Go(n.flushFailedReleasesUntilNone) {
			n.flushFailedReleasesUntilNone()
		}
	}
}

// flushFailedReleasesUntilNone logs a record per interval, until an interval had no error. After Close it doesn't wait.
func (n *Notifier) flushFailedReleasesUntilNone() {
	for hadErrors := true; hadErrors; hadErrors = n.flushFailedReleases() {
		task.Sleep(failedReleaseInterval, n.tasks.Done())
	}
}

// flushFailedReleases logs the errors since the last record, and reports whether there were any.
func (n *Notifier) flushFailedReleases() bool {
	f := &n.failedReleases
	f.mu.Lock()
	count, name, err := f.count, f.name, f.err
	f.isLogging, f.count, f.err = count > 0, 0, nil
	f.mu.Unlock()
	if count > 0 {
		n.Log.WarnContext(repeat.Admitted(), "holdfast: a release failed after its function had returned; at worst the name stays busy until its lease expires",
			"name", name, "cause", err, "releases", count)
	}
	return count > 0
}

// WarnUnreleased logs the error of a release that has no caller to return it to. It does nothing if err is nil.
func (n *Notifier) WarnUnreleased(name string, err error) {
	if err != nil {
		n.Log.Warn("holdfast: a release is unconfirmed after a hook called runtime.Goexit", "name", name, "cause", err)
	}
}
