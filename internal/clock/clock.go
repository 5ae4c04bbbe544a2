// Package clock knows what a Redis server's clock says, from the times that its
// answers bring. Commands that must not run late say until when they are good, by that
// clock.
package clock

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// reading is what a server's clock said, and when. It is never ahead of the server by more than the server's
// clock was set back since: an answer's time counts from the moment at which it arrived.
type reading struct {
	server int64     // milliseconds since 1970
	at     time.Time // by the monotonic clock
}

func (r reading) later(now time.Time) int64 { return r.server + now.Sub(r.at).Milliseconds() }

// anySlot is where the reading of any server stands: of the only one, or of the last that answered.
const anySlot = -1

// Clocks are those of all servers of a client: one, or one per master of a cluster.
type Clocks struct {
	cluster bool

	mu     sync.Mutex
	bySlot map[int]reading
}

// New makes clocks that know nothing.
func New(cluster bool) *Clocks { return &Clocks{cluster: cluster, bySlot: make(map[int]reading)} }

// slots are those whose readings count for a key, the best first.
func (c *Clocks) slots(key string) []int {
	if c.cluster {
		return []int{keys.Slot(key), anySlot}
	}
	return []int{anySlot}
}

// At is the time of the server that has key at a moment, in milliseconds since 1970. On a cluster a server that
// hasn't answered yet is taken to agree with the others. If none has, it isn't known, and taken to agree with ours.
func (c *Clocks) At(key string, now time.Time) (ms int64, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, slot := range c.slots(key) {
		if r, ok := c.bySlot[slot]; ok {
			return r.later(now), true
		}
	}
	return now.UnixMilli(), false
}

// Observe takes the server's time from an answer about key to a question that was sent at asked
// and answered at received. What was known before is kept if the answer agrees with it:
// then it is the better estimate.
func (c *Clocks) Observe(key string, ms int64, asked, received time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, slot := range c.slots(key) {
		r, ok := c.bySlot[slot]
		if known := r.later(received); !ok || known < ms || known > ms+received.Sub(asked).Milliseconds()+1 {
			c.bySlot[slot] = reading{ms, received}
		}
	}
}
