package numbered

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// quiet is how long a name has to rest, after the end of its last command, until its record
	// is removed.
	quiet = time.Second / 4
	// sweepAtOnce is how many records are removed in one pipeline.
	sweepAtOnce = 500
)

// rest notes a line that nobody serves any more, and sees to it that its record is
// removed: a million names that were used once would fill Redis' memory otherwise.
func (c *Client) rest(l *line) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.listed {
		return
	}
	l.listed = true
	c.idle = append(c.idle, l)
	if !c.sweeps {
		c.sweeps = c.Tasks.Go(c.sweep)
	}
}

// sweep removes records, and forgets their names, until all names are forgotten or the
// client is closed: what is left then expires.
func (c *Client) sweep() {
	tick := time.NewTicker(quiet)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.Tasks.Done():
			return
		}
		calls, done := c.forgettable()
		for some := range slices.Chunk(calls, sweepAtOnce) {
			c.Runner.Batch(context.Background(), some) // what fails stays until it expires
		}
		if done {
			return
		}
	}
}

// forgettable forgets the names that have rested for a while, and makes the calls that
// remove their records. It reports whether none is left.
func (c *Client) forgettable() (calls []script.Call, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	idle := c.idle
	c.idle = nil
	for _, l := range idle {
		l.mu.Lock()
		switch {
		case l.served:
			l.listed = false // it comes back when it rests
		case now.Sub(l.used) < quiet+c.Timeout, now.Before(l.strays): // a copy of the last command may still be good
			c.idle = append(c.idle, l)
		default:
			delete(c.lines, l.key)
			if l.number > 0 {
				calls = append(calls, script.NewCall(forgetScript, []string{c.record(l.key)}, l.number))
			}
		}
		l.mu.Unlock()
	}
	c.sweeps = len(c.idle) > 0
	return calls, !c.sweeps
}
