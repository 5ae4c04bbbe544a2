package numbered

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// life is how long a record lives after it was last written or read, beyond the end of
// its operations: so long after an outage began the client still learns what became of
// a command.
const life = 10 * time.Minute

// ErrNoAnswer is the error of an operation whose time was over before any copy had failed.
var ErrNoAnswer = fmt.Errorf("%w: %w", errs.ErrUnavailable, script.ErrPatience)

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
	Config
	id   string        // names the client's records
	life time.Duration // the constant, but in tests
	last atomic.Uint64 // number of the last command

	// mu guards the lines, and the wishes in them.
	mu    sync.Mutex
	lines map[string]*line // the sweeper runs as long as there are any
}

// New makes a client. It sends nothing.
func New(c Config) *Client {
	return &Client{Config: c, id: rand.Text()[:15], life: life, lines: make(map[string]*line)}
}

// Name is a name in Redis, and the script of its operations.
type Name struct {
	key    string
	script *script.Script
	keys   []string // KEYS of the script
}

// Name makes a Name. KEYS of the script are key, the record, and more.
func (c *Client) Name(key string, s *script.Script, more ...string) *Name {
	return &Name{key, s, append([]string{key, c.record(key)}, more...)}
}

// record is where the client's last command on key is recorded.
func (c *Client) record(key string) string { return keys.Private(key, "last:"+c.id) }

// Operation is one thing to do to a name.
type Operation struct {
	On *Name
	// Do is its name in the script.
	Do   string
	Args []any
	// Until bounds how long the caller waits, and nothing runs after it unless it is
	// Delivered. Zero: as long as the caller's context lives.
	Until time.Time
	// First has it go before those that wait: for what is undone, which makes room for
	// them.
	First bool
	// Grants says that replicas have to have the answer Granted, if the client asks for them.
	Grants bool
	// Leaving is what becomes of it when the caller leaves without an answer.
	Leaving Leaving
	// Settled is called once if the caller has left (Reply.Left), when it is known what became
	// of the operation. It must not wait for Redis. May be nil.
	Settled func(Reply)
}

// Leaving is what becomes of an operation whose caller leaves without an answer. One
// that wasn't sent is dropped, unless it is Delivered.
type Leaving int

const (
	// Dropped isn't sent again. It may have run, and may run until its end.
	Dropped Leaving = iota
	// Followed is asked for until it is known what became of it: for what has to be
	// undone if it was done.
	Followed
	// Delivered is sent until it is done: for what is released.
	Delivered
)

// Reply is what became of an operation.
type Reply struct {
	// Answer counts if Err is nil, or a *errs.NotReplicatedError.
	Answer
	// Asked is the moment before the first copy that may have run was sent: a lease
	// counts from here.
	Asked time.Time
	// Err is why there is no answer: ErrUnavailable, ErrDenied, ErrClosed. It is the
	// last failure, or nil, if the caller left.
	Err error
	// MaybeRan says, beside an error, that the operation may have run, or may run yet.
	MaybeRan bool
	// Left says that the caller's time or context ended before there was an answer.
	// Operation.Settled learns the rest.
	Left bool
}

// Do has an operation done. It returns when there is an answer, at op.Until, when ctx
// ends, or when the client is closed.
func (c *Client) Do(ctx context.Context, op Operation) Reply {
	w := &wish{Operation: op, reply: make(chan Reply, 1)}
	l := c.enter(w)
	if l == nil {
		return Reply{Err: errs.ErrClosed}
	}
	var over <-chan time.Time
	if !op.Until.IsZero() {
		over = time.After(time.Until(op.Until))
	}
	select {
	case reply := <-w.reply:
		return reply
	case <-over:
	case <-ctx.Done():
	case <-c.Tasks.Done():
	}
	if l.leave(w) {
		l.finish(Reply{Err: ErrNoAnswer}, w)
	}
	return <-w.reply
}

// enter puts a wish into the line of its name, and has the line served. It returns nil
// if the client is closed.
func (c *Client) enter(w *wish) *line {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.lines) == 0 {
		c.Tasks.Go(c.sweep)
	}
	l := c.lines[w.On.key]
	if l == nil {
		l = &line{Client: c, key: w.On.key}
		c.lines[l.key] = l
	}
	if !l.served && !c.Tasks.Go(l.serve) {
		return nil
	}
	l.served = true
	if w.First {
		l.waiting = slices.Insert(l.waiting, 0, w)
	} else {
		l.waiting = append(l.waiting, w)
	}
	return l
}
