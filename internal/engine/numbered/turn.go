package numbered

import (
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// A command needs a turn if all that is pending on its key is new work. Otherwise it is sent at once, and takes the
// new work along, so the operations on one key keep their order.

// isNew reports whether the operation starts something, as opposed to keeping it or giving it back.
func (op *Operation) isNew() bool { return !op.Essential && op.OnCancel != Deliver }

// WorkChanged must be called when the result of the Work of a submitted Batch changes. It doesn't block.
func (c *Client) WorkChanged(t *Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if q := c.queues[t.key]; q != nil {
		task.Wake(q.wake)
	}
}

// IsHeldBack reports whether the next command on the target's key waits for its turn.
func (c *Client) IsHeldBack(t *Target) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.queues[t.key]
	return q != nil && q.isHeldBack.Load()
}

// awaitTurn blocks until the next command may be built.
func (q *queue) awaitTurn(turn *throttle.Turn) {
	defer q.isHeldBack.Store(false)
	for work := q.newWork(); work.IsNew(); work = q.newWork() {
		if q.client.cfg.Runner.Enter(turn, q.key, work, q.wake) {
			return
		}
		q.isHeldBack.Store(true)
		select {
		case <-q.wake:
		case <-q.client.cfg.Tasks.Done(): // Enter returns true from now on
		}
	}
	turn.Cancel()
}

// newWork returns what is pending, if all of it is new work.
func (q *queue) newWork() throttle.Work {
	q.client.mu.Lock()
	work, continuing, batches := q.work, q.continuing, q.batches // only this goroutine removes batches
	q.client.mu.Unlock()
	if continuing > 0 {
		return throttle.Work{}
	}
	for _, b := range batches {
		more := b.Work()
		more.Grants = more.Grants && q.client.isReplicated(b.target)
		if !more.IsNew() {
			return throttle.Work{}
		}
		work.Add(more)
	}
	return work
}
