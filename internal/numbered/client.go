package numbered

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// recordTTL is how long a record outlives the deadlines of its operations, counted from its last read or write.
// The client can learn a command's outcome for that long after an outage begins.
const recordTTL = 10 * time.Minute

// Config configures a Client.
type Config struct {
	Runner *script.Runner
	Tasks  *task.Group
	// Timeout is the command timeout: an operation doesn't run later than this after it was sent.
	Timeout time.Duration
}

// Client sends the operations of one holdfast client. There must be only one, because it assigns sequence numbers.
type Client struct {
	cfg       Config
	id        string        // part of the keys of its records
	recordTTL time.Duration // the constant, except in tests
	lastSeq   atomic.Uint64 // sequence number of the last command

	// mu guards the queues and their pending operations.
	mu     sync.Mutex
	queues map[string]*queue // the sweeper runs as long as there are any
}

// New returns a client. It sends nothing.
func New(c Config) *Client {
	return &Client{cfg: c, id: rand.Text()[:15], recordTTL: recordTTL, queues: make(map[string]*queue)}
}

// Target is a key and the script that runs its operations.
type Target struct {
	key    string
	script *script.Script
	keys   []string // KEYS of the script
}

// Target returns a Target. The script's KEYS are key, the record, extraKeys and a migration guard.
func (c *Client) Target(key string, s *script.Script, extraKeys ...string) *Target {
	return &Target{key, s, keys.WithMigrationGuard(append([]string{key, c.recordKey(key)}, extraKeys...)...)}
}

// recordKey returns the key of the record of this client's last command on key.
func (c *Client) recordKey(key string) string { return keys.Private(key, "last:"+c.id) }

// Operation is one request to change a key.
type Operation struct {
	Target *Target
	// Verb is the operation's name in the script.
	Verb string
	Args []any
	// Deadline limits how long the caller waits. The operation doesn't run after it, unless OnCancel is Deliver.
	// If it is zero, the caller waits until its context is canceled.
	Deadline time.Time
	// Priority puts the operation at the front of the queue. An undo sets it, because it frees permits for the
	// operations behind it.
	Priority bool
	// Grants means that replicas must acknowledge the result Granted, if the client requires replicas.
	Grants bool
	// OnCancel determines what happens if the caller stops waiting before the reply.
	OnCancel OnCancel
	// OnLateResult, if set, is called once with the final result if the caller has stopped waiting
	// (Reply.Canceled). It must not block on Redis.
	OnLateResult func(Reply)
}

// OnCancel is what happens to an operation whose caller stops waiting before the reply. An operation that wasn't
// sent yet is dropped, except with Deliver.
type OnCancel int

const (
	// Drop stops retrying. The operation may have run, or may still run until its deadline.
	Drop OnCancel = iota
	// Resolve retries until the outcome is known. It is for operations that must be undone if they ran.
	Resolve
	// Deliver retries until the operation has run. It is for releases.
	Deliver
)

// Reply is the outcome of an operation.
type Reply struct {
	// Result is valid if Err is nil or a *errs.NotReplicatedError.
	Result
	// SentAt is the time just before the first attempt that may have run. A lease counts from it.
	SentAt time.Time
	// Err is why there is no result: ErrUnavailable, ErrDenied or ErrClosed. If Canceled is set, it is the
	// error of the last attempt, or nil.
	Err error
	// MaybeRan reports that the operation may have run or may still run, although it didn't succeed.
	MaybeRan bool
	// Canceled reports that the caller stopped waiting before the reply. Operation.OnLateResult gets the final
	// result.
	Canceled bool
}

// Do runs an operation. It blocks until the reply arrives, op.Deadline passes, ctx is canceled or the client
// is closed.
func (c *Client) Do(ctx context.Context, op Operation) Reply {
	p := &pendingOp{Operation: op, reply: make(chan Reply, 1)}
	q := c.enqueue(p)
	if q == nil {
		return Reply{Err: errs.ErrClosed}
	}
	var timeout <-chan time.Time
	if !op.Deadline.IsZero() {
		timeout = time.After(time.Until(op.Deadline))
	}
	select {
	case reply := <-p.reply:
		return reply
	case <-timeout:
	case <-ctx.Done():
	case <-c.cfg.Tasks.Done():
	}
	if q.cancel(p) {
		q.finish(Reply{Err: script.ErrNoReply}, p)
	}
	return <-p.reply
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

const (
	// idleGrace is how long a key must be idle, after its last command's deadline, before its record is deleted.
	idleGrace = time.Second / 4
	// sweepBatchSize is how many records are deleted in one pipeline.
	sweepBatchSize = 500
)

// sweep deletes the records of idle keys. Otherwise a million names that were used once would fill the server's
// memory. It returns when no queue remains or the client is closed. Any remaining records expire.
func (c *Client) sweep() {
	for done := false; !done && task.Sleep(idleGrace, c.cfg.Tasks.Done()); {
		var calls []script.Call
		calls, done = c.forgetIdle()
		for chunk := range slices.Chunk(calls, sweepBatchSize) {
			c.cfg.Runner.Batch(context.Background(), chunk) // a record that isn't deleted expires
		}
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
	return calls, len(c.queues) == 0
}
