package script

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Batch makes one attempt of each call and returns the replies in order. It sends one batch to each server, ahead of
// those that wait. The calls must agree in whether replicas acknowledge them.
//
// timeout is the least time for connecting and for the reply. A renewal sets it from its lease, because in a process
// that is short of CPU time each step of a handshake is slow. The timeouts of go-redis still apply to each step.
func (r *Runner) Batch(ctx context.Context, calls []Call, timeout time.Duration) []Reply {
	replies, byServer := make([]Reply, len(calls)), make(map[*server][]batched)
	for i := range calls {
		c := batched{call: &calls[i], reply: &replies[i]}
		c.text, _ = r.textOf(ctx, c.call) // on error this is plain PUBLISH, and waiters may have to poll
		s, err := r.locate(ctx, c.call)
		if err != nil {
			replies[i] = r.reply(ctx, c.call, time.Now(), outcome{err: err})
			continue
		}
		byServer[s] = append(byServer[s], c)
	}
	servers := slices.Collect(maps.Keys(byServer))
	task.Each(len(servers), len(servers), func(i int) error {
		if unloaded := r.sendUrgently(ctx, servers[i], byServer[servers[i]], timeout, false); len(unloaded) > 0 {
			r.sendUrgently(ctx, servers[i], unloaded, timeout, true)
		}
		return nil
	})
	return replies
}

// batched is one call of Batch.
type batched struct {
	call  *Call
	text  text
	reply *Reply
}

// sendUrgently sends calls as one batch, and sets their replies. It returns those whose script the server lacks.
// With load it sends the scripts' source.
func (r *Runner) sendUrgently(ctx context.Context, s *server, calls []batched, timeout time.Duration, load bool) (unloaded []batched) {
	sentAt, b := time.Now(), &batch{class: r.classOf(calls[0].call), isUrgent: true, mayOpen: true, timeout: timeout}
	for _, c := range calls {
		b.cmds = append(b.cmds, c.call.command(ctx, c.text, load))
	}
	s.send(ctx, b, func(ctx context.Context, b *batch) {
		ctx, cancel := r.cfg.attemptContext(ctx, timeout)
		defer cancel()
		r.sendOnRoute(ctx, s, b)
	})
	var redirected []batched
	for i, c := range calls {
		switch got := b.outcomeOf(b.cmds[i].(*command)); {
		case isNoScript(got.err) && !load:
			unloaded = append(unloaded, c)
		case r.cluster != nil && hasReplyPrefix(got.err, "MOVED", "ASK"):
			redirected = append(redirected, c)
		default:
			*c.reply = r.reply(ctx, c.call, sentAt, got)
		}
	}
	task.Each(len(redirected), len(redirected), func(i int) error {
		*redirected[i].reply = r.Once(ctx, *redirected[i].call)
		return nil
	})
	return unloaded
}
