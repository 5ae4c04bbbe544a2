// Package task owns the goroutines of a client, so that Close can wait for
// every one of them, and lets a caller leave a command that is stuck.
package task

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Group starts goroutines until it is closed, and then waits for them.
type Group struct {
	mu     sync.Mutex // no goroutine begins between Stop and Wait
	wg     sync.WaitGroup
	ctx    context.Context //nolint:containedctx // the life of the goroutines is what a Group is
	cancel context.CancelCauseFunc
}

// NewGroup makes an open group.
func NewGroup() *Group {
	g := &Group{}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	return g
}

// Done is closed when the group closes.
func (g *Group) Done() <-chan struct{} { return g.ctx.Done() }

// Context ends, with cause ErrClosed, when the group closes.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs f on a goroutine and reports whether it did: not after Close.
func (g *Group) Go(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.wg.Go(f)
	return true
}

// Do runs f on the caller's goroutine, for which Wait then waits as for the others, and reports whether
// it did: not after Close.
func (g *Group) Do(f func()) bool {
	g.mu.Lock()
	if g.ctx.Err() != nil {
		g.mu.Unlock()
		return false
	}
	g.wg.Add(1)
	g.mu.Unlock()
	defer g.wg.Done()
	f()
	return true
}

// Stop ends the group's context and takes no new goroutines. It doesn't wait.
func (g *Group) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel(errs.ErrClosed)
}

// Wait returns when the last goroutine is gone.
func (g *Group) Wait() { g.wg.Wait() }

// WaitFor waits at most d, and reports whether the last goroutine is gone.
func (g *Group) WaitFor(d time.Duration) bool {
	gone := make(chan struct{})
	go func() { // ends with the last goroutine
		g.wg.Wait()
		close(gone)
	}()
	return !Sleep(d, gone)
}

// RunDetachable runs f on a goroutine of the group's and returns its result, or false as soon as leave
// or the group is closed. In that case f goes on in the background, and abandoned gets
// the result; nil if that doesn't matter. A closed group has f run on the caller's goroutine:
// it meets the end by itself, and at once.
func RunDetachable[T any](g *Group, leave <-chan struct{}, f func() T, abandoned func(T)) (T, bool) {
	result, left := make(chan T), make(chan struct{})
	began := g.Go(func() {
		got := f()
		select {
		case result <- got:
		case <-left:
			if abandoned != nil {
				abandoned(got)
			}
		}
	})
	if !began {
		return f(), true
	}
	select {
	case got := <-result:
		return got, true
	case <-leave:
	case <-g.ctx.Done():
	}
	close(left)
	var zero T
	return zero, false
}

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

// CanceledContext is a context that has ended: for calls of go-redis that must neither wait nor connect.
var CanceledContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()
