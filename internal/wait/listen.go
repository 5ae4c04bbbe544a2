package wait

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Listener hears several channels as one.
type Listener struct {
	// Wake yields a token when something was published on one of them, or may have been missed.
	Wake  chan struct{} // one slot
	loop  *Loop
	tasks *task.Group
}

// Listen begins to listen to some channels. The caller closes the Listener.
func (l *Loop) Listen(channels ...string) *Listener {
	n := &Listener{Wake: make(chan struct{}, 1), loop: l, tasks: task.NewGroup()}
	for _, channel := range channels {
		n.Add(channel)
	}
	return n
}

// Add listens to one more, until leave is called.
func (n *Listener) Add(channel string) (leave func()) {
	sub := n.loop.Subscribe(channel)
	ctx, leave := context.WithCancel(n.tasks.Context())
	n.tasks.Go(func() {
		defer sub.Close()
		for ready := sub.Ready(); ; task.Wake(n.Wake) {
			select {
			case <-ready:
				ready = nil // what came before went unheard
			case <-sub.Wake():
			case <-ctx.Done():
				return
			}
		}
	})
	return leave
}

// Close returns when nothing listens any more.
func (n *Listener) Close() {
	n.tasks.Stop()
	n.tasks.Wait()
}
