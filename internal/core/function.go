package core

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Shutdown never takes a hold from a function that holdfast runs. It has three steps:
//
//  1. It closes Waits.Stopped, which ends all acquisitions except those of functions that have a grace. AwaitGrace waits for
//     these functions. Nothing is canceled or released yet.
//  2. It closes Waits.Closed, and Drain cancels every function.
//  3. Drain releases each hold as soon as no function relies on it; see Drainage.

// functions are those that run under the holds of one client.
type functions struct {
	mu sync.Mutex
	// running has for each function a channel that its end closes. The channel is nil until Shutdown needs it.
	running map[*lease.Function]chan struct{}
}

// BeginFunction makes Shutdown wait for f, which is about to run with the context held, until EndFunction. It returns ErrClosed
// if f must not start, because Shutdown or Close has begun and may have released its hold.
func (s *Services) BeginFunction(ctx context.Context, f *lease.Function) error {
	closed := s.Waits.ClosedFor(ctx)
	s.functions.mu.Lock()
	defer s.functions.mu.Unlock()
	if task.IsClosed(closed) { // under the mutex, so that Shutdown sees every function that begins
		return fmt.Errorf("%w: the function of %s was not called", errs.ErrClosed, errs.Quote(f.Name))
	}
	if s.functions.running == nil {
		s.functions.running = make(map[*lease.Function]chan struct{})
	}
	if _, hasBegun := s.functions.running[f]; !hasBegun {
		s.functions.running[f] = nil
	}
	return nil
}

// EndFunction records that f has returned, and that its hold is released. It may be called even if f hasn't begun.
func (s *Services) EndFunction(f *lease.Function) {
	f.End()
	s.functions.mu.Lock()
	defer s.functions.mu.Unlock()
	if ended := s.functions.running[f]; ended != nil {
		close(ended)
	}
	delete(s.functions.running, f)
}

// Protect is BeginFunction for a function that runs under h, a lock of this client. ctx is the context of the user's call. If grace
// isn't nil, the function has a grace until the caller closes that channel. The caller must call end after it has released h,
// also after an error.
func (s *Services) Protect(ctx context.Context, h hold.Impl, grace <-chan struct{}) (end func(), _ error) {
	f := lease.NewFunction(h.InnerContext(), h.Name(), lease.OriginOf(ctx), grace)
	return func() { s.EndFunction(f) }, s.BeginFunction(ctx, f)
}

// runningFunctions returns the functions that are running, each with a channel that its end closes.
func (s *Services) runningFunctions() map[*lease.Function]chan struct{} {
	s.functions.mu.Lock()
	defer s.functions.mu.Unlock()
	for f, ended := range s.functions.running {
		if ended == nil {
			s.functions.running[f] = make(chan struct{})
		}
	}
	return maps.Clone(s.functions.running)
}

// AwaitGrace blocks while a function with a grace is running, for at most the command timeout and half of the time that ctx has
// left. The caller must close Waits.Stopped first.
func (s *Services) AwaitGrace(ctx context.Context) {
	limit := s.CommandTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for graces := s.graces(); len(graces) > 0; graces = s.graces() { // such a function may have started another
		for _, grace := range graces {
			select {
			case <-grace:
			case <-ctx.Done():
				return
			case <-s.Waits.Closed:
				return
			}
		}
	}
}

func (s *Services) graces() (graces []<-chan struct{}) {
	for f := range s.runningFunctions() {
		if grace := f.Grace(); grace != nil {
			graces = append(graces, grace)
		}
	}
	return graces
}

// firstRunning returns the first of the names of the running functions, or "".
func (s *Services) firstRunning() string {
	var names []string
	for f := range s.runningFunctions() {
		names = append(names, f.Name)
	}
	if len(names) == 0 {
		return ""
	}
	return slices.Min(names)
}
