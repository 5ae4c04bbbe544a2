package numbered

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/reuse"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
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
	// Closing is closed when the client begins to close. It may be nil.
	Closing <-chan struct{}
}

// Client sends the operations of one holdfast client. There must be only one, because it assigns sequence numbers.
type Client struct {
	cfg       Config
	id        string        // part of the keys of its records
	recordTTL time.Duration // the constant, except in tests
	lastSeq   atomic.Uint64 // sequence number of the last command

	spareSenders  reuse.Pool[sender, *sender]
	spareTimeouts reuse.Pool[timeout, *timeout]

	// mu guards the queues and their pending operations.
	mu     sync.Mutex
	queues map[string]*queue // a sweep is due as long as there are any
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
	// IsRate marks a limiter or a quota. Its grants wait for replicas only with WithReplicas.
	IsRate bool
}

// isReplicated reports whether replicas may have to acknowledge the grants of t.
func (c *Client) isReplicated(t *Target) bool { return !t.IsRate || c.cfg.Runner.RequiresReplicas }

// Target returns a Target. The script's KEYS are key, the record, extraKeys and a migration guard.
func (c *Client) Target(key string, s *script.Script, extraKeys ...string) *Target {
	return &Target{key: key, script: s, keys: keys.WithMigrationGuard(append(append(make([]string, 0, 3+len(extraKeys)), key, c.recordKey(key)), extraKeys...)...)}
}

// recordKey returns the key of the record of this client's last command on key.
func (c *Client) recordKey(key string) string { return keys.Private(key, "last:"+c.id) }

// Operation is one request to change a key.
type Operation struct {
	Target *Target
	// Verb is the operation's name in the script.
	Verb string
	Args script.Args
	// Deadline limits how long the caller waits. The operation doesn't run after it, unless OnCancel is Deliver.
	// If it is zero, the caller waits until its context is canceled. See also script.Runner.Postpone.
	Deadline time.Time
	// Priority puts the operation at the front of the queue. An undo sets it, because it frees permits for the
	// operations behind it.
	Priority bool
	// Undoes is Reply.Unreplicated of the grant that the operation undoes. It then does nothing on a server that lacks
	// that grant. The function that gets the reply must enqueue it, or the client forgets the grant.
	Undoes uint64
	// Grants means that replicas must acknowledge the result Granted, if the server has any to wait for.
	Grants bool
	// Essential means that it runs even if Redis is out of memory. That is for renewals and for what frees memory.
	// Deliver implies it.
	Essential bool
	// RetriedWithin, if positive, is how soon the next operation on the key follows unless this one is granted. The record is
	// kept until then. Otherwise a waiter would delete it between its polls.
	RetriedWithin time.Duration
	// OnCancel determines what happens if the caller stops waiting before the reply.
	OnCancel OnCancel
	// OnSend, if set, is called when the operation is put into a command. A Batch that it submits joins that
	// command. It must not block.
	OnSend func()
	// OnUnreplicated, if set, gets a grant that replicas haven't confirmed, in time to enqueue its undo. It must not block.
	OnUnreplicated func(Reply)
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
	// Deliver retries until the operation has run, or a reply has been missing for recordTTL. It also ends at a rejection, because
	// a lasting denial would block the key's other operations. It is for releases.
	Deliver
)

// Reply is the outcome of an operation.
type Reply struct {
	// Result is valid if Err is nil or Unreplicated is set.
	Result
	// SentAt is the time just before the first attempt that may have run. A lease counts from it.
	SentAt time.Time
	// ServerTime is the server's time in ms at which the operation ran, or a later time if the command was retried. It is
	// valid if Result is.
	ServerTime int64
	// Err is why there is no result: ErrUnavailable, ErrDenied or ErrClosed. If Canceled is set, it is the
	// error of the last attempt, or nil.
	Err error
	// MaybeRan reports that the operation may have run or may still run, although it didn't succeed.
	MaybeRan bool
	// Unreplicated is the sequence number of a grant that replicas haven't confirmed, and otherwise 0.
	Unreplicated uint64
	// Retry reports that the operation didn't run, and would have been sent again if a caller were waiting for it.
	// A new one can be submitted at once, because the client backs off by itself.
	Retry bool
	// Canceled reports that the caller stopped waiting before the reply. Operation.OnLateResult gets the final
	// result.
	Canceled bool
}

// Do runs an operation. It blocks until the reply arrives, op.Deadline passes, ctx is canceled or the client
// is closed.
func (c *Client) Do(ctx context.Context, op Operation) Reply {
	if op.Undoes > 0 {
		op.Verb, op.Args = "undo_if_recorded", script.ArgsOf(op.Undoes, op.Verb, op.Args)
	}
	p := &pendingOp{Operation: op, reply: make(chan Reply, 1)}
	if op.isNew() {
		p.work = throttle.WorkOf(ctx, time.Time{})
		p.work.Grants = op.Grants && c.isReplicated(op.Target)
	}
	q := c.enqueue(p)
	if q == nil {
		return Reply{Err: errs.ErrClosed}
	}
	timeout := c.spareTimeouts.Get()
	defer c.spareTimeouts.Put(timeout)
	for waits := true; waits; {
		var timedOut <-chan time.Time
		if !op.Deadline.IsZero() {
			timedOut = timeout.after(time.Until(q.deadline(p)))
		}
		select {
		case reply := <-p.reply:
			return reply
		case <-timedOut:
			waits = time.Now().Before(q.deadline(p))
		case <-ctx.Done():
			waits = false
		case <-c.cfg.Tasks.Done():
			waits = false
		}
	}
	if q.cancel(p) {
		q.finish(Reply{Err: script.ErrNoReply}, p)
	}
	return <-p.reply
}
