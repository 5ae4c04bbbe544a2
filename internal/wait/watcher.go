package wait

import (
	"slices"

	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Watcher merges the wakeups of several channels, for one goroutine.
type Watcher struct {
	// Wake receives a value when a message was published on one of the channels, or may have been missed.
	Wake      chan struct{} // capacity 1
	scheduler *sched.Scheduler
	listeners map[string]*sched.Listener
}

// Watch subscribes to channels. The caller must close the Watcher.
func (l *Loop) Watch(channels ...string) *Watcher {
	w := &Watcher{Wake: make(chan struct{}, 1), scheduler: l.Scheduler, listeners: make(map[string]*sched.Listener)}
	w.Listen(channels...)
	return w
}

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
			w.listeners[channel] = w.scheduler.Listen(channel, func() { task.Wake(w.Wake) })
		}
	}
}

// Close ends all subscriptions.
func (w *Watcher) Close() { w.Listen() }
