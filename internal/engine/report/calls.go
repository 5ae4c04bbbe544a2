package report

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// calls is the Source for the calls that wait for permits, latches, multi locks, quorums and the creations of Ensure.
type calls struct {
	mu      sync.Mutex
	waiting list.List // of *LocalWait, in order of their BeginWait
}

// BeginWait records a call that may block, until end is called. It sets the ID and Scope of w, and Since if that is zero.
// r may be nil.
func (r *Reporter) BeginWait(ctx context.Context, w LocalWait) (end func()) {
	if r == nil {
		return func() {}
	}
	w.ID = r.lastWaitID.Add(1)
	w.Scope = owner.ScopeOf(ctx)
	if w.Since.IsZero() {
		w.Since = time.Now()
	}
	c := &r.calls
	c.mu.Lock()
	element := c.waiting.PushBack(&w)
	c.mu.Unlock()
	r.Wake()
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting.Remove(element)
	}
}

// ReportWaits implements Source.
func (c *calls) ReportWaits(s *Snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasSlow := make(map[string]bool)
	for e := c.waiting.Front(); e != nil; e = e.Next() {
		w := e.Value.(*LocalWait)
		if s.Now.Before(w.NotBefore) {
			continue
		}
		if s.IsSlow(w.Since) || hasSlow[w.Key] {
			hasSlow[w.Key] = true
			s.AddWait(*w)
		}
	}
}

// ReportHolds implements Source.
func (c *calls) ReportHolds(*Snapshot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting.Len() > 0
}
