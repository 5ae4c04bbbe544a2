package numbered

import (
	"cmp"
	"container/list"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// Limits of one command, during which Redis does nothing else. One command is in flight at a time, so they also
// limit the throughput. They therefore grow with the round trip, to keep up with 25,000 operations a second.
const (
	minOperations    = 100
	maxOperations    = 1000
	operationSpacing = time.Second / 25_000

	// Arguments beyond the usual ones of an operation are permit IDs. A single operation may exceed maxExtraArgs.
	usualArgs    = 6
	maxExtraArgs = 1000

	// maxWords is the largest number of arguments that ElastiCache Serverless accepts.
	maxWords = 3999
	// commandWords and operationWords are how many each has besides keys and arguments; see buildCall.
	commandWords, operationWords = 5, 4
)

// operationLimit returns how many queued operations fit into one command.
func operationLimit(roundTrip time.Duration) int {
	return int(min(max(roundTrip/operationSpacing, minOperations), maxOperations))
}

// pendingOp is an operation that is queued or in flight.
type pendingOp struct {
	Operation
	work     throttle.Work // zero unless it is new work
	reply    chan Reply    // capacity 1; gets the caller's only reply, under Client.mu
	canceled bool          // that reply has Canceled set, or the operation belongs to a Batch and has no caller
	queued   *list.Element // in queue.waiting; nil while it is in flight
	batch    *builtBatch   // to which it belongs, or nil
	index    int           // in that batch
}

// queue is a client's pending operations on one key. One goroutine sends them, and exits when there are none.
type queue struct {
	client     *Client
	key        string
	isRate     bool          // see Target
	wake       chan struct{} // one slot; wakes the sender when operations change or the throttle admits it
	isHeldBack atomic.Bool   // the next command waits for its turn

	// Guarded by Client.mu.
	running    bool
	waiting    list.List      // of *pendingOp that are not in flight
	work       throttle.Work  // of those that are new work
	continuing int            // how many of them are not
	undos      map[uint64]int // how many of them undo the grants of each command
	batches    []submission   // not built yet
	lastErr    error          // of the last attempt; only the sending goroutine writes it

	// Owned by the sending goroutine, or by the sweeper while there is none.
	backoff      script.Backoff // before the next attempt
	seq          uint64         // of the last command that may have run
	keepUntil    time.Time      // until then a duplicate may arrive, and must find the record
	retryAt      time.Time      // of a refused operation of the last command; see Operation.RetriedWithin
	unreplicated []uint64       // the commands whose grants may still need an undo
	batchSkipped bool           // the first batch needs another script than the last command had
}

// startLocked returns the queue of a key, and starts its goroutine if necessary. It returns nil if the client is
// closed.
func (c *Client) startLocked(target *Target) *queue {
	key := target.key
	if len(c.queues) == 0 {
		c.scheduleSweep()
	}
	q := c.queues[key]
	if q == nil {
		q = &queue{client: c, key: key, isRate: target.IsRate, wake: make(chan struct{}, 1)}
		c.queues[key] = q
	}
	if !q.running && !c.cfg.Tasks.Send(q.run) {
		return nil
	}
	q.running = true
	task.Wake(q.wake)
	return q
}

// enqueue adds an operation to its key's queue. It returns nil if the client is closed.
func (c *Client) enqueue(p *pendingOp) *queue {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.startLocked(p.Target)
	switch {
	case q == nil:
	case p.Priority:
		q.addedLocked(p, q.waiting.PushFront(p))
	default:
		q.addedLocked(p, q.waiting.PushBack(p))
	}
	return q
}

// run sends commands until the queue is empty.
func (q *queue) run() {
	s := q.client.spareSenders.Get()
	defer q.client.spareSenders.Put(s)
	defer s.turn.Cancel()
	for open := true; ; s.turn.Cancel() { // frees the turn if this iteration has sent nothing
		q.awaitTurn(&s.turn)
		limit := operationLimit(q.client.cfg.Runner.RoundTrip())
		next := q.takeOperations(s, limit)
		if next == nil {
			return
		}
		for _, p := range s.ops {
			if p.OnSend != nil {
				p.OnSend()
			}
		}
		q.buildBatches(s, next, limit)
		for ops := s.ops; len(ops) > 0; {
			n := fitting(ops)
			if open {
				open = q.send(s, ops[:n], ops)
			} else {
				q.finish(Reply{Err: errs.ErrClosed}, ops[:n]...)
			}
			ops = ops[n:]
		}
		s.forgetOperations()
	}
}

// fitting returns how many of ops, but at least one, fit into a command of maxWords.
func fitting(ops []*pendingOp) int {
	words := commandWords + recallWords + len(ops[0].Target.keys)
	for i, p := range ops {
		if words += operationWords + p.Args.Len(); words > maxWords && i > 0 {
			return i
		}
	}
	return len(ops)
}

// takeOperations moves the queued operations of the next command to s.ops, and returns its script. They are the longest
// prefix of the queue that shares one script and fits the limits. If there is nothing to send, takeOperations clears
// running and returns nil.
func (q *queue) takeOperations(s *sender, limit int) (next *script.Script) {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	q.forgetUndoneLocked()
	switch {
	case len(q.batches) > 0 && (q.batchSkipped || q.waiting.Len() == 0):
		next = q.batches[0].target.script
	case q.waiting.Len() > 0:
		next = q.waiting.Front().Value.(*pendingOp).Target.script
	}
	for args := 0; q.waiting.Len() > 0 && len(s.ops) < limit; {
		p := q.waiting.Front().Value.(*pendingOp)
		args += max(p.Args.Len()-usualArgs, 0)
		if p.Target.script != next || len(s.ops) > 0 && args > maxExtraArgs {
			break
		}
		q.removeLocked(p)
		s.ops = append(s.ops, p)
	}
	q.running = next != nil
	return next
}

// addedLocked records that p has been put into waiting.
func (q *queue) addedLocked(p *pendingOp, item *list.Element) {
	p.queued = item
	q.countUndoLocked(p, 1)
	q.work.Add(p.work)
	if !p.work.IsNew() {
		q.continuing++
	}
}

func (q *queue) removeLocked(p *pendingOp) {
	q.waiting.Remove(p.queued)
	p.queued = nil
	q.countUndoLocked(p, -1)
	if !p.work.IsNew() {
		q.continuing--
	}
	if q.waiting.Len() == 0 {
		q.work = throttle.Work{}
		task.Wake(q.wake)
	}
}

// requeue returns operations that certainly didn't run to the front of the queue. It fails the canceled ones
// instead, except those with Deliver.
func (q *queue) requeue(ops []*pendingOp) {
	var unwanted []*pendingOp
	q.client.mu.Lock()
	for _, p := range slices.Backward(ops) {
		if p.canceled && p.OnCancel != Deliver {
			unwanted = append(unwanted, p)
		} else {
			q.addedLocked(p, q.waiting.PushFront(p))
		}
	}
	q.client.mu.Unlock()
	q.finish(Reply{Err: cmp.Or(q.lastErr, script.ErrNoReply), Retry: true}, unwanted...)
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
		if p.batch != nil {
			p.batch.finish(p.index, reply)
		} else if canceled && p.OnLateResult != nil {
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
	if p.queued != nil && p.OnCancel != Deliver {
		q.removeLocked(p)
		removed = true
	}
	p.canceled = true
	p.reply <- Reply{Canceled: true, MaybeRan: !removed, Err: q.lastErr}
	return removed
}

// deadline returns Operation.Deadline, which must not be zero, as a burst or a pause has postponed it.
func (q *queue) deadline(p *pendingOp) time.Time {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	cfg := &q.client.cfg
	if p.Grants {
		return cfg.Runner.GrantDeadline(q.key, p.Deadline, cfg.Timeout, q.lastErr)
	}
	return cfg.Runner.Postpone(q.key, p.Deadline, cfg.Timeout, q.lastErr)
}

func (q *queue) setLastErr(err error) {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	q.lastErr = err
}
