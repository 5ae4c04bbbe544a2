package wait

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Listener merges the wakeups of several channels.
type Listener struct {
	// Wake receives a value when a message was published on one of the channels, or may have been missed.
	Wake  chan struct{} // capacity 1
	loop  *Loop
	tasks *task.Group
}

// Listen subscribes to channels. The caller must close the Listener.
func (l *Loop) Listen(channels ...string) *Listener {
	n := &Listener{Wake: make(chan struct{}, 1), loop: l, tasks: task.NewGroup()}
	for _, channel := range channels {
		n.Add(channel)
	}
	return n
}

// Add subscribes to another channel until remove is called.
func (n *Listener) Add(channel string) (remove func()) {
	sub := n.loop.Subscribe(channel)
	ctx, remove := context.WithCancel(n.tasks.Context())
	n.tasks.Go(func() {
		defer sub.Close()
		for ready := sub.Ready(); ; task.Wake(n.Wake) {
			select {
			case <-ready:
				ready = nil // earlier messages were missed, so wake once
			case <-sub.Wake():
			case <-ctx.Done():
				return
			}
		}
	})
	return remove
}

// Close ends all subscriptions and waits for their goroutines.
func (n *Listener) Close() {
	n.tasks.Stop()
	n.tasks.Wait()
}
