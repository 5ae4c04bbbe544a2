package numbered

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/clock"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// life is how long a record lives after it was last written or read, beyond the end of
// its operations: so long after an outage began the client still learns what became of
// a command.
const life = 10 * time.Minute

// Config is what a Client works with.
type Config struct {
	Runner *script.Runner
	Tasks  *task.Group
	Clocks *clock.Clocks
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

	// mu guards the fields below. Lock order: Client, line.
	mu    sync.Mutex
	lines map[string]*line
	idle  []*line // that have come to rest since the last look of the sweeper
	// sweeps: the sweeper runs.
	sweeps bool
}

// New makes a client. It sends nothing.
func New(c Config) *Client {
	var id [9]byte
	_, _ = rand.Read(id[:]) // crypto/rand never fails: it aborts the program instead
	return &Client{Config: c, id: base64.RawURLEncoding.EncodeToString(id[:]), life: life, lines: make(map[string]*line)}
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
	// Leaving is what becomes of it when the caller leaves without an answer.
	Leaving Leaving
	// Settled is called, on a goroutine of the client's, when it is known what became
	// of an operation whose caller has left; see Reply.Pending. May be nil.
	Settled func(Reply)
	// Grants reports whether an answer grants something that replicas have to have,
	// for a client that asks for them. Nil: they needn't.
	Grants func(Answer) bool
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
	Left bool
	// Pending says, beside Left, that Settled will be called.
	Pending bool
}

// Do has an operation done. It returns when there is an answer, at op.Until, when ctx
// ends, or when the client is closed.
func (c *Client) Do(ctx context.Context, op Operation) Reply {
	w := &wish{Operation: op, done: make(chan struct{})}
	l := c.enter(w)
	if l == nil {
		return Reply{Err: errs.ErrClosed}
	}
	var over <-chan time.Time
	if !op.Until.IsZero() {
		timer := time.NewTimer(time.Until(op.Until))
		defer timer.Stop()
		over = timer.C
	}
	select {
	case <-w.done:
		return w.reply
	case <-over:
	case <-ctx.Done():
	case <-c.Tasks.Done():
	}
	return l.leave(w)
}

// Go has an operation done that nobody waits for: Settled is called in the end. It
// reports whether it will be: not after Close.
func (c *Client) Go(op Operation) bool {
	return c.enter(&wish{Operation: op, left: true}) != nil
}

// enter puts a wish into the line of its name, and has the line served. It returns nil
// if the client is closed.
func (c *Client) enter(w *wish) *line {
	key := w.On.key
	c.mu.Lock()
	l := c.lines[key]
	if l == nil {
		l = &line{Client: c, key: key}
		c.lines[key] = l
	}
	l.mu.Lock()
	c.mu.Unlock()
	defer l.mu.Unlock()
	if !l.served {
		if !c.Tasks.Go(l.serve) {
			return nil
		}
		l.served = true
	}
	if w.First {
		l.waiting = slices.Insert(l.waiting, 0, w)
	} else {
		l.waiting = append(l.waiting, w)
	}
	return l
}
