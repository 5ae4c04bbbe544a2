// Package clock estimates the clocks of Redis servers from the timestamps in their replies. Commands that must
// not run late carry a deadline in server time, so clock skew between client and server doesn't matter.
package clock

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
)

// reading is a server's timestamp and when its reply arrived. Counting from the arrival keeps the estimate from
// running ahead of the server, unless the server's clock is set back.
type reading struct {
	server int64     // milliseconds since 1970
	at     time.Time // by the monotonic clock
}

func (r reading) estimate(now time.Time) int64 { return r.server + now.Sub(r.at).Milliseconds() }

// anySlot is the map key of the latest reading from any server. On a single server it is the only key.
const anySlot = -1

// Clocks estimates the clocks of a client's servers: one server, or the masters of a cluster.
type Clocks struct {
	cluster bool

	mu     sync.Mutex
	bySlot map[int]reading
}

// New returns Clocks without any readings.
func New(cluster bool) *Clocks { return &Clocks{cluster: cluster, bySlot: make(map[int]reading)} }

// slots returns the slots whose readings apply to key, the most specific first.
func (c *Clocks) slots(key string) []int {
	if c.cluster {
		return []int{keys.Slot(key), anySlot}
	}
	return []int{anySlot}
}

// At estimates the time of key's server at the local time now, in Unix milliseconds. If key's slot has no reading
// yet, it uses that of another slot. If there is no reading at all, it returns the local time and false.
func (c *Clocks) At(key string, now time.Time) (ms int64, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, slot := range c.slots(key) {
		if r, ok := c.bySlot[slot]; ok {
			return r.estimate(now), true
		}
	}
	return now.UnixMilli(), false
}

// Observe records the server time ms from a reply about key. The command was sent at sentAt, and the reply
// arrived at received. An earlier reading that is consistent with ms is the better estimate, and is kept.
func (c *Clocks) Observe(key string, ms int64, sentAt, received time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, slot := range c.slots(key) {
		r, ok := c.bySlot[slot]
		estimate, latest := r.estimate(received), ms+received.Sub(sentAt).Milliseconds()+1
		if !ok || estimate < ms || estimate > latest {
			c.bySlot[slot] = reading{ms, received}
		}
	}
}
