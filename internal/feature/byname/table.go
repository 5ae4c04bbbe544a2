// Package byname keeps the holds of holdfast.NamedLocks, whose callers unlock by name.
package byname

import (
	"context"
	"sync"
	"time"
)

// Table has the holds that haven't been unlocked, including lost ones. The zero value is ready to use.
type Table struct {
	mu    sync.Mutex
	taken map[string]*namedHolds
}

// Hold is the part of an rlock.Hold that the table and its caller need.
type Hold interface {
	ExpiresAt() time.Time // zero after the hold has ended
	Unlock(context.Context) error
}

// Access is one side of a read-write lock.
type Access int

// The two sides.
const (
	Exclusive Access = iota
	Shared
)

// namedHolds are the holds of one name that haven't been unlocked.
type namedHolds struct {
	access Access
	holds  []Hold        // oldest first; never empty
	freed  chan struct{} // closed when the last one is unlocked
}

// Add adds a hold and returns nil, unless earlier holds exclude it. It then returns a channel that is closed when they
// are gone.
func (t *Table) Add(name string, a Access, h Hold) (freed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.taken == nil {
		t.taken = make(map[string]*namedHolds)
	}
	switch taken := t.taken[name]; {
	case taken == nil:
		t.taken[name] = &namedHolds{access: a, holds: []Hold{h}, freed: make(chan struct{})}
	case a == Shared && taken.access == Shared && !taken.holds[0].ExpiresAt().IsZero():
		taken.holds = append(taken.holds, h)
	default:
		return taken.freed
	}
	return nil
}

// Remove removes and returns the oldest hold of a name, or nil if it has none with that access.
func (t *Table) Remove(name string, a Access) Hold {
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := t.taken[name]
	if taken == nil || taken.access != a {
		return nil
	}
	h := taken.holds[0]
	taken.holds = taken.holds[1:]
	if len(taken.holds) == 0 {
		delete(t.taken, name)
		close(taken.freed)
	}
	return h
}
