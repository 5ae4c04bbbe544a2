package numbered

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

const (
	// idleGrace is how long a key must be idle, after its last command's deadline, before its record is deleted.
	idleGrace = time.Second / 4
	// sweepRounds is over how many round trips a sweep spreads its deletions. In one burst they would delay the callers.
	sweepRounds = 64
	// maxSweepConcurrency is the most records that are deleted at a time.
	maxSweepConcurrency = 500
)

// scheduleSweep makes a sweep follow after idleGrace. No goroutine runs until then.
func (c *Client) scheduleSweep() {
	time.AfterFunc(idleGrace, func() { c.cfg.Tasks.Do(c.sweep) })
}

// sweep deletes the records of idle keys. Otherwise a million names that were used once would fill the server's
// memory. It is repeated until no queue remains or the client is closed. Any remaining records expire.
func (c *Client) sweep() {
	idle, done := c.forgetIdle()
	task.Each(len(idle), min(1+len(idle)/sweepRounds, maxSweepConcurrency), func(i int) error {
		q := idle[i]
		if task.IsClosed(c.cfg.Tasks.Done()) {
			return nil
		}
		call := script.NewCall(forgetScript, []string{c.recordKey(q.key)}, q.seq)
		return c.cfg.Runner.Once(context.Background(), call).Err // a record that isn't deleted expires
	})
	if !done {
		c.scheduleSweep()
	}
}

// forgetIdle removes the idle queues, and returns those that have a record. done reports that no queue remains.
func (c *Client) forgetIdle() (idle []*queue, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for key, q := range c.queues {
		if q.running || now.Before(q.keepUntil) || now.Before(q.retryAt) {
			continue
		}
		delete(c.queues, key)
		if q.seq > 0 {
			idle = append(idle, q)
		}
	}
	if len(c.queues) == 0 {
		c.queues = make(map[string]*queue) // a map keeps its largest size
	}
	return idle, len(c.queues) == 0
}
