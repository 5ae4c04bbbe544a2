package report

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/owner"
)

// calls is the Source for the calls that wait for permits, latches, quorums and the creations of Ensure.
type calls struct {
	mu      sync.Mutex
	waiting list.List // of *LocalWait, oldest first
}

// BeginWait records a call that may block, until end is called. It sets the ID, Since and Scope of w. r may be nil.
func (r *Reporter) BeginWait(ctx context.Context, w LocalWait) (end func()) {
	if r == nil {
		return func() {}
	}
	w.ID, w.Since, w.Scope = r.lastWaitID.Add(1), time.Now(), owner.ScopeOf(ctx)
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
