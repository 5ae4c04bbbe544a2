package script

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Do sends a request until it is answered, until ctx ends, until the time given has passed, or
// until the client is closed. It returns at that moment, also while a connection is stuck: the
// copy that is in flight may run yet. Errors: ErrUnavailable and a cause if nothing answered;
// the context's, with why there was no answer; ErrDenied if the server refused; ErrClosed.
func (r *Runner) Do(ctx context.Context, until time.Time, c Call) Reply {
	bound, cancel := context.WithDeadlineCause(ctx, until, ErrPatience)
	defer cancel()
	var (
		asked  = time.Now()
		resent bool  // an earlier copy may have run
		last   error // why it had no answer
		pause  Pause
	)
	for {
		if bound.Err() != nil || r.tasks.Context().Err() != nil {
			return Reply{Asked: asked, Err: r.GaveUp(bound, last), MaybeRan: resent}
		}
		sent := time.Now()
		if !resent {
			asked = sent // nothing has run so far
		}
		reply, answered := task.Leave(r.tasks, bound.Done(), func() Reply { return r.Once(context.WithoutCancel(ctx), c) }, nil)
		if !answered {
			return Reply{Asked: asked, Err: r.GaveUp(bound, last), MaybeRan: true}
		}
		if !reply.Unanswered() {
			reply.Asked, reply.Resent, reply.MaybeRan = asked, resent, resent && reply.Err != nil
			return reply
		}
		resent, last = resent || reply.MaybeRan, reply.Err
		r.Rest(&pause, sent, last, c.key(), bound.Done())
	}
}

// GaveUp is the error of a caller that waits no longer, with the last failure, if there was one:
// ctx has ended, or the client was closed.
func (r *Runner) GaveUp(ctx context.Context, last error) error {
	var err error
	switch {
	case r.tasks.Context().Err() != nil:
		err = errs.ErrClosed
	case !errors.Is(context.Cause(ctx), ErrPatience):
		err = ContextError(ctx)
	case last == nil:
		return fmt.Errorf("%w: %w", errs.ErrUnavailable, ErrPatience)
	default:
		return last
	}
	if last != nil {
		return fmt.Errorf("%w (%w)", err, last)
	}
	return err
}

// ErrPatience is the cause of a deadline that is ours, not the caller's: errors
// don't mention it.
var ErrPatience = errors.New("the time for an answer is over")

// ContextError is the context's error together with its cause, where the cause
// says more.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if cause == nil || errors.Is(cause, err) {
		return errors.Join(cause)
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// Batch sends requests once each, in one pipeline (one per node on a cluster),
// and returns them in order. What failed may be sent again by the caller. Requests that replicas
// have to confirm go side by side: WAIT speaks of one connection.
func (r *Runner) Batch(ctx context.Context, calls []Call) []Reply {
	replies := make([]Reply, len(calls))
	if len(calls) > 0 && r.confirms(&calls[0]) { // a batch is of one kind
		task.Each(len(calls), confirmedAtOnce, func(i int) error {
			replies[i] = r.Once(ctx, calls[i])
			return nil
		})
		return replies
	}
	todo := make([]int, len(calls))
	for i := range calls {
		todo[i] = i
	}
	todo = r.batch(ctx, calls, todo, replies, false)
	if len(todo) > 0 { // a pipeline has no fallback for NOSCRIPT of its own
		r.batch(ctx, calls, todo, replies, true)
	}
	return replies
}

// batch sends the calls numbered in todo and returns those that met NOSCRIPT.
func (r *Runner) batch(ctx context.Context, calls []Call, todo []int, replies []Reply, load bool) (unloaded []int) {
	ctx, cancel := r.sending(ctx)
	defer cancel()
	pipe := r.rdb.Pipeline()
	cmds := make([]command, len(todo))
	asked := time.Now()
	for i, n := range todo {
		// Undecided, it goes out as it is: what waits will then poll.
		sharded, _ := r.shards(ctx, &calls[n])
		cmds[i] = calls[n].command(ctx, sharded, load)
		_ = pipe.Process(ctx, cmds[i]) // queues only
	}
	exec(ctx, pipe)
	for i, n := range todo {
		copied := sentCopy{cmd: cmds[i], wasSent: true, err: answered(cmds[i], connected(cmds[i].Err()))}
		if copied.needsText() && !load {
			unloaded = append(unloaded, n)
		} else {
			replies[n] = r.reply(ctx, &calls[n], asked, copied)
		}
	}
	return unloaded
}
