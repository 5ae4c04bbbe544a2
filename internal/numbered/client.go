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

// life is how long a record lives after it was last written or read, beyond the end of
// its operations: so long after an outage began the client still learns what became of
// a command.
const life = 10 * time.Minute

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
	return &Name{key, s, keys.AtRest(append([]string{key, c.record(key)}, more...)...)}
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
		l.finish(Reply{Err: script.ErrNoAnswer}, w)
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

// A command carries at most so many operations, and so many arguments unless it is one
// operation: Redis does nothing else meanwhile.
const (
	maxOperations = 100
	maxArgs       = 1000
)

// wish is an operation on its way.
type wish struct {
	Operation
	reply chan Reply // one slot: gets the one reply for the caller, under Client.mu
	left  bool       // that reply says Left
}

// line is what a client wants of one name. One goroutine serves it as long as there is
// something to do.
type line struct {
	*Client
	key string

	// Guarded by Client.mu.
	served  bool
	waiting []*wish // not in flight
	failed  error   // why the last copy wasn't answered; only the serving goroutine writes it

	// These belong to the serving goroutine, and to the sweeper while there is none.
	pause     script.Pause // before the next copy
	number    uint64       // of the last command that may have run
	keepUntil time.Time    // until then a copy may arrive, and has to find the record
}

// serve sends commands until nothing waits.
func (l *line) serve() {
	open := true
	for wishes := l.next(); len(wishes) > 0; wishes = l.next() {
		if open {
			open = l.send(wishes)
		} else {
			l.finish(Reply{Err: errs.ErrClosed}, wishes...)
		}
	}
}

// next takes the wishes that travel together: the first that waits, and those behind it
// that its script can do. If there are none the line is no longer served.
func (l *line) next() []*wish {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, args := 0, 0
	for _, w := range l.waiting {
		args += len(w.Args)
		if n > 0 && (n == maxOperations || args > maxArgs || w.On.script != l.waiting[0].On.script) {
			break
		}
		n++
	}
	wishes := slices.Clone(l.waiting[:n])
	l.waiting, l.served = slices.Delete(l.waiting, 0, n), n > 0
	return wishes
}

// putBack has wishes that surely haven't run wait again, in front of the others, unless
// nobody wants them any more.
func (l *line) putBack(wishes []*wish) {
	var wanted, unwanted []*wish
	l.mu.Lock()
	for _, w := range wishes {
		if w.left && w.Leaving != Delivered {
			unwanted = append(unwanted, w)
		} else {
			wanted = append(wanted, w)
		}
	}
	l.waiting = slices.Insert(l.waiting, 0, wanted...)
	l.mu.Unlock()
	l.finish(Reply{Err: cmp.Or(l.failed, script.ErrNoAnswer)}, unwanted...)
}

// finish tells what became of wishes: their callers, or Settled of those who have left.
func (l *line) finish(reply Reply, wishes ...*wish) {
	for _, w := range wishes {
		l.mu.Lock()
		left := w.left
		if !left {
			w.reply <- reply
		}
		l.mu.Unlock()
		if left && w.Settled != nil {
			w.Settled(reply)
		}
	}
}

// leave makes the reply for a caller that leaves, unless one came a moment ago. It takes the
// wish back if that is still possible, and reports whether it did.
func (l *line) leave(w *wish) (takenBack bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.left || len(w.reply) > 0 {
		return false
	}
	if i := slices.Index(l.waiting, w); i >= 0 && w.Leaving != Delivered {
		l.waiting, takenBack = slices.Delete(l.waiting, i, i+1), true
	}
	w.left = true
	w.reply <- Reply{Left: true, MaybeRan: !takenBack, Err: l.failed}
	return takenBack
}

func (l *line) noteFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = err
}

const (
	// quiet is how long a name has to rest, after the end of its last command, until its record
	// is removed.
	quiet = time.Second / 4
	// sweepAtOnce is how many records are removed in one pipeline.
	sweepAtOnce = 500
)

// sweep removes the records of names that nobody uses: a million names that were used once
// would fill Redis' memory otherwise. It ends when all names are forgotten, or the client is
// closed: what is left then expires.
func (c *Client) sweep() {
	for done := false; !done && task.Sleep(quiet, c.Tasks.Done()); {
		var calls []script.Call
		calls, done = c.forgetIdle()
		for some := range slices.Chunk(calls, sweepAtOnce) {
			c.Runner.Batch(context.Background(), some) // what fails stays until it expires
		}
	}
}

// forgetIdle forgets the names that have rested for a while, and makes the calls that
// remove their records. It reports whether no name is left.
func (c *Client) forgetIdle() (calls []script.Call, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for key, l := range c.lines {
		if l.served || now.Before(l.keepUntil) {
			continue
		}
		delete(c.lines, key)
		if l.number > 0 {
			calls = append(calls, script.NewCall(forgetScript, []string{c.record(key)}, l.number))
		}
	}
	return calls, len(c.lines) == 0
}
