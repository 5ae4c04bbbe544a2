package drain

import (
	"context"
	"slices"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// A Call describes an acquisition to Refuses. The zero value is one that has acquired nothing so far.
type Call struct {
	// FirstHoldID, unless it is 0, is the least ID that a hold of the call itself can have. Such holds don't admit it, or a multi
	// lock would go on waiting because it has its first member.
	FirstHoldID uint64
	// NeedsGrace means that the call is for a function with a grace. Inside any other work, such as a leader's, those would keep
	// beginning until step 3 interrupts one.
	NeedsGrace bool
}

// Refuses reports whether an acquisition with ctx must fail with ErrClosed. Between the steps 1 and 4 that is so unless ctx derives
// from a live hold of this client, or has an explicit owner with such a hold.
//
// A call that blocks waits for Stopped. If it isn't refused then, it goes on to wait for Closed. The caller must hold no mutex.
func (s *State) Refuses(ctx context.Context, c Call) bool {
	switch {
	case !task.IsClosed(s.Stopped):
		return false
	case task.IsClosed(s.Closed), c.NeedsGrace && !lease.HasGrace(ctx):
		return true
	}
	s.listHolds()
	isEarlier := func(id uint64) bool { return c.FirstHoldID == 0 || id < c.FirstHoldID }
	return !s.holds.hasOwner(lease.OriginOf(ctx).OwnerID(), isEarlier) && !s.isInsideHold(ctx, isEarlier)
}

// isInsideHold reports whether ctx derives from a live hold of this client whose ID counts.
func (s *State) isInsideHold(ctx context.Context, counts func(id uint64) bool) bool {
	for held := range lease.Around(ctx) {
		if slices.ContainsFunc(held.HoldIDs(), func(id uint64) bool { return counts(id) && s.holds.has(id) }) {
			return true
		}
	}
	return false
}

// Admit calls begin, unless the call is refused. begin must do nothing and return false if the given channel is closed, and must
// check that under the mutex that orders it with Shutdown. Admit reports whether begin has returned true.
func (s *State) Admit(ctx context.Context, c Call, begin func(unless <-chan struct{}) bool) bool {
	return begin(s.Stopped) || !s.Refuses(ctx, c) && begin(s.Closed)
}
