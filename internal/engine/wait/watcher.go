package wait

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// Watcher merges the wakeups of several channels, for one goroutine.
type Watcher struct {
	wake      chan struct{} // capacity 1
	poller    *sched.Poller
	listeners map[string]*sched.Listener
}

// Watch subscribes to channels. The caller must close the Watcher.
func (l *Loop) Watch(channels ...string) *Watcher {
	w := &Watcher{wake: make(chan struct{}, 1), listeners: make(map[string]*sched.Listener)}
	w.poller = l.Scheduler.NewPoller(func() { task.Wake(w.wake) })
	w.Listen(channels...)
	return w
}

// Next must be called before each sleep. Its result receives a value when a message was published on one of the channels, or
// may have been missed. last is the error of the last attempt: after a failure, the caller's backoff replaces the extra polls.
func (w *Watcher) Next(last error) <-chan struct{} {
	if last == nil {
		w.poller.Arm(time.Now(), sched.Unqueued, 0)
	} else {
		w.poller.Disarm()
	}
	return w.wake
}

// Restart begins a new wait, after a change has been found. See sched.Poller.Restart.
func (w *Watcher) Restart() { w.poller.Restart() }

// Listen subscribes to these channels, and to no others. It ignores an empty name.
func (w *Watcher) Listen(channels ...string) {
	for channel, listener := range w.listeners {
		if !slices.Contains(channels, channel) {
			listener.Stop()
			delete(w.listeners, channel)
		}
	}
	for _, channel := range channels {
		if channel != "" && w.listeners[channel] == nil {
			w.listeners[channel] = w.poller.Listen(channel)
		}
	}
}

// Close ends all subscriptions and polls.
func (w *Watcher) Close() {
	w.poller.Disarm()
	w.Listen()
}
