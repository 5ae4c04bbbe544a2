package numbered

import (
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// Batch is a group of operations that are chosen when their command is built. No caller waits for them, and the
// client retries until their outcome is known. The functions run on the goroutine that sends the key's commands,
// and must not block on Redis.
type Batch struct {
	Target *Target
	// Work, unless it is nil, returns what the batch would ask for now, if that is new work. See Client.WorkChanged.
	Work func() throttle.Work
	// Build returns at most limit operations, possibly none. Only their Verb, Args, Grants and RetriedWithin are used.
	Build func(limit int) []Operation
	// OnReplies is called once, with a reply for each operation.
	OnReplies func([]Reply)
	// OnStuck is called after each attempt that fails with an error that may never go away. Retries continue.
	OnStuck func(error)
	// BestEffort means that the operations aren't retried for their own sake. OnStuck may be nil then.
	BestEffort bool
}

// Submit adds a batch to the next command that has room for it. It doesn't block. If the client is closed, it
// returns false and none of the batch's functions is called.
func (c *Client) Submit(b Batch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.startLocked(b.Target)
	if q != nil {
		q.batches = append(q.batches, b)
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

// buildBatches builds the first batches that use script s, until they have limit operations. They have a limit of
// their own, so that a backlog of other operations cannot starve them. A batch that is submitted meanwhile is left
// for the next command.
func (q *queue) buildBatches(s *script.Script, limit int) (ops []*pendingOp, built []Batch) {
	q.client.mu.Lock()
	submitted := q.batches // only this goroutine removes any
	q.client.mu.Unlock()
	n := 0
	for ; n < len(submitted) && len(ops) < limit && submitted[n].Target.script == s; n++ {
		if more := submitted[n].build(limit); len(more) > 0 {
			ops, built = append(ops, more...), append(built, submitted[n])
		}
	}
	q.batchSkipped = n == 0 && len(submitted) > 0
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	clear(q.batches[:n])
	q.batches = q.batches[n:]
	return ops, built
}

// build returns the batch's operations. The last of them to finish calls OnReplies.
func (b Batch) build(limit int) []*pendingOp {
	operations := b.Build(limit)
	if len(operations) == 0 {
		b.OnReplies(nil)
	}
	ops, replies, missing := make([]*pendingOp, len(operations)), make([]Reply, len(operations)), len(operations)
	onCancel := Resolve
	if b.BestEffort {
		onCancel = Drop
	}
	for i, op := range operations {
		ops[i] = &pendingOp{
			canceled: true,
			Target:   b.Target, Verb: op.Verb, Args: op.Args, Grants: op.Grants, RetriedWithin: op.RetriedWithin, OnCancel: onCancel,
			OnLateResult: func(reply Reply) {
				replies[i] = reply
				if missing--; missing == 0 {
					b.OnReplies(replies)
				}
			},
		}
	}
	return ops
}
