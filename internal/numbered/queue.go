package numbered

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Limits of one command, during which Redis does nothing else. A single operation may exceed maxArgs.
const (
	maxOperations = 100
	maxArgs       = 1000
)

// pendingOp is an operation that is queued or in flight.
type pendingOp struct {
	Operation
	reply    chan Reply // capacity 1; gets the caller's only reply, under Client.mu
	canceled bool       // that reply has Canceled set
}

// queue is a client's pending operations on one key. One goroutine sends them, and exits when there are none.
type queue struct {
	client *Client
	key    string

	// Guarded by Client.mu.
	running bool
	waiting []*pendingOp // not in flight
	lastErr error        // of the last attempt; only the sending goroutine writes it

	// Owned by the sending goroutine, or by the sweeper while there is none.
	backoff   script.Backoff // before the next attempt
	seq       uint64         // of the last command that may have run
	keepUntil time.Time      // until then a duplicate may arrive, and must find the record
}

// enqueue adds an operation to its key's queue, and starts the queue's goroutine if necessary. It returns nil if
// the client is closed.
func (c *Client) enqueue(p *pendingOp) *queue {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queues) == 0 {
		c.cfg.Tasks.Go(c.sweep)
	}
	q := c.queues[p.Target.key]
	if q == nil {
		q = &queue{client: c, key: p.Target.key}
		c.queues[q.key] = q
	}
	if !q.running && !c.cfg.Tasks.Go(q.run) {
		return nil
	}
	q.running = true
	if p.Priority {
		q.waiting = slices.Insert(q.waiting, 0, p)
	} else {
		q.waiting = append(q.waiting, p)
	}
	return q
}

// run sends commands until the queue is empty.
func (q *queue) run() {
	open := true
	for ops := q.next(); len(ops) > 0; ops = q.next() {
		if open {
			open = q.send(ops)
		} else {
			q.finish(Reply{Err: errs.ErrClosed}, ops...)
		}
	}
}

// next removes and returns the operations of the next command: the longest prefix of the queue that shares one
// script and fits the limits. If the queue is empty, it clears running.
func (q *queue) next() []*pendingOp {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	n, args := 0, 0
	for _, p := range q.waiting {
		args += len(p.Args)
		if n > 0 && (n == maxOperations || args > maxArgs || p.Target.script != q.waiting[0].Target.script) {
			break
		}
		n++
	}
	ops := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	q.running = n > 0
	return ops
}

// requeue returns operations that certainly didn't run to the front of the queue. It fails the canceled ones
// instead, except those with Deliver.
func (q *queue) requeue(ops []*pendingOp) {
	var wanted, unwanted []*pendingOp
	q.client.mu.Lock()
	for _, p := range ops {
		if p.canceled && p.OnCancel != Deliver {
			unwanted = append(unwanted, p)
		} else {
			wanted = append(wanted, p)
		}
	}
	q.waiting = slices.Insert(q.waiting, 0, wanted...)
	q.client.mu.Unlock()
	q.finish(Reply{Err: cmp.Or(q.lastErr, script.ErrNoReply)}, unwanted...)
}

// finish passes the final reply to each operation's caller, or to OnLateResult if the caller has stopped waiting.
func (q *queue) finish(reply Reply, ops ...*pendingOp) {
	for _, p := range ops {
		q.client.mu.Lock()
		canceled := p.canceled
		if !canceled {
			p.reply <- reply
		}
		q.client.mu.Unlock()
		if canceled && p.OnLateResult != nil {
			p.OnLateResult(reply)
		}
	}
}

// cancel gives the caller a Canceled reply, unless it already has a reply. It removes the operation from the queue
// if that is still possible, and reports whether it did.
func (q *queue) cancel(p *pendingOp) (removed bool) {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	if p.canceled || len(p.reply) > 0 {
		return false
	}
	if i := slices.Index(q.waiting, p); i >= 0 && p.OnCancel != Deliver {
		q.waiting = slices.Delete(q.waiting, i, i+1)
		removed = true
	}
	p.canceled = true
	p.reply <- Reply{Canceled: true, MaybeRan: !removed, Err: q.lastErr}
	return removed
}

func (q *queue) setLastErr(err error) {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	q.lastErr = err
}
