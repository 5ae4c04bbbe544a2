package script

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// maxUnbatched is how many commands go to a server by themselves, side by side. Further ones
	// wait for the first answer, and then travel together.
	maxUnbatched = 2
	// maxBatchWait is how long they wait. A server that takes longer hangs, or a connection does.
	maxBatchWait = 10 * time.Millisecond
	// maxBatchSize keeps other clients of the server from waiting for long.
	maxBatchSize = 100
)

// lane is the way to one server. The runner's mutex guards it.
type lane struct {
	inFlight chan struct{} // has a token for each of the direct ones, or groups, that have no answer yet
	next     *batch        // waits to go
}

// batch is commands that travel in one pipeline. The caller that brings the first one sends them.
type batch struct {
	cmds []redis.Cmder
	full chan struct{} // closed when it takes no more
	done chan struct{} // closed when all have their answers
}

// laneTo returns the lane to a server. It needs mu.
func (r *Runner) laneTo(server string) *lane {
	if r.lanes[server] == nil {
		r.lanes[server] = &lane{inFlight: make(chan struct{}, maxUnbatched)}
	}
	return r.lanes[server]
}

// send sends one copy of a request, and returns its answer, and how many replicas have it. load: with the
// text of the script.
func (r *Runner) send(ctx context.Context, c *Call, t text, load bool) (val any, acks int64, err error) {
	if r.confirms(c) {
		return r.sendConfirmed(ctx, c, t, load)
	}
	if c.timeout > 0 {
		bound, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		ctx = bound
	}
	if c.Inline {
		ctx = r.inlineContext()
		defer func() { // on a caller's goroutine, who may recover, and leave the answer unheard
			if p := recover(); p != nil {
				err = fmt.Errorf("a hook of the go-redis client panicked: %v", p)
			}
		}()
	}
	cmd := c.command(ctx, t, load)
	val, err = result(cmd, r.dispatch(ctx, c, cmd))
	return val, 0, err
}

// dispatch sends a command, alone or together with others to the same server, and returns when
// it has its answer.
func (r *Runner) dispatch(ctx context.Context, c *Call, cmd command) error {
	server, _ := r.Server(c.keys[0]).(string)
	if server == "" && r.cluster != nil {
		return r.sendAlone(ctx, c, cmd)
	}
	r.mu.Lock()
	l := r.laneTo(server)
	select {
	case l.inFlight <- struct{}{}:
		defer func() { <-l.inFlight }()
	default:
		if !c.hasOwnTimeout() {
			return r.joinBatch(ctx, server, l, c, cmd)
		}
	}
	r.mu.Unlock()
	return r.sendAlone(ctx, c, cmd)
}

// joinBatch has a command travel with the next group. It needs mu, and lets go of it.
func (r *Runner) joinBatch(ctx context.Context, server string, l *lane, c *Call, cmd command) error {
	first := l.next == nil
	if first {
		l.next = &batch{full: make(chan struct{}), done: make(chan struct{})}
	}
	g := l.next
	if g.cmds = append(g.cmds, cmd); len(g.cmds) == maxBatchSize {
		l.next = nil
		close(g.full)
	}
	r.mu.Unlock()
	if !first {
		<-g.done
		return cmd.Err()
	}
	defer close(g.done)
	stuck := false
	select {
	case l.inFlight <- struct{}{}:
		defer func() { <-l.inFlight }()
	case <-g.full:
	case <-time.After(maxBatchWait):
		stuck = true
		r.quick.Store(false)
	}
	r.mu.Lock()
	if l.next == g {
		l.next = nil
	}
	if stuck && r.lanes[server] == l { // the next commands find a new lane, with nothing in flight
		delete(r.lanes, server)
	}
	r.mu.Unlock()
	if len(g.cmds) == 1 {
		return r.sendAlone(ctx, c, cmd)
	}
	r.exec(ctx, r.rdb.Pipeline(), g.cmds...)
	if r.cluster != nil {
		markMaybeRan(g.cmds)
	}
	return cmd.Err()
}

// exec sends commands in a pipeline. Each has an error of its own then; those that a hook kept back
// have the hook's. On a cluster, where some may have to be sent to another node, go-redis gives the end of
// the context to all, also to those that were answered.
func (r *Runner) exec(ctx context.Context, pipe redis.Pipeliner, cmds ...redis.Cmder) {
	ctx, cancel := r.sendContext(ctx)
	defer cancel()
	_ = pipe.BatchProcess(ctx, cmds...) // queues only
	_, err := pipe.Exec(ctx)
	for _, cmd := range cmds {
		switch cmd, ok := cmd.(command); {
		case !ok:
		case cmd.Err() == nil && cmd.Val() == nil:
			cmd.SetErr(err)
		case cmd.Val() != nil && errors.Is(connected(cmd.Err()), errNoConnection):
			cmd.SetErr(nil)
		}
	}
}

// idleConnQuarantine is how long idle connections aren't used after one was silent: by then the kernel has found out which are dead.
const idleConnQuarantine = time.Minute

// sendAlone sends one command by itself. After one without an answer all idle connections may be dead, as when a
// firewall has forgotten them, and each would cost the time of a read: go-redis has others for pipelines.
func (r *Runner) sendAlone(ctx context.Context, c *Call, cmd command) error {
	if !c.hasOwnTimeout() {
		bound, cancel := r.sendContext(ctx)
		defer cancel()
		ctx = bound
	}
	if at := r.lastTimeout.Load(); at == nil || time.Since(*at) > idleConnQuarantine || r.cluster != nil {
		return r.rdb.Process(ctx, cmd)
	}
	r.exec(ctx, r.rdb.Pipeline(), cmd)
	return cmd.Err()
}

const (
	// fastReply is how long the last command may have taken for the next one to be Brief, and soon
	// how long that may take.
	fastReply     = 5 * time.Millisecond
	inlineTimeout = 50 * time.Millisecond
)

// canBound reports whether the time that a command takes can be bounded. On a cluster go-redis may ask the
// nodes for other things first, and replicas take their own time.
func (r *Runner) canBound() bool { return r.bounded && r.Replicas.N == 0 }

// CanSendInline reports whether the next command will have its answer at once, as far as one can tell: the
// last one had, and none is in flight. A caller that sends it as Brief needn't be able to leave meanwhile.
func (r *Runner) CanSendInline() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.quick.Load() && r.canBound() && len(r.laneTo("").inFlight) == 0
}

// hasOwnTimeout reports whether a request has a short time of its own for an answer. It waits for no company.
func (c *Call) hasOwnTimeout() bool { return c.Inline || c.timeout > 0 }

// inlineContext returns a context that ends in 40 to 50 ms. Commands that follow each other closely share one: a timer
// for each would cost a twentieth of a free lock's time on loopback.
func (r *Runner) inlineContext() context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	if end, _ := r.inlineCtx.Deadline(); time.Until(end) < inlineTimeout*4/5 {
		r.inlineCtx, r.endShort = context.WithTimeout(context.Background(), inlineTimeout)
	}
	return r.inlineCtx
}

// WithShortTimeout is the request as it is sent by a caller that would rather ask again than wait long. It
// waits for an answer as long as the caller has waited so far, at least 50 ms, and twice as long as
// the last answer took. After a quarter of a second,
// and where commands can't be bounded, it is sent like any other.
func (r *Runner) WithShortTimeout(c Call, waited time.Duration) Call {
	if r.canBound() && waited < 5*inlineTimeout {
		c.timeout = max(inlineTimeout, waited, 2*time.Duration(r.took.Load()))
	}
	return c
}

// connectTimeout is how long one sending of a command waits for a connection. go-redis
// tries five times for 5 s, unless the context ends: longer than callers wait, or Close.
// It goes on trying without us, and that connection serves the next command.
const connectTimeout = 1500 * time.Millisecond

// sendContext is the context of one sending. Its deadline is that of the read, if the client heeds it; that it
// is cancelled earlier ends connecting alone.
func (r *Runner) sendContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, max(r.ReadTimeout, connectTimeout)+r.Replicas.Timeout)
	timer := time.AfterFunc(connectTimeout, cancel)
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

// errNothing: a hook of the go-redis client, or a proxy, has kept an error back. No script of ours answers nothing.
var errNothing = errors.New("go-redis returned neither a reply nor an error: a hook or a proxy suppresses errors")

// result is the answer to a command that go-redis ended with err, or why there is none.
func result(cmd command, err error) (any, error) {
	switch {
	case IsNil(err), err == nil && cmd.Val() == nil:
		return nil, errNothing
	case err != nil:
		return nil, connected(err)
	}
	return cmd.Val(), nil
}
