package wait

import (
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// queueKey is a name and the number of permits requested.
type queueKey struct {
	name   string
	wanted int64
}

// queue is the waiters of one client that have the same queueKey. Only its head makes attempts. It exists as long
// as it has waiters.
type queue struct {
	key queueKey
	// head has capacity 1, and is full while a waiter is the head. The others block on sending to it, and the
	// runtime serves them in FIFO order.
	head chan struct{}
	wake chan struct{} // capacity 1; WakeAll wakes the head through it
	sub  Subscription  // only the head uses it; nil until a head subscribes

	// Guarded by Loop.mu.
	length     int
	lastResult result // of the last attempt by any of its waiters
}

// hasQueue reports whether there are waiters for key.
func (l *Loop) hasQueue(key queueKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queues[key] != nil
}

// join appends the waiter to the queue for key. The first waiter creates the queue, becomes its head and provides
// its lastResult. A key with an empty name gives the waiter a private queue.
func (w *waiter) join(key queueKey) {
	w.waits.mu.Lock()
	defer w.waits.mu.Unlock()
	if w.waits.queues == nil {
		w.waits.queues = make(map[queueKey]*queue)
	}
	w.queue = w.waits.queues[key]
	if w.queue == nil {
		w.queue = &queue{key: key, head: make(chan struct{}, 1), wake: make(chan struct{}, 1), lastResult: w.result}
		w.queue.head <- struct{}{}
		w.isHead = true
	}
	if key.name != "" {
		w.waits.queues[key] = w.queue
	}
	w.queue.length++
}

// leaveQueue removes the waiter from its queue. If it was the head, the next waiter takes over and makes an
// attempt, so no wakeup is lost.
func (w *waiter) leaveQueue() {
	w.waits.mu.Lock()
	defer w.waits.mu.Unlock()
	if w.isHead {
		<-w.queue.head
	}
	w.queue.length--
	if w.queue.length == 0 {
		delete(w.waits.queues, w.queue.key)
		if w.queue.sub != nil {
			w.queue.sub.Close()
		}
	}
}

// waitForHead blocks until the waiter is the head. If the wait ends first, isHead stays false and it returns the
// result of the wait, which is nil if a final attempt is granted.
func (w *waiter) waitForHead() error {
	select {
	case w.queue.head <- struct{}{}:
		w.isHead = true
		return nil
	case <-w.ctx.Done():
	case <-w.waits.Closed:
	case <-w.timeout:
	}
	w.waits.mu.Lock()
	w.result = w.queue.lastResult
	w.waits.mu.Unlock()
	if err := w.interrupted(); err != nil {
		return err
	}
	w.minAttemptTime = MinFirstAttempt - w.spec.Wait
	w.try() // the queue's result may be older than this call
	return w.finalError()
}

// shareResult stores the waiter's result for the others in its queue. It omits a permanent error, which concerns
// only this caller.
func (w *waiter) shareResult() {
	w.waits.mu.Lock()
	defer w.waits.mu.Unlock()
	switch {
	case w.out.Granted:
		w.queue.lastResult.err = nil
	case w.err == nil || script.Temporary(w.err):
		w.queue.lastResult = w.result
	}
}

// WakeAll wakes the heads of all queues for name. It is for permits that became free without a notification.
func (l *Loop) WakeAll(name string) {
	l.wakeAlls.Add(1) // first: a waiter that hasn't joined yet checks it after joining
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, queueName := range l.queues {
		if key.name == name {
			task.Wake(queueName.wake)
		}
	}
}
