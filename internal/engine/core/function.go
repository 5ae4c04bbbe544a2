package core

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Shutdown never takes a hold from a function that holdfast runs. It has three steps:
//
//  1. It closes Waits.Stopped, which ends all acquisitions except those of functions that have a grace. AwaitGrace waits for
//     these functions. Nothing is canceled or released yet.
//  2. It closes Waits.Closed, and Drain cancels every function.
//  3. Drain releases each hold as soon as no function relies on it; see Drainage.

// functions are those that run under the holds of one client.
type functions struct {
	mu      sync.Mutex
	running map[*lease.Function]registration
}

type registration struct {
	ended chan struct{} // closed at the function's end; nil until Shutdown needs it
	// holds is nil if the function began with a hold of this client. See OfferFunction.
	holds func() bool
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
	s.functions.addLocked(f, registration{})
	return nil
}

// OfferFunction is BeginFunction for a client that has no member of the function's quorum yet. Shutdown ignores f unless holds
// reports that a member has joined since.
func (s *Services) OfferFunction(f *lease.Function, holds func() bool) {
	s.functions.mu.Lock()
	defer s.functions.mu.Unlock()
	s.functions.addLocked(f, registration{holds: holds})
}

// addLocked registers f, unless it is registered.
func (fs *functions) addLocked(f *lease.Function, r registration) {
	if fs.running == nil {
		fs.running = make(map[*lease.Function]registration)
	}
	if _, hasBegun := fs.running[f]; !hasBegun {
		fs.running[f] = r
	}
}

// EndFunction records that f has returned, and that its hold is released. It may be called even if f hasn't begun.
func (s *Services) EndFunction(f *lease.Function) {
	f.End()
	s.functions.mu.Lock()
	defer s.functions.mu.Unlock()
	if ended := s.functions.running[f].ended; ended != nil {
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
	ends := make(map[*lease.Function]chan struct{})
	for f, r := range s.functions.snapshot() {
		if r.holds == nil || r.holds() {
			ends[f] = r.ended
		}
	}
	return ends
}

func (fs *functions) snapshot() map[*lease.Function]registration {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for f, r := range fs.running {
		if r.ended == nil {
			fs.running[f] = registration{ended: make(chan struct{}), holds: r.holds}
		}
	}
	return maps.Clone(fs.running)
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

// hasHoldingFunction reports whether a function has yet to begin the release of its hold.
func (s *Services) hasHoldingFunction() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.runningFunctions())), (*lease.Function).IsHolding)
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
