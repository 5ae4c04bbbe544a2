package script

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Runner sends scripts for one client.
type Runner struct {
	// Replicas is set before the first request, if at all.
	Replicas Replicas
	// Recovered, likewise, is told that commands work again after some had no answer;
	// moved: in a way that may mean that they go to another server now.
	Recovered func(moved bool)
	// Reads, likewise, is how long a command waits for its answer if the go-redis client ends reads
	// with their context; see sending.
	Reads time.Duration

	rdb     redis.UniversalClient
	cluster *redis.ClusterClient // nil on a single server
	bounded bool                 // the deadline of a context ends a command
	log     *slog.Logger
	tasks   *task.Group // owns the commands that Do doesn't wait for any more

	sharding sharding
	trouble  trouble
	lanes    lanes
}

// NewRunner makes a runner. log and tasks may be nil for one that only sends by Once.
func NewRunner(rdb redis.UniversalClient, log *slog.Logger, tasks *task.Group) *Runner {
	r := &Runner{rdb: rdb, log: log, tasks: tasks}
	switch c := rdb.(type) {
	case *redis.Client:
		o := c.Options()
		r.bounded = o.ContextTimeoutEnabled && o.ReadTimeout >= 0 && o.WriteTimeout >= 0 // else it sets no deadlines
	case *redis.ClusterClient:
		r.cluster = c // go-redis may ask its nodes for other things first: nothing bounds that
	}
	return r
}

// Redis is the client that commands without a script go through.
func (r *Runner) Redis() redis.UniversalClient { return r.rdb }

// Cluster reports whether keys are spread over slots.
func (r *Runner) Cluster() bool { return r.cluster != nil }

// ended is a context for calls that mustn't wait.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// Server tells the servers of a cluster apart: it returns something comparable for the one
// that has a key, or nil if that isn't known. It doesn't wait.
func (r *Runner) Server(key string) any {
	if r.cluster == nil {
		return nil
	}
	node, err := r.cluster.MasterForKey(ended, key)
	if err != nil {
		return nil
	}
	return node
}

// Places in the argument list of an EVALSHA.
const (
	argVerb = iota
	argScript
	argNumKeys
	argKeys
)

// Call is one request: a script with its keys and arguments.
type Call struct {
	script  *Script
	args    []any
	granted func(val any) bool // see Replicated
	brief   bool               // see Briefly
	within  time.Duration      // how long it waits for an answer; 0: as long as the go-redis client reads
}

// NewCall makes a request.
func NewCall(s *Script, keys []string, argv ...any) Call {
	args := make([]any, argKeys, argKeys+len(keys)+len(argv))
	args[argVerb], args[argScript], args[argNumKeys] = verbSHA, s.plain.sha, len(keys)
	for _, k := range keys {
		args = append(args, k)
	}
	return Call{script: s, args: append(args, argv...)}
}

// Verbs, boxed once.
var (
	verbSHA  any = "evalsha"
	verbEval any = "eval"
)

// command makes the command for one sending. load sends the text instead of
// its hash, which also loads it: the answer to NOSCRIPT.
func (c *Call) command(ctx context.Context, sharded, load bool) command {
	args, t := c.args, c.script.plain
	if sharded {
		t = c.script.sharded
	}
	if load || sharded {
		verb, which := verbSHA, t.sha
		if load {
			verb, which = verbEval, t.src
		}
		args = append([]any{verb, which}, c.args[argNumKeys:]...)
	}
	return command{redis.NewCmd(ctx, args...)}
}

// command is a redis.Cmd that go-redis doesn't send a second time on its own.
type command struct{ *redis.Cmd }

// NoRetry implements redis.Cmder.
func (command) NoRetry() bool { return true }

// Reply is what became of a request.
type Reply struct {
	// Val is the answer of the script, if Err is nil.
	Val any
	// Asked is the moment before the first copy that may have run was sent:
	// a lease counts from here.
	Asked time.Time
	// Resent says that an earlier copy may have run before the one that was
	// answered.
	Resent bool
	// MaybeRan says, beside an error, that a copy may have run or may run yet.
	MaybeRan bool
	// HalfRan says, beside an error, that the script was stopped on its way, as by a
	// right that its user lacks. What it did before stands: a caller that acquired has
	// to undo it.
	HalfRan bool
	// Err is a *NotReplicatedError, with Val beside it, if the script granted
	// what too few replicas have; see Call.Replicated.
	Err error
}

// Unanswered reports whether there was no answer, or one that means "later": another copy may have one.
// A grant that replicas haven't confirmed counts, too.
func (r Reply) Unanswered() bool { return r.Err != nil && (r.MaybeRan || Temporary(r.Err)) }

// Int is the answer as a number. Scripts of this module answer numbers.
func (r Reply) Int() int64 {
	n, _ := r.Val.(int64)
	return n
}

// Once sends one copy of a request, and tells what became of it: the caller decides
// whether another follows. It waits for as long as the go-redis client reads, also if ctx
// ends. An error says by MaybeRan whether the copy may have run, or may run yet.
func (r *Runner) Once(ctx context.Context, c Call) Reply {
	asked := time.Now()
	copied := r.send(ctx, c, false)
	if copied.needsText() {
		copied = r.send(ctx, c, true)
	}
	r.lanes.quick.Store(copied.isAnswered() && time.Since(asked) < quick)
	if copied.isAnswered() {
		r.lanes.took.Store(int64(min(time.Since(asked), longestConnect/2)))
	}
	return r.reply(ctx, &c, asked, copied)
}

// reply tells what became of a copy, and notes what that says about the server.
func (r *Runner) reply(ctx context.Context, c *Call, asked time.Time, copied sentCopy) Reply {
	reply, err := Reply{Asked: asked}, copied.err
	switch {
	case copied.isAnswered():
		r.recovered()
		reply.Val = copied.cmd.Val()
		r.judge(c, &reply, copied.acks)
	case !copied.wasSent:
		reply.Err = Explain(err)
	default:
		fate := fateOf(err)
		if fate != refused {
			r.failed(err)
		}
		if fate != refused || distrusted(err) {
			r.reloadTopology(ctx)
		}
		reply.Err, reply.MaybeRan = c.explain(err), fate == maybeRan || copied.ran && fate != refused
		reply.HalfRan = halfRan(err) || copied.ran && fate == refused // the script ran, and WAIT was refused
	}
	return reply
}

// sentCopy is what became of one copy of a request.
type sentCopy struct {
	cmd     command
	wasSent bool  // or it wasn't known how
	acks    int64 // of replicas
	ran     bool  // the script was answered, whatever err says of replicas
	err     error // go-redis' own
}

func (s sentCopy) isAnswered() bool { return s.err == nil || errors.Is(s.err, redis.Nil) }

// needsText reports whether the server doesn't know the script yet.
func (s sentCopy) needsText() bool { return s.err != nil && s.wasSent && fateOf(s.err) == noScript }

// send sends one copy. load: with the text of the script.
func (r *Runner) send(ctx context.Context, c Call, load bool) (s sentCopy) {
	sharded, err := r.shards(ctx, &c)
	if err != nil {
		s.err = err
		return s
	}
	s.cmd, s.wasSent = c.command(ctx, sharded, load), true
	if !r.confirms(&c) {
		s.err = answered(s.cmd, connected(r.process(ctx, &c, s.cmd)))
		return s
	}
	to, err := r.serverOf(ctx, c.key())
	if err != nil {
		s.err = err
		return s
	}
	s.acks, s.ran, s.err = r.sendConfirmed(ctx, to, s.cmd)
	if to := r.redirected(ctx, s.err); to != nil {
		s.cmd = c.command(ctx, sharded, load)
		s.acks, s.ran, s.err = r.sendConfirmed(ctx, to, s.cmd)
	}
	return s
}

const (
	// quick is how long the last command may have taken for the next one to go Briefly, and soon
	// how long that may take.
	quick = 5 * time.Millisecond
	soon  = 50 * time.Millisecond
)

// IsQuick reports whether the next command will have its answer at once, as far as one can tell: the
// last one had, and none is in flight. A caller that sends it Briefly needn't be able to leave meanwhile. It is
// false where a command can't be bounded (on a cluster, and if the go-redis client has no
// ContextTimeoutEnabled), and where replicas have to confirm.
func (r *Runner) IsQuick() bool {
	if !r.bounded || r.Replicas.N > 0 || !r.lanes.quick.Load() {
		return false
	}
	r.lanes.mu.Lock()
	defer r.lanes.mu.Unlock()
	return len(r.lanes.byServer) == 0
}

// Briefly is the request as it is sent by a caller that can't leave, after IsQuick: it waits for an
// answer for 50 ms at most, and then gives up the connection.
func (c Call) Briefly() Call {
	c.brief, c.within = true, soon
	return c
}

// Urgently is the request as it is sent by a caller that would rather ask again than wait long. It
// waits for an answer as long as the caller has waited so far, at least 50 ms, and twice as long as
// the last answer took. After a quarter of a second,
// and where commands can't be bounded (see IsQuick), it is sent like any other.
func (r *Runner) Urgently(c Call, waited time.Duration) Call {
	if r.bounded && r.Replicas.N == 0 && waited < 5*soon {
		c.within = max(soon, waited, 2*time.Duration(r.lanes.took.Load()))
	}
	return c
}

// process sends a command, alone or together with others to the same server, and returns when
// it has its answer.
func (r *Runner) process(ctx context.Context, c *Call, cmd command) (err error) {
	if c.brief {
		defer func() { // on a caller's goroutine, who may recover, and leave the answer unheard
			if p := recover(); p != nil {
				err = fmt.Errorf("a hook of the go-redis client panicked: %v", p)
			}
		}()
	}
	server := r.Server(c.key())
	if server == nil && r.cluster != nil {
		return r.single(ctx, cmd, c.within)
	}
	r.lanes.mu.Lock()
	l := r.lanes.to(server)
	if l.inFlight < direct || c.within > 0 {
		l.inFlight++
		r.lanes.mu.Unlock()
		defer r.lanes.landed(l)
		return r.single(ctx, cmd, c.within)
	}
	g, first := l.join(cmd)
	r.lanes.mu.Unlock()
	if !first {
		<-g.back
		return cmd.Err()
	}
	l = r.lanes.depart(l, g)
	defer r.lanes.landed(l)
	defer close(g.back)
	if len(g.cmds) == 1 {
		return r.single(ctx, cmd, c.within)
	}
	ctx, cancel := r.sending(ctx)
	defer cancel()
	pipe := r.rdb.Pipeline()
	_ = pipe.BatchProcess(ctx, g.cmds...) // queues only
	exec(ctx, pipe)
	if r.cluster != nil {
		doubt(g.cmds)
	}
	return cmd.Err()
}

// mistrust is how long idle connections aren't used after one was silent: by then the kernel has found out which are dead.
const mistrust = time.Minute

// single sends one command by itself. After one without an answer all idle connections may be dead, as when a
// firewall has forgotten them, and each would cost the time of a read: go-redis has others for pipelines.
func (r *Runner) single(ctx context.Context, cmd command, within time.Duration) error {
	var cancel context.CancelFunc
	if within > 0 {
		ctx, cancel = context.WithTimeout(ctx, within)
	} else {
		ctx, cancel = r.sending(ctx)
	}
	defer cancel()
	if at := r.trouble.silence.Load(); at == nil || time.Since(*at) > mistrust || r.cluster != nil {
		return r.rdb.Process(ctx, cmd)
	}
	pipe := r.rdb.Pipeline()
	_ = pipe.Process(ctx, cmd) // queues only
	exec(ctx, pipe)
	return cmd.Err()
}

// longestConnect is how long one sending of a command waits for a connection. go-redis
// tries five times for 5 s, unless the context ends: longer than callers wait, or Close.
// It goes on trying without us, and that connection serves the next command.
const longestConnect = 1500 * time.Millisecond

// sending is the context of one sending. Its deadline is that of the read, if the client heeds it; that it
// is cancelled earlier ends connecting alone.
func (r *Runner) sending(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, max(r.Reads, longestConnect)+r.Replicas.Timeout)
	timer := time.AfterFunc(longestConnect, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// errNoConnection: nothing was sent.
var errNoConnection = fmt.Errorf("no connection in time: %w", os.ErrDeadlineExceeded)

// connected tells the end of the time for connecting from that of a read: for the first
// alone go-redis returns the context's error as it is.
func connected(err error) error {
	if err == context.Canceled || err == context.DeadlineExceeded { //nolint:errorlint,err113 // see above
		return errNoConnection
	}
	return err
}

// errNothing: a hook of the go-redis client has kept an error back. No script of ours answers nothing.
var errNothing = errors.New("go-redis returned neither an answer nor an error: one of its hooks keeps errors back")

// answered is the error of a command, errNothing if there is neither that nor an answer.
func answered(cmd command, err error) error {
	if err == nil && cmd.Val() == nil {
		return errNothing
	}
	return err
}

// reloadTopology makes a cluster client look for the slots again: it would
// otherwise go on asking a dead node for up to a minute, also where it can't even
// connect to it. go-redis does so behind our back, some times a second at most.
func (r *Runner) reloadTopology(ctx context.Context) {
	if r.cluster != nil {
		r.cluster.ReloadState(ctx)
	}
}
