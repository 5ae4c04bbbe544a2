// Package task owns the goroutines of a client, so that Close can wait for all of them. It also lets a caller
// stop waiting for a command that is stuck.
package task

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Group starts goroutines until it is stopped, and can wait for them.
type Group struct {
	wg     sync.WaitGroup
	ctx    context.Context // it defines the lifetime of the group
	cancel context.CancelCauseFunc

	mu      sync.Mutex // also keeps a goroutine from starting between Stop and Wait
	senders senders
}

// NewGroup returns a running group.
func NewGroup() *Group {
	g := &Group{}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	return g
}

// Done returns a channel that Stop closes.
func (g *Group) Done() <-chan struct{} { return g.ctx.Done() }

// Context returns a context that Stop cancels with cause ErrClosed.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs f on a new goroutine. After Stop it does nothing and returns false.
func (g *Group) Go(f func()) bool {
	if !g.add() {
		return false
	}
	go func() {
		defer g.wg.Done()
		f()
	}()
	return true
}

// Do runs f on the caller's goroutine, and makes Wait wait for it. After Stop it does nothing and returns false.
func (g *Group) Do(f func()) bool {
	if !g.add() {
		return false
	}
	defer g.wg.Done()
	f()
	return true
}

// add counts a task, unless the group has stopped.
func (g *Group) add() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.wg.Add(1)
	return true
}

// Stop cancels the group's context and rejects new goroutines. It doesn't block.
func (g *Group) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel(errs.ErrClosed)
	g.senders.dismiss()
}

// Wait blocks until all goroutines have returned.
func (g *Group) Wait() { g.wg.Wait() }

// WaitFor is like Wait, but blocks for at most d, or until ctx ends. It reports whether all goroutines have returned.
func (g *Group) WaitFor(ctx context.Context, d time.Duration) bool {
	done := make(chan struct{})
	go func() { // ends with the last goroutine
		g.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-time.After(d):
	case <-ctx.Done():
	}
	return false
}

// RunDetachable runs f, which sends commands, on a goroutine of the group and returns its result and true. If detach is closed or the
// group is stopped first, it returns false at once. f then continues in the background, and its result goes to
// abandoned, which may be nil.
//
// If the group is already stopped, f runs on the caller's goroutine. It must notice that and return promptly.
func RunDetachable[T any](g *Group, detach <-chan struct{}, f func() T, abandoned func(T)) (T, bool) {
	result, detached := make(chan T), make(chan struct{})
	started := g.Send(func() {
		got := f()
		select {
		case result <- got:
		case <-detached:
			if abandoned != nil {
				abandoned(got)
			}
		}
	})
	if !started {
		return f(), true
	}
	select {
	case got := <-result:
		return got, true
	case <-detach:
	case <-g.ctx.Done():
	}
	close(detached)
	var zero T
	return zero, false
}

// Each calls f(0) to f(n-1) concurrently, at most limit at a time, and returns their errors by index.
// A failure doesn't stop the other calls.
func Each(n, limit int, f func(i int) error) []error {
	if n == 1 {
		return []error{f(0)}
	}
	results := make([]error, n)
	var g errgroup.Group
	g.SetLimit(limit)
	for i := range n {
		g.Go(func() error {
			results[i] = f(i)
			return nil
		})
	}
	_ = g.Wait() // the goroutines return no errors
	return results
}

// Sleep blocks for d and returns true. It returns false as soon as stop is closed.
func Sleep(d time.Duration, stop <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-stop:
		return false
	}
}

// IsClosed reports whether c is closed. Nothing may ever be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Wake does a non-blocking send on a channel with capacity 1, so that wakeups coalesce.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// CanceledContext is a canceled context, for go-redis calls that must neither block nor connect.
var CanceledContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()
