package drain

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// A Registry has a client's holds of one kind: locks or permits.
type Registry interface {
	// ListHolds calls State.HoldBegan for each live hold.
	ListHolds()
	// HeldRequests returns how many of its requests only stand for holds that nobody is releasing.
	HeldRequests() int
	// Abandon ends all holds locally with ErrClosed, and leaves them to expire in Redis. It blocks at most until ctx ends.
	Abandon(ctx context.Context)
}

// A Grant is a registry's state for one hold.
type Grant interface {
	// Interrupt cancels the context of the hold with ErrClosed, also if that context is created later. The hold goes on.
	Interrupt()
}

// A Hold describes a live hold.
type Hold struct {
	ID     uint64 // from hold.NewID
	Name   string
	Site   hold.CallSite // of the call that has acquired it
	Origin lease.Origin
	Grant  Grant
}

// holds has the live holds of all registries, from step 1 on. A running client doesn't pay for it.
type holds struct {
	listed sync.Once

	mu      sync.Mutex
	byID    map[uint64]Hold
	byOwner map[string]map[uint64]bool
}

// listHolds blocks until s.holds has the holds that are older than step 1.
func (s *State) listHolds() {
	s.holds.listed.Do(func() {
		for _, registry := range s.cfg.Registries() {
			registry.ListHolds()
		}
	})
}

// HoldBegan records a hold. A registry calls it for each new hold, and in ListHolds, under the mutex that guards the hold.
func (s *State) HoldBegan(h Hold) {
	if !task.IsClosed(s.Stopped) {
		return
	}
	all := &s.holds
	all.mu.Lock()
	defer all.mu.Unlock()
	all.byID[h.ID] = h
	if id := h.Origin.OwnerID(); id != "" {
		if all.byOwner[id] == nil {
			all.byOwner[id] = make(map[uint64]bool)
		}
		all.byOwner[id][h.ID] = true
	}
}

// HoldEnded undoes HoldBegan, under the same mutex. If a release follows, it must already count as a request.
func (s *State) HoldEnded(id uint64) {
	if !task.IsClosed(s.Stopped) {
		return
	}
	defer s.notify()
	all := &s.holds
	all.mu.Lock()
	defer all.mu.Unlock()
	ownerID := all.byID[id].Origin.OwnerID()
	delete(all.byID, id)
	if delete(all.byOwner[ownerID], id); len(all.byOwner[ownerID]) == 0 {
		delete(all.byOwner, ownerID)
	}
}

func (all *holds) has(id uint64) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	_, isLive := all.byID[id]
	return isLive
}

// hasOwner reports whether an explicit owner has a hold whose ID counts.
func (all *holds) hasOwner(ownerID string, counts func(id uint64) bool) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	for id := range all.byOwner[ownerID] {
		if counts(id) {
			return true
		}
	}
	return false
}

func (all *holds) haveEnded() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.byID) == 0
}

func (all *holds) list() []Hold {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.AppendSeq(make([]Hold, 0, len(all.byID)), maps.Values(all.byID))
}
