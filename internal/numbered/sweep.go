package numbered

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// idleGrace is how long a key must be idle, after its last command's deadline, before its record is deleted.
	idleGrace = time.Second / 4
	// sweepBatchSize is how many records are deleted in one pipeline.
	sweepBatchSize = 500
)

// scheduleSweep makes a sweep follow after idleGrace. No goroutine runs until then.
func (c *Client) scheduleSweep() {
	time.AfterFunc(idleGrace, func() { c.cfg.Tasks.Do(c.sweep) })
}

// sweep deletes the records of idle keys. Otherwise a million names that were used once would fill the server's
// memory. It is repeated until no queue remains or the client is closed. Any remaining records expire.
func (c *Client) sweep() {
	calls, done := c.forgetIdle()
	for chunk := range slices.Chunk(calls, sweepBatchSize) {
		c.cfg.Runner.Batch(context.Background(), chunk) // a record that isn't deleted expires
	}
	if !done {
		c.scheduleSweep()
	}
}

// forgetIdle removes the idle queues, and returns the calls that delete their records. done reports that no queue
// remains.
func (c *Client) forgetIdle() (calls []script.Call, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for key, q := range c.queues {
		if q.running || now.Before(q.keepUntil) {
			continue
		}
		delete(c.queues, key)
		if q.seq > 0 {
			calls = append(calls, script.NewCall(forgetScript, []string{c.recordKey(key)}, q.seq))
		}
	}
	if len(c.queues) == 0 {
		c.queues = make(map[string]*queue) // a map keeps its largest size
	}
	return calls, len(c.queues) == 0
}
