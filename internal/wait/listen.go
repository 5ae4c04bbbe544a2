package wait

import (
	"sync"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Listener hears several channels as one.
type Listener struct {
	// Wake yields a token when something was published on one of them, or may have been missed.
	Wake      chan struct{} // one slot
	subscribe func(channel string) Subscription
	stop      chan struct{}
	wg        sync.WaitGroup
}

// Listen begins to listen to some channels. The caller closes the Listener.
func (l *Loop) Listen(channels ...string) *Listener {
	n := &Listener{Wake: make(chan struct{}, 1), subscribe: l.Subscribe, stop: make(chan struct{})}
	for _, channel := range channels {
		n.Add(channel)
	}
	return n
}

// Add listens to one more, until leave is called.
func (n *Listener) Add(channel string) (leave func()) {
	sub, left := n.subscribe(channel), make(chan struct{})
	n.wg.Go(func() {
		defer sub.Close()
		ready := sub.Ready()
		for {
			select {
			case <-ready:
				ready = nil // what came before went unheard
			case <-sub.Wake():
			case <-left:
				return
			case <-n.stop:
				return
			}
			task.Wake(n.Wake)
		}
	})
	return sync.OnceFunc(func() { close(left) })
}

// Close returns when nothing listens any more.
func (n *Listener) Close() {
	close(n.stop)
	n.wg.Wait()
}
