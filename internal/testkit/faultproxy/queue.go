package faultproxy

import "sync"

// queue is an unbounded queue with one reader, which can wait for items and for cancellation together.
type queue[T any] struct {
	wake chan struct{} // one slot: something changed

	mu    sync.Mutex
	items []T
	ended bool
}

func newQueue[T any]() *queue[T] {
	return &queue[T]{wake: make(chan struct{}, 1)}
}

// push adds v, unless the queue was ended. It never blocks.
func (q *queue[T]) push(v T) {
	q.mu.Lock()
	if !q.ended {
		q.items = append(q.items, v)
	}
	q.mu.Unlock()
	q.signal()
}

// end closes the queue for writing. Queued items can still be taken.
func (q *queue[T]) end() {
	q.mu.Lock()
	q.ended = true
	q.mu.Unlock()
	q.signal()
}

// drop closes the queue from the reader's side.
func (q *queue[T]) drop() {
	q.mu.Lock()
	q.ended, q.items = true, nil
	q.mu.Unlock()
}

// take blocks until there are items and returns all of them. It returns false if the queue has ended and is empty,
// or if stop is closed.
func (q *queue[T]) take(stop <-chan struct{}) ([]T, bool) {
	for {
		q.mu.Lock()
		items, ended := q.items, q.ended
		q.items = nil
		q.mu.Unlock()
		if len(items) > 0 {
			return items, true
		}
		if ended {
			return nil, false
		}
		select {
		case <-q.wake:
		case <-stop:
			return nil, false
		}
	}
}

func (q *queue[T]) signal() {
	select {
	case q.wake <- struct{}{}:
	default: // a signal is already pending
	}
}
