package task

import (
	"time"

	"golang.org/x/sync/errgroup"
)

// Each runs f for 0 to n-1 side by side, at most limit at a time, and returns their errors. One
// that fails doesn't stop the others.
func Each(n, limit int, f func(i int) error) []error {
	if n == 1 {
		return []error{f(0)}
	}
	each := make([]error, n)
	var g errgroup.Group
	g.SetLimit(limit)
	for i := range n {
		g.Go(func() error {
			each[i] = f(i)
			return nil
		})
	}
	_ = g.Wait() // the errors are in each
	return each
}

// Sleep waits for d. It returns false as soon as stop is closed.
func Sleep(d time.Duration, stop <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-stop:
		return false
	}
}

// IsClosed reports whether a channel on which nothing is sent has been closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Wake fills a channel with one slot, unless it is full: wake-ups merge, and never block.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
