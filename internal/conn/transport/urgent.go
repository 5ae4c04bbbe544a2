package transport

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Batch implements script.Transport. The timeouts of go-redis still apply to each step.
func (t *Transport) Batch(ctx context.Context, calls []script.Call, timeout time.Duration) []script.Reply {
	replies, byServer := make([]script.Reply, len(calls)), make(map[*server][]batched)
	for i := range calls {
		c := batched{call: &calls[i], reply: &replies[i]}
		c.text, _ = t.textOf(ctx, c.call) // on error this is plain PUBLISH, and waiters may have to poll
		s, err := t.locate(ctx, c.call)
		if err != nil {
			replies[i] = t.reply(ctx, c.call, time.Now(), outcome{err: err})
			continue
		}
		byServer[s] = append(byServer[s], c)
	}
	servers := slices.Collect(maps.Keys(byServer))
	task.Each(len(servers), len(servers), func(i int) error {
		for next, left := byHash, byServer[servers[i]]; len(left) > 0; next++ {
			left = t.sendUrgently(ctx, servers[i], left, timeout, next)
		}
		return nil
	})
	return replies
}

// batched is one call of Batch.
type batched struct {
	call  *script.Call
	text  script.Text
	reply *script.Reply
}

// sendUrgently sends calls as one batch, and sets their replies. It returns those whose script the server lacks, unless f is the last form.
func (t *Transport) sendUrgently(ctx context.Context, s *server, calls []batched, timeout time.Duration, f form) (unloaded []batched) {
	sentAt, b := time.Now(), &batch{class: s.classOf(calls[0].call), isUrgent: true, mayOpen: true, staysAtNode: true, timeout: timeout}
	if limit := t.cfg.Timeouts.RenewalInQueue(timeout); limit > 0 {
		queued, stop := context.WithTimeout(context.Background(), limit)
		defer stop()
		b.canceled = queued.Done()
	}
	for _, c := range calls {
		b.cmds = append(b.cmds, t.commandOf(ctx, c.call, c.text, f))
		if c.call.IsGrant != nil || c.call.IsRecheck {
			b.key = c.call.Keys[0]
		}
	}
	b = t.sendBatch(ctx, s, calls[0].call.Keys[0], b)
	var resent []batched
	for i, c := range calls {
		switch got := b.outcomeOf(b.cmds[i].(*command)); {
		case isNoScript(got.err) && f < bySource:
			unloaded = append(unloaded, c)
		case t.cluster != nil && hasReplyPrefix(got.err, "MOVED", "ASK"), t.admit(ctx, c.call, &got):
			resent = append(resent, c)
		default:
			*c.reply = t.reply(ctx, c.call, sentAt, got)
		}
	}
	task.Each(len(resent), len(resent), func(i int) error {
		*resent[i].reply = t.Once(ctx, *resent[i].call)
		return nil
	})
	return unloaded
}
