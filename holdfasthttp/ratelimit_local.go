package holdfasthttp

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/ceiling"
)

const (
	// maxLocalWindows bounds the memory of localCounts. A key has one window for each of its limits.
	maxLocalWindows = 100_000
	// sweepInterval is how often localCounts frees the counts that it no longer needs.
	sweepInterval = time.Minute
	// outageEnd is how long no check must have failed before all counts are dropped. One reply doesn't end an outage,
	// because another node of a cluster may still be down.
	outageEnd = 10 * time.Minute
)

// localCounts limits the requests that Redis has failed to decide. It counts them in fixed windows, which begin at origin.
type localCounts struct {
	origin    time.Time
	isRunning atomic.Bool // a sweep is scheduled; written under mu. Otherwise there are no counts

	mu           sync.Mutex
	keys         map[string]*list.Element // of byUse, by counter.id
	byUse        list.List                // of localKey, the most recently used first
	size         int                      // the number of windows in keys
	failedAt     time.Time                // of the last check that failed
	hasRecovered bool                     // Redis has admitted a request since failedAt
}

// localKey has a window for each limit of a key.
type localKey struct {
	id      string
	windows []localWindow
}

// localWindow counts the requests of one key under one limit. Its times are relative to localCounts.origin.
type localWindow struct {
	ceiling.Ceiling
	end time.Duration // of the latest window with a request
	// Checks don't fail in the order in which their requests arrived, so the window before the latest is kept too.
	latest, previous int64
}

// endAt returns the end of the window that contains t.
func (w *localWindow) endAt(t time.Duration) time.Duration { return t.Truncate(w.Period) + w.Period }

// countAt returns the count of the window that contains t. For a window that is no longer kept, it returns a new count.
func (w *localWindow) countAt(t time.Duration) *int64 {
	end := w.endAt(t)
	switch {
	case end == w.end+w.Period:
		w.end, w.latest, w.previous = end, 0, w.latest
	case end > w.end:
		w.end, w.latest, w.previous = end, 0, 0
	case end == w.end-w.Period:
		return &w.previous
	case end < w.end:
		return new(int64)
	}
	return &w.latest
}

// admit counts a request under all ceilings, or under none if one is reached. It then returns the time until all have
// room.
//
// The request counts at its arrival, because the checks of many windows can wait for Redis and then fail together.
func (c *localCounts) admit(id string, ceilings []ceiling.Ceiling, arrivedAt time.Time) (retryAfter time.Duration, isAdmitted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedAt = time.Now()
	c.hasRecovered = false
	windows, arrival := c.windowsLocked(id, ceilings), arrivedAt.Sub(c.origin)
	var fullUntil time.Duration
	for i := range windows {
		if w := &windows[i]; *w.countAt(arrival) >= w.Amount {
			fullUntil = max(fullUntil, w.endAt(arrival))
		}
	}
	if fullUntil > 0 {
		return max(fullUntil-time.Since(c.origin), time.Millisecond), false
	}
	for i := range windows {
		*windows[i].countAt(arrival)++
	}
	return 0, true
}

// windowsLocked returns the windows of a key, which it adds if necessary. It makes room by evicting the least recently
// used keys, so a key that floods keeps its counts.
func (c *localCounts) windowsLocked(id string, ceilings []ceiling.Ceiling) []localWindow {
	if e, isKnown := c.keys[id]; isKnown {
		c.byUse.MoveToFront(e)
		return e.Value.(localKey).windows
	}
	for c.size > 0 && c.size+len(ceilings) > maxLocalWindows {
		c.removeLocked(c.byUse.Back())
	}
	if !c.isRunning.Swap(true) {
		c.keys = make(map[string]*list.Element)
		time.AfterFunc(sweepInterval, c.sweep)
	}
	windows := make([]localWindow, len(ceilings))
	for i := range windows {
		windows[i].Ceiling = ceilings[i]
	}
	c.keys[id] = c.byUse.PushFront(localKey{id, windows})
	c.size += len(windows)
	return windows
}

func (c *localCounts) removeLocked(e *list.Element) {
	key := c.byUse.Remove(e).(localKey)
	c.size -= len(key.windows)
	delete(c.keys, key.id)
}

// drop forgets the counts of a key whose request Redis has admitted. A refusal doesn't show that Redis works again,
// because a server that is out of memory can still refuse.
func (c *localCounts) drop(id string) {
	if !c.isRunning.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasRecovered = true
	if e, isKnown := c.keys[id]; isKnown {
		c.removeLocked(e)
	}
}

// sweep frees the keys whose windows have ended, and all keys after the outage. It runs again while any are left.
func (c *localCounts) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Since(c.origin)
	isOver := c.hasRecovered && time.Since(c.failedAt) >= outageEnd
	for _, e := range c.keys {
		if isOver || !slices.ContainsFunc(e.Value.(localKey).windows, func(w localWindow) bool { return w.end > now }) {
			c.removeLocked(e)
		}
	}
	if len(c.keys) > 0 {
		time.AfterFunc(sweepInterval, c.sweep)
		return
	}
	c.keys = nil // an empty map keeps its memory
	c.isRunning.Store(false)
}
