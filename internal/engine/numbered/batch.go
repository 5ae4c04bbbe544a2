package numbered

import (
	"slices"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// Batch is a group of operations that are chosen when their command is built. No caller waits for them. The methods
// run on the goroutine that sends the key's commands, and must not block on Redis.
type Batch interface {
	// Work returns what the batch would ask for now, or the zero value if that is no new work. See Client.WorkChanged.
	Work() throttle.Work
	// Build appends at most limit operations to the empty ops, and must not keep that slice. Only their Verb, Args, Grants,
	// RetriedWithin and OnCancel are used. OnCancel must not be Deliver. With Drop, an operation isn't retried for its
	// own sake.
	Build(ops []Operation, limit int) []Operation
	// OnReplies is called once, with a reply for each operation. It must not keep the slice.
	OnReplies([]Reply)
	// OnStuck is called after each attempt that fails with an error that may never go away. Retries continue.
	OnStuck(error)
}

// submission is a batch that isn't built yet.
type submission struct {
	Batch
	target *Target
}

// builtBatch collects the replies to the operations of a batch.
type builtBatch struct {
	Batch
	replies []Reply
	missing int
}

// Submit adds a batch to the next command that has room for it. It doesn't block. If the client is closed, it
// returns false and none of the batch's methods is called.
func (c *Client) Submit(t *Target, b Batch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.startLocked(t)
	if q != nil {
		q.batches = append(q.batches, submission{b, t})
	}
	return q != nil
}

// IsSending reports whether any operation is queued or in flight, other than on a rate.
func (c *Client) IsSending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, q := range c.queues {
		if q.running && !q.isRate {
			return true
		}
	}
	return false
}

// LastError returns the error of the last attempt to send a command on the target's key, or nil.
func (c *Client) LastError(t *Target) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if q := c.queues[t.key]; q != nil {
		return q.lastErr
	}
	return nil
}

// buildBatches builds the first batches that use the script next, until they have limit operations, and appends those to
// s.ops. They have a limit of their own, so that a backlog of other operations cannot starve them. A batch that is submitted
// meanwhile is left for the next command.
func (q *queue) buildBatches(s *sender, next *script.Script, limit int) {
	q.client.mu.Lock()
	submitted := q.batches // only this goroutine removes any
	q.client.mu.Unlock()
	n := 0
	for end := len(s.ops) + limit; n < len(submitted) && len(s.ops) < end && submitted[n].target.script == next; n++ {
		s.build(submitted[n], limit)
	}
	q.batchSkipped = n == 0 && len(submitted) > 0
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	q.batches = slices.Delete(q.batches, 0, n)
}

// build builds a batch, and appends its operations to s.ops.
func (s *sender) build(b submission, limit int) {
	s.built = b.Build(emptied(s.built), limit)
	n := len(s.built)
	if n == 0 {
		b.OnReplies(nil)
		return
	}
	batch := &extend(&s.batches, 1)[0]
	*batch = builtBatch{Batch: b.Batch, replies: extend(&s.replies, n), missing: n}
	pending := extend(&s.pending, n)
	for i, op := range s.built {
		pending[i] = pendingOp{
			canceled: true, batch: batch, index: i,
			Target: b.target, Verb: op.Verb, Args: op.Args, Grants: op.Grants, RetriedWithin: op.RetriedWithin, OnCancel: op.OnCancel,
		}
		s.ops = append(s.ops, &pending[i])
	}
}

// finish records the reply to an operation. The last one calls OnReplies.
func (b *builtBatch) finish(index int, reply Reply) {
	b.replies[index] = reply
	if b.missing--; b.missing == 0 {
		b.OnReplies(b.replies)
	}
}
