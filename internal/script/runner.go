package script

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/clock"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Runner sends scripts for one client.
type Runner struct {
	// Replicas is set before the first request, if at all.
	Replicas Replicas
	// Recovered, likewise, is told that commands work again after some had no answer;
	// moved: in a way that may mean that they go to another server now.
	Recovered func(moved bool)
	// ReadTimeout, likewise, is how long a command waits for its answer if the go-redis client ends reads
	// with their context; see sending.
	ReadTimeout time.Duration
	// Clocks are what is known of the servers' clocks. Whoever reads a time in an answer tells them.
	Clocks *clock.Clocks
	// MayShard is set by Shard: SPUBLISH may come to be used, by what is known before anything is sent.
	MayShard bool

	rdb     redis.UniversalClient
	cluster *redis.ClusterClient // the same; nil on a single server
	bounded bool                 // the deadline of a context ends a command
	log     *slog.Logger
	tasks   *task.Group // owns the commands that Do doesn't wait for any more

	sharding    atomic.Int32              // a Sharding; Auto until the cluster was asked
	failures    atomic.Int32              // of all commands since the last answer
	lastTimeout atomic.Pointer[time.Time] // when a command was silent last; nil: never
	quick       atomic.Bool               // the last command had its answer at once
	stalled     atomic.Bool               // a grace period has expired since the last reply
	roundTrip   atomic.Int64              // a time.Duration; see observeRoundTrip
	took        atomic.Int64              // how long the last answer took, as a time.Duration

	mu        sync.Mutex
	lanes     map[string]*lane   // by Server; "" on a single server
	inlineCtx context.Context    //nolint:containedctx // see shortly
	endShort  context.CancelFunc // is never called: its deadline ends it
}

// NewRunner makes a runner. log and tasks may be nil for one that only sends by Once.
func NewRunner(rdb redis.UniversalClient, log *slog.Logger, tasks *task.Group) *Runner {
	r := &Runner{rdb: rdb, log: log, tasks: tasks, lanes: make(map[string]*lane), inlineCtx: task.CanceledContext}
	if c, ok := rdb.(*redis.Client); ok {
		o := c.Options()
		r.bounded = o.ContextTimeoutEnabled && o.ReadTimeout >= 0 && o.WriteTimeout >= 0 // else it sets no deadlines
	}
	r.cluster, _ = rdb.(*redis.ClusterClient)
	r.Clocks = clock.New(r.Cluster())
	r.Shard(Auto)
	return r
}

// Redis is the client that commands without a script go through.
func (r *Runner) Redis() redis.UniversalClient { return r.rdb }

// CheckClosed returns ErrClosed if the go-redis client was closed. It sends nothing: go-redis checks for
// that before it looks at the context of a command.
func (r *Runner) CheckClosed(key string) error {
	var err error
	node := r.rdb
	if r.cluster != nil { // the cluster client would go on to retry, and return the context's error
		node, err = r.cluster.MasterForKey(task.CanceledContext, key)
	}
	if err == nil {
		err = node.Exists(task.CanceledContext, key).Err()
	}
	if errors.Is(err, redis.ErrClosed) {
		return WrapError(err)
	}
	return nil
}

// Once sends one copy of a request, and tells what became of it: the caller decides
// whether another follows. It waits for as long as the go-redis client reads, also if ctx
// ends. An error says by MaybeRan whether the copy may have run, or may run yet.
func (r *Runner) Once(ctx context.Context, c Call) Reply { return r.once(ctx, &c, false) }

// once is Once. load: the server doesn't know the script yet.
func (r *Runner) once(ctx context.Context, c *Call, load bool) Reply {
	sentAt := time.Now()
	text, err := r.textOf(ctx, c.script)
	if err != nil {
		return Reply{SentAt: sentAt, Err: WrapError(err)}
	}
	val, acks, err := r.send(ctx, c, text, load)
	if isNoScript(err) {
		val, acks, err = r.send(ctx, c, text, true)
	}
	took := time.Since(sentAt)
	r.quick.Store(err == nil && took < fastReply)
	if err == nil {
		r.took.Store(int64(min(took, connectTimeout/2)))
		r.observeRoundTrip(took)
	}
	reply := r.reply(ctx, c, sentAt, val, err)
	if err == nil && r.confirms(c) && acks < int64(r.Replicas.N) && c.granted(val) {
		reply.Err, reply.MaybeRan = &errs.NotReplicatedError{Acks: int(acks), Want: r.Replicas.N, Timeout: r.Replicas.Timeout}, true
	}
	return reply
}

// reply tells what became of a copy, and notes what that says about the server. A value beside an error
// means that the script ran, and WAIT failed.
func (r *Runner) reply(ctx context.Context, c *Call, sentAt time.Time, val any, err error) Reply {
	if err == nil {
		r.recovered()
		return Reply{SentAt: sentAt, Val: val}
	}
	fate, ran := classify(err), val != nil
	if fate != rejected {
		r.failed(err)
	}
	if r.cluster != nil && (fate != rejected || isTLSFailure(err)) {
		// Else it would go on asking a dead node for up to a minute. go-redis does this in the background.
		r.cluster.ReloadState(ctx)
	}
	return Reply{SentAt: sentAt, Err: c.explain(err), MaybeRan: fate == maybeRan || ran && fate != rejected, PartiallyRan: partiallyRan(err) || ran && fate == rejected}
}

// Batch sends requests once each, in one pipeline (one per node on a cluster),
// and returns their replies in order. Those whose script isn't loaded are sent again, together. Requests that replicas have to confirm go side by side: WAIT speaks
// of one connection.
func (r *Runner) Batch(ctx context.Context, calls []Call) []Reply {
	replies := make([]Reply, len(calls))
	if len(calls) > 0 && r.confirms(&calls[0]) { // a batch is of one kind
		task.Each(len(calls), confirmedAtOnce, func(i int) error {
			replies[i] = r.Once(ctx, calls[i])
			return nil
		})
		return replies
	}
	sentAt, cmds := time.Now(), make([]redis.Cmder, len(calls))
	for i, c := range calls {
		text, _ := r.textOf(ctx, c.script) // undecided, it goes out as it is: what waits will then poll
		cmds[i] = c.command(ctx, text, false)
	}
	r.exec(ctx, r.rdb.Pipeline(), cmds...)
	var loading sync.WaitGroup
	for i, cmd := range cmds {
		if val, err := result(cmd.(command), cmd.Err()); isNoScript(err) {
			loading.Go(func() { replies[i] = r.once(context.WithoutCancel(ctx), &calls[i], true) })
		} else {
			replies[i] = r.reply(ctx, &calls[i], sentAt, val, err)
		}
	}
	loading.Wait()
	return replies
}

// Do sends a request until it is answered, until ctx ends, until the time given has passed, or
// until the client is closed. It returns at that moment, also while a connection is stuck: the
// copy that is in flight may run yet. Errors: ErrUnavailable and a cause if nothing answered;
// the context's, with why there was no answer; ErrDenied if the server refused; ErrClosed.
func (r *Runner) Do(ctx context.Context, until time.Time, c Call) Reply {
	bound, cancel := context.WithDeadlineCause(ctx, until, ErrCommandTimeout)
	defer cancel()
	var pause Backoff
	before := Reply{SentAt: time.Now()} // what became of the copies so far
	for bound.Err() == nil && r.tasks.Context().Err() == nil {
		if !before.MaybeRan {
			before.SentAt = time.Now()
		}
		reply, stayed := task.RunDetachable(r.tasks, bound.Done(), func() Reply { return r.Once(context.WithoutCancel(ctx), c) }, nil)
		if !stayed {
			before.MaybeRan = true
			break
		}
		if !reply.ShouldRetry() {
			reply.SentAt, reply.Resent, reply.MaybeRan = before.SentAt, before.MaybeRan, before.MaybeRan && reply.Err != nil
			return reply
		}
		before.MaybeRan, before.Err = before.MaybeRan || reply.MaybeRan, reply.Err
		r.SleepBackoff(&pause, reply.SentAt, reply.Err, c.keys[0], bound.Done())
	}
	before.Err = r.CanceledError(bound, before.Err)
	return before
}

// CanceledError is the error of a caller that waits no longer, with the last failure, if there was one:
// ctx has ended, or the client was closed.
func (r *Runner) CanceledError(ctx context.Context, last error) error {
	switch {
	case r.tasks.Context().Err() != nil:
		return errs.WithLastError(errs.ErrClosed, last)
	case !errors.Is(context.Cause(ctx), ErrCommandTimeout):
		return errs.WithLastError(ContextError(ctx), last)
	}
	return cmp.Or(last, ErrNoReply)
}

// ErrCommandTimeout is the cause of a deadline that is ours, not the caller's: errors
// don't mention it.
var ErrCommandTimeout = errors.New("timed out waiting for a reply")

// ErrNoReply is the error of a request that had no answer in time, and no other failure.
var ErrNoReply = fmt.Errorf("%w: %w", errs.ErrUnavailable, ErrCommandTimeout)

// ContextError is the context's error together with its cause, where the cause
// says more.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

const (
	firstBackoff = 20 * time.Millisecond
	// MaxBackoff is the longest Pause.
	MaxBackoff = 500 * time.Millisecond
)

// Backoff is how long to wait until a command is sent again that had no answer: longer each time.
// The zero value is for the first time, which is at once.
type Backoff time.Duration

// Next returns how long to wait now. asked is when the last copy was sent, and err why it had no
// answer: the time that this took counts.
func (p *Backoff) Next(sentAt time.Time, err error) time.Duration {
	d := time.Duration(*p)
	longer := 2 * d
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		// go-redis may have a hundred connections that ended like this one, and meets another each time.
		longer = d + time.Millisecond
	}
	*p = Backoff(min(max(longer, firstBackoff), MaxBackoff))
	d = d/2 + rand.N(d/2+1)
	return max(d-time.Since(sentAt), min(d, firstBackoff))
}

// SleepBackoff logs that a request had no answer, and waits until it is to be sent again, or until over or the
// client is closed.
func (r *Runner) SleepBackoff(p *Backoff, sentAt time.Time, why error, key string, over <-chan struct{}) {
	level, before := slog.LevelDebug, *p
	d := p.Next(sentAt, why)
	if *p == Backoff(MaxBackoff) && before != *p { // once, after a second or so
		level = slog.LevelWarn
	}
	r.log.Log(context.Background(), level, "holdfast: no reply, retrying", "key", key, "cause", why)
	select {
	case <-time.After(d):
	case <-over:
	case <-r.tasks.Done():
	}
}
