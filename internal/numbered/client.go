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

// recordTTL is how long a record lives after it was last written or read, beyond the end of
// its operations: so long after an outage began the client still learns what became of
// a command.
const recordTTL = 10 * time.Minute

// Config is what a Client works with.
type Config struct {
	Runner *script.Runner
	Tasks  *task.Group
	// Timeout is how long an operation may run after it was sent, and how long the
	// caller of one that has no other limit waits: the command timeout.
	Timeout time.Duration
}

// Client sends the operations of one client. There is one, since it counts.
type Client struct {
	cfg       Config
	id        string        // names the client's records
	recordTTL time.Duration // the constant, but in tests
	last      atomic.Uint64 // number of the last command

	// mu guards the lines, and the wishes in them.
	mu     sync.Mutex
	queues map[string]*queue // the sweeper runs as long as there are any
}

// New makes a client. It sends nothing.
func New(c Config) *Client {
	return &Client{cfg: c, id: rand.Text()[:15], recordTTL: recordTTL, queues: make(map[string]*queue)}
}

// Target is a name in Redis, and the script of its operations.
type Target struct {
	key    string
	script *script.Script
	keys   []string // KEYS of the script
}

// Target makes a Name. KEYS of the script are key, the record, and more.
func (c *Client) Target(key string, s *script.Script, more ...string) *Target {
	return &Target{key, s, keys.WithMigrationGuard(append([]string{key, c.record(key)}, more...)...)}
}

// record is where the client's last command on key is recorded.
func (c *Client) record(key string) string { return keys.Private(key, "last:"+c.id) }

// Operation is one thing to do to a name.
type Operation struct {
	Target *Target
	// Verb is its name in the script.
	Verb string
	Args []any
	// Deadline bounds how long the caller waits, and nothing runs after it unless it is
	// Delivered. Zero: as long as the caller's context lives.
	Deadline time.Time
	// Priority has it go before those that wait: for what is undone, which makes room for
	// them.
	Priority bool
	// Grants says that replicas have to have the answer Granted, if the client asks for them.
	Grants bool
	// OnCancel is what becomes of it when the caller leaves without an answer.
	OnCancel OnCancel
	// OnLateResult is called once if the caller has left (Reply.Left), when it is known what became
	// of the operation. It must not wait for Redis. May be nil.
	OnLateResult func(Reply)
}

// OnCancel is what becomes of an operation whose caller leaves without an answer. One
// that wasn't sent is dropped, unless it is Delivered.
type OnCancel int

const (
	// Drop isn't sent again. It may have run, and may run until its end.
	Drop OnCancel = iota
	// Resolve is asked for until it is known what became of it: for what has to be
	// undone if it was done.
	Resolve
	// Deliver is sent until it is done: for what is released.
	Deliver
)

// Reply is what became of an operation.
type Reply struct {
	// Answer counts if Err is nil, or a *errs.NotReplicatedError.
	Result
	// SentAt is the moment before the first copy that may have run was sent: a lease
	// counts from here.
	SentAt time.Time
	// Err is why there is no answer: ErrUnavailable, ErrDenied, ErrClosed. It is the
	// last failure, or nil, if the caller left.
	Err error
	// MaybeRan says, beside an error, that the operation may have run, or may run yet.
	MaybeRan bool
	// Canceled says that the caller's time or context ended before there was an answer.
	// Operation.Settled learns the rest.
	Canceled bool
}

// Do has an operation done. It returns when there is an answer, at op.Until, when ctx
// ends, or when the client is closed.
func (c *Client) Do(ctx context.Context, op Operation) Reply {
	w := &pendingOp{Operation: op, reply: make(chan Reply, 1)}
	l := c.enqueue(w)
	if l == nil {
		return Reply{Err: errs.ErrClosed}
	}
	var over <-chan time.Time
	if !op.Deadline.IsZero() {
		over = time.After(time.Until(op.Deadline))
	}
	select {
	case reply := <-w.reply:
		return reply
	case <-over:
	case <-ctx.Done():
	case <-c.cfg.Tasks.Done():
	}
	if l.cancel(w) {
		l.finish(Reply{Err: script.ErrNoReply}, w)
	}
	return <-w.reply
}

// enqueue puts a wish into the line of its name, and has the line served. It returns nil
// if the client is closed.
func (c *Client) enqueue(w *pendingOp) *queue {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queues) == 0 {
		c.cfg.Tasks.Go(c.sweep)
	}
	l := c.queues[w.Target.key]
	if l == nil {
		l = &queue{client: c, key: w.Target.key}
		c.queues[l.key] = l
	}
	if !l.running && !c.cfg.Tasks.Go(l.run) {
		return nil
	}
	l.running = true
	if w.Priority {
		l.waiting = slices.Insert(l.waiting, 0, w)
	} else {
		l.waiting = append(l.waiting, w)
	}
	return l
}

// A command carries at most so many operations, and so many arguments unless it is one
// operation: Redis does nothing else meanwhile.
const (
	maxOperations = 100
	maxArgs       = 1000
)

// pendingOp is an operation on its way.
type pendingOp struct {
	Operation
	reply    chan Reply // one slot: gets the one reply for the caller, under Client.mu
	canceled bool       // that reply says Left
}

// queue is what a client wants of one name. One goroutine serves it as long as there is
// something to do.
type queue struct {
	client *Client
	key    string

	// Guarded by Client.mu.
	running bool
	waiting []*pendingOp // not in flight
	failed  error        // why the last copy wasn't answered; only the serving goroutine writes it

	// These belong to the serving goroutine, and to the sweeper while there is none.
	pause     script.Backoff // before the next copy
	seq       uint64         // of the last command that may have run
	keepUntil time.Time      // until then a copy may arrive, and has to find the record
}

// run sends commands until nothing waits.
func (l *queue) run() {
	open := true
	for ops := l.next(); len(ops) > 0; ops = l.next() {
		if open {
			open = l.send(ops)
		} else {
			l.finish(Reply{Err: errs.ErrClosed}, ops...)
		}
	}
}

// next takes the wishes that travel together: the first that waits, and those behind it
// that its script can do. If there are none the line is no longer served.
func (l *queue) next() []*pendingOp {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	n, args := 0, 0
	for _, w := range l.waiting {
		args += len(w.Args)
		if n > 0 && (n == maxOperations || args > maxArgs || w.Target.script != l.waiting[0].Target.script) {
			break
		}
		n++
	}
	ops := slices.Clone(l.waiting[:n])
	l.waiting, l.running = slices.Delete(l.waiting, 0, n), n > 0
	return ops
}

// requeue has wishes that surely haven't run wait again, in front of the others, unless
// nobody wants them any more.
func (l *queue) requeue(ops []*pendingOp) {
	var wanted, unwanted []*pendingOp
	l.client.mu.Lock()
	for _, w := range ops {
		if w.canceled && w.OnCancel != Deliver {
			unwanted = append(unwanted, w)
		} else {
			wanted = append(wanted, w)
		}
	}
	l.waiting = slices.Insert(l.waiting, 0, wanted...)
	l.client.mu.Unlock()
	l.finish(Reply{Err: cmp.Or(l.failed, script.ErrNoReply)}, unwanted...)
}

// finish tells what became of wishes: their callers, or Settled of those who have left.
func (l *queue) finish(reply Reply, ops ...*pendingOp) {
	for _, w := range ops {
		l.client.mu.Lock()
		left := w.canceled
		if !left {
			w.reply <- reply
		}
		l.client.mu.Unlock()
		if left && w.OnLateResult != nil {
			w.OnLateResult(reply)
		}
	}
}

// cancel makes the reply for a caller that leaves, unless one came a moment ago. It takes the
// wish back if that is still possible, and reports whether it did.
func (l *queue) cancel(w *pendingOp) (takenBack bool) {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if w.canceled || len(w.reply) > 0 {
		return false
	}
	if i := slices.Index(l.waiting, w); i >= 0 && w.OnCancel != Deliver {
		l.waiting, takenBack = slices.Delete(l.waiting, i, i+1), true
	}
	w.canceled = true
	w.reply <- Reply{Canceled: true, MaybeRan: !takenBack, Err: l.failed}
	return takenBack
}

func (l *queue) noteFailure(err error) {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.failed = err
}

const (
	// idleGrace is how long a name has to rest, after the end of its last command, until its record
	// is removed.
	idleGrace = time.Second / 4
	// sweepAtOnce is how many records are removed in one pipeline.
	sweepAtOnce = 500
)

// sweep removes the records of names that nobody uses: a million names that were used once
// would fill Redis' memory otherwise. It ends when all names are forgotten, or the client is
// closed: what is left then expires.
func (c *Client) sweep() {
	for done := false; !done && task.Sleep(idleGrace, c.cfg.Tasks.Done()); {
		var calls []script.Call
		calls, done = c.forgetIdle()
		for some := range slices.Chunk(calls, sweepAtOnce) {
			c.cfg.Runner.Batch(context.Background(), some) // what fails stays until it expires
		}
	}
}

// forgetIdle forgets the names that have rested for a while, and makes the calls that
// remove their records. It reports whether no name is left.
func (c *Client) forgetIdle() (calls []script.Call, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for key, l := range c.queues {
		if l.running || now.Before(l.keepUntil) {
			continue
		}
		delete(c.queues, key)
		if l.seq > 0 {
			calls = append(calls, script.NewCall(forgetScript, []string{c.record(key)}, l.seq))
		}
	}
	return calls, len(c.queues) == 0
}
