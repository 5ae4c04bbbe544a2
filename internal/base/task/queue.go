package task

import (
	"sync"
	"time"
)

// Queue runs functions in order on a goroutine of its own, so that one that blocks doesn't delay the code
// that queued it. The goroutine exists only while there is work. The zero value is ready to use.
type Queue struct {
	mu      sync.Mutex
	pending []func()
	idle    chan struct{} // closed when the goroutine exits; nil while there is none
}

// maxBacklog bounds the memory that TryAdd uses while a function blocks.
const maxBacklog = 1 << 16

// Add queues f. It never blocks.
func (q *Queue) Add(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(f)
}

// TryAdd queues f unless the backlog is full, and reports whether it did. It never blocks.
func (q *Queue) TryAdd(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) >= maxBacklog {
		return false
	}
	q.addLocked(f)
	return true
}

func (q *Queue) addLocked(f func()) {
	q.pending = append(q.pending, f)
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.run()
	}
}

func (q *Queue) run() {
	isIdle := false
	defer func() {
		if !isIdle { // a function has called runtime.Goexit
			go q.run()
		}
	}()
	for f := q.next(); f != nil; f = q.next() {
		f()
	}
	isIdle = true
}

// next removes and returns the first function. If there is none, it returns nil and marks the queue idle.
func (q *Queue) next() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) == 0 {
		close(q.idle)
		q.pending, q.idle = nil, nil
		return nil
	}
	f := q.pending[0]
	q.pending[0] = nil
	q.pending = q.pending[1:]
	return f
}

// Flush blocks until the queue is idle, for at most timeout.
func (q *Queue) Flush(timeout time.Duration) {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle != nil {
		Sleep(timeout, idle)
	}
}
