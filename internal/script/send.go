package script

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// outcome is the result of one command. If both val and err are set, the script ran, but a check after it failed.
type outcome struct {
	val  any
	acks int64 // how many replicas have acknowledged it
	err  error
	// hasUnseenRun means that the command may have run in an attempt whose result isn't val.
	hasUnseenRun bool

	leftAt time.Time // when its batch left
}

// after returns the outcome of a command that was sent again after NOSCRIPT or a redirection. If it has a result, the
// earlier attempts most likely didn't run, so a missing lock is a real loss.
func (o outcome) after(earlier outcome) outcome {
	o.hasUnseenRun = o.hasUnseenRun || o.err != nil && earlier.hasUnseenRun
	return o
}

// send sends one command, alone or in a batch, and blocks until it has a result. With load it sends the script's source.
func (r *Runner) send(ctx context.Context, c *Call, t text, load bool) (got outcome) {
	s, err := r.locate(ctx, c)
	switch {
	case err != nil:
		return outcome{err: err}
	case c.Inline:
		ctx = r.inline.context()
		defer func() { // the caller might recover a panic, and the reply would never be handled
			if p := recover(); p != nil {
				got.err = fmt.Errorf("a hook of the go-redis client panicked: %v", p)
			}
		}()
	}
	got = r.sendTo(ctx, s, c, c.command(ctx, t, load))
	if r.classOf(c) == replicated { // go-redis follows the redirections of the other class
		if node, first := r.redirection(ctx, got.err); node != nil {
			return r.sendTo(ctx, r.serverAt(node), c, c.command(ctx, t, load), first...).after(got)
		}
	}
	return got
}

// locate returns the server of a call. It loads a cluster's topology if WAIT needs the node.
func (r *Runner) locate(ctx context.Context, c *Call) (*server, error) {
	if s := r.serverOf(c.keys[0]); s.node != nil || r.classOf(c) == plain {
		return s, nil
	}
	node, err := r.cluster.MasterForKey(ctx, c.keys[0])
	if err != nil {
		return nil, err
	}
	return r.serverAt(node), nil
}

// sendTo sends first and then cmd, which is that of c, in one batch. It returns the outcome of cmd.
func (r *Runner) sendTo(ctx context.Context, s *server, c *Call, cmd *command, first ...redis.Cmder) outcome {
	// A batch for unknown nodes would wait for the slowest of them.
	b := &batch{class: r.classOf(c), isUrgent: c.hasOwnTimeout() || s.node == nil, isInline: c.Inline, hasShortTimeout: c.timeout > 0}
	b.cmds = append(append(b.own[:0], first...), cmd)
	return s.send(ctx, b, func(ctx context.Context, b *batch) {
		if c.timeout > 0 && b.route.opens && s.conns.hasTLS && ctx.Err() == nil {
			ctx = context.WithoutCancel(ctx) // or the retry would start another handshake
		}
		if !c.Inline {
			bound, cancel := r.sendContext(ctx)
			defer cancel()
			ctx = bound
		}
		owner := s
		// Another node may have taken over while b waited. A command that follows ASKING keeps its node.
		if b.class == replicated && len(first) == 0 && b.sentAt.Sub(b.queuedAt) > silentTime {
			if current := r.serverOf(c.keys[0]); current.node != nil {
				owner = current
			}
		}
		r.sendOnRoute(ctx, owner, b)
	}).outcomeOf(cmd)
}

// sendOnRoute sends a batch that has left.
func (r *Runner) sendOnRoute(ctx context.Context, s *server, b *batch) {
	if !b.route.isSingle {
		r.pipeline(ctx, s, b)
		return
	}
	if r.cluster != nil {
		skipCommandInfo(b.cmds[0])
	}
	b.cmds[0].SetErr(r.rdb.Process(ctx, b.cmds[0]))
}

// process sends one command to a server, outside the batches. If the application keeps the main pool busy, as with BLPOP, it uses a
// pipeline, for which go-redis has separate connections.
func (r *Runner) process(ctx context.Context, s *server, cmd redis.Cmder) error {
	if r.cluster != nil {
		skipCommandInfo(cmd)
	}
	if !isPoolBusy(s.node) {
		return r.rdb.Process(ctx, cmd)
	}
	r.pipeline(ctx, s, &batch{cmds: []redis.Cmder{cmd}})
	return cmd.Err()
}

// pipeline sends a batch in a pipeline of go-redis.
func (r *Runner) pipeline(ctx context.Context, s *server, b *batch) {
	if b.class == plain {
		exec(ctx, r.rdb.Pipeline(), b.cmds)
		return
	}
	node := r.rdb
	if r.cluster != nil { // a cluster client would send WAIT, which has no key, to any node
		node = s.node
	}
	b.wait = r.cfg.Replicas.waitCommand(ctx)
	exec(ctx, node.Pipeline(), append(b.cmds, b.wait))
}

// exec sends commands in a pipeline and leaves each with its own result. Commands that a hook blocked get the
// hook's error. When a cluster pipeline is canceled during a redirection, go-redis sets the context's error on
// all commands, so exec clears it from those that got a reply.
func exec(ctx context.Context, pipe redis.Pipeliner, cmds []redis.Cmder) {
	_ = pipe.BatchProcess(ctx, cmds...) // only queues them
	_, err := pipe.Exec(ctx)
	for _, cmd := range cmds {
		switch script, ok := cmd.(*command); {
		case !ok && len(cmds) == 1 && cmd.Err() == nil, ok && cmd.Err() == nil && script.Val() == nil:
			cmd.SetErr(err)
		case ok && script.Val() != nil && errors.Is(mapConnectTimeout(cmd.Err()), errNoConnection):
			cmd.SetErr(nil)
		}
	}
}

// outcomeOf returns the outcome of a command of b, which has ended.
func (b *batch) outcomeOf(cmd *command) outcome {
	got := result(cmd, cmd.Err())
	got.leftAt = b.sentAt
	if got.err == nil && b.wait != nil {
		got.acks, got.err = b.wait.Val(), Named("wait", mapConnectTimeout(b.wait.Err()))
	}
	return got
}

// errEmptyReply means that a go-redis hook or a proxy suppressed an error. No script of this module returns nil.
var errEmptyReply = errors.New("go-redis returned neither a reply nor an error: a hook or a proxy suppresses errors")

// result returns the value or error of a command for which go-redis returned err.
func result(cmd *command, err error) outcome {
	switch {
	case IsNil(err), err == nil && cmd.Val() == nil:
		return outcome{err: errEmptyReply}
	case err != nil:
		return outcome{err: Named(cmd.Name(), mapConnectTimeout(err)), hasUnseenRun: cmd.possibleRuns() > 0}
	}
	return outcome{val: cmd.Val(), hasUnseenRun: cmd.possibleRuns() > 1}
}
