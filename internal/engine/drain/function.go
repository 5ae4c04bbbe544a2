package drain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// functions are those that run under the holds of one client.
type functions struct {
	mu sync.Mutex
	// running has the argument hasMember of each offered function, and nil for the others.
	running functionSet
	graces  map[*lease.Function]bool
	// shielded has the functions that step 3 cancels when the function around them ends.
	shielded map[*lease.Function][]*lease.Function
}

// BeginFunction makes Shutdown wait for f, until EndFunction. ctx is the context of the user's call. It returns ErrClosed if f must
// not start, because Shutdown has begun since its hold was acquired.
func (s *State) BeginFunction(ctx context.Context, f *lease.Function) error {
	begin := func(unless <-chan struct{}) bool { return s.functions.add(f, nil, unless) }
	if begin(s.Stopped) { // as Admit would, but without listing the holds of f
		return nil
	}
	call := Call{NeedsGrace: f.HasOwnGrace()}
	if own := f.HoldIDs(); len(own) > 0 {
		call.FirstHoldID = slices.Min(own)
	}
	if !s.Admit(ctx, call, begin) {
		return fmt.Errorf("%w: the function of %s was not called", errs.ErrClosed, errs.Quote(f.Name))
	}
	if task.IsClosed(s.Canceled) && !s.functions.shield(f) {
		f.Cancel()
	}
	return nil
}

// OfferFunction is BeginFunction for a client that has no member of the function's quorum yet. Step 3 forgets f, unless hasMember
// reports that a member has joined since, or f covers another hold of this client.
func (s *State) OfferFunction(f *lease.Function, hasMember func() bool) {
	s.functions.add(f, hasMember, s.Canceled)
}

// Protect is BeginFunction for a function that is about to run under h, a lock of this client. The caller must call EndFunction
// after it has released h, also after an error.
func (s *State) Protect(ctx context.Context, h hold.Impl, grace lease.Grace) (*lease.Function, error) {
	f := lease.NewFunction(h.InnerContext(), h, h.Name(), lease.OriginOf(ctx), grace)
	return f, s.BeginFunction(ctx, f)
}

// add registers f, unless the channel is closed or f is registered. It returns false in the first case.
func (fs *functions) add(f *lease.Function, hasMember func() bool, unless <-chan struct{}) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if task.IsClosed(unless) {
		return false
	}
	if _, hasBegun := fs.running[f]; !hasBegun {
		fs.running[f] = hasMember
	}
	if f.HasOwnGrace() {
		fs.graces[f] = true
	}
	return true
}

// EndGrace records that a function with a grace has returned. Its hold may last longer.
func (s *State) EndGrace(f *lease.Function) {
	f.EndGrace()
	defer s.notify()
	s.functions.mu.Lock()
	defer s.functions.mu.Unlock()
	delete(s.functions.graces, f)
}

// EndFunction records that f has returned, and that its hold is released. It may be called even if f hasn't begun.
func (s *State) EndFunction(f *lease.Function) {
	f.End()
	fs := &s.functions
	fs.mu.Lock()
	inner := fs.shielded[f]
	delete(fs.running, f)
	delete(fs.shielded, f)
	fs.mu.Unlock()
	for _, f := range inner {
		if !fs.shield(f) {
			f.Cancel()
		}
	}
	s.notify()
}

func (fs *functions) hasGrace() bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return len(fs.graces) > 0
}

func (fs *functions) haveEnded() bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return len(fs.running) == 0
}

// functionSet is the functions that are running at one moment.
type functionSet map[*lease.Function]func() bool

func (fs *functions) snapshot() functionSet {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return maps.Clone(fs.running)
}

// around returns the innermost of the functions in which a call was made, or nil.
func (running functionSet) around(call lease.Origin) *lease.Function {
	for f := range call.Functions() {
		if _, isRunning := running[f]; isRunning {
			return f
		}
	}
	return nil
}

// uncoveredHolds returns the holds that none of the functions covers.
func (s *State) uncoveredHolds(running functionSet) []Hold {
	holds, isOwn := s.holds.list(), make(map[uint64]bool)
	for f := range running {
		for _, id := range f.HoldIDs() {
			isOwn[id] = true
		}
	}
	return slices.DeleteFunc(holds, func(h Hold) bool { return isOwn[h.ID] || running.around(h.Origin) != nil })
}

// cancelFunctions cancels the running functions. A function inside another gets the cancellation through its context, unless the user has
// shielded it with context.WithoutCancel. It is then a step that must finish, for as long as the outer function runs.
func (s *State) cancelFunctions() {
	running, coversHold := s.functions.snapshot(), make(map[*lease.Function]bool)
	if len(running) == 0 {
		return
	}
	for _, h := range s.holds.list() {
		for f := running.around(h.Origin); f != nil && !coversHold[f]; f = running.around(f.Origin()) {
			coversHold[f] = true
		}
	}
	for f, hasMember := range running {
		if hasMember != nil && !hasMember() && !coversHold[f] {
			delete(running, f)
			s.functions.forget(f)
		}
	}
	for f := range running {
		if f.HasOwnGrace() || !s.functions.shield(f) {
			f.Cancel()
		}
	}
}

func (fs *functions) forget(f *lease.Function) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	delete(fs.running, f)
}

// shield leaves the cancellation of f to the end of the running function around it. It returns false if there is none.
func (fs *functions) shield(f *lease.Function) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	outer := fs.running.around(f.Origin())
	if outer == nil {
		return false
	}
	fs.shielded[outer] = append(fs.shielded[outer], f)
	return true
}
