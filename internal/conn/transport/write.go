package transport

import (
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/restarts"
)

// write hands a batch that has left the queue of s to go-redis, and blocks until each command has its result.
func (t *Transport) write(ctx context.Context, s *server, b *batch) {
	// A cancellation must not fail the followers, or abandon a TLS handshake that the next attempt would have to repeat.
	startsHandshake := b.hasShortTimeout && b.route.opens && s.conns.hasTLS && ctx.Err() == nil
	isQuery := b.canceled != nil && b.class == readOnly
	if len(b.followers) > 0 || isQuery || startsHandshake {
		ctx = context.WithoutCancel(ctx)
	}
	if !b.isInline { // its context has its timeout
		bound, cancel := t.cfg.attemptContext(ctx, t.cfg.Timeouts.RenewalAfterQueue(b.timeout, b.sentAt.Sub(b.queuedAt)))
		defer cancel()
		ctx = bound
	}
	s = t.targetOf(s, b)
	b.server = s
	if b.key != "" && s.node != nil {
		b.cover.plan(s, b.route.opens)
		defer t.coverGrants(ctx, s, b)
	}
	defer s.noteStarting(b) // it runs before coverGrants
	hasAppendix := b.cover.question != restarts.NoQuestion || b.key != "" && s.node != nil && s.MayWait()
	isReplicated, rdb := b.class == replicated || hasAppendix, t.clientFor(s, b)
	if b.route.isSingle && !isReplicated {
		b.cmds[0].SetErr(rdb.Process(ctx, b.cmds[0]))
		return
	}
	b.route.pipeline(ctx, rdb, func(pipe redis.Pipeliner) {
		switch {
		case b.asksRole:
			b.role = readWithRole(ctx, pipe, b.cmds...)
		case b.class == readOnly:
			execReads(ctx, pipe, b.cmds)
		case isReplicated:
			t.execReplicated(ctx, pipe, s, b)
		default:
			exec(ctx, pipe, b.cmds)
		}
	})
}

// pipeline calls send with a pipeline of rdb that takes this route.
func (r route) pipeline(ctx context.Context, rdb redis.UniversalClient, send func(redis.Pipeliner)) {
	isSent := false
	if r.borrows || r.isSingle { // a single command that INFO has joined keeps its connection
		// Without keys, Watch sends nothing, and only ties the pipeline to the main pool. A wrapper may refuse it.
		_ = rdb.Watch(ctx, func(tx *redis.Tx) error {
			isSent = true
			send(tx.Pipeline())
			return nil
		})
	}
	if !isSent {
		send(rdb.Pipeline())
	}
}

// clientFor returns the client for a batch. A cluster client would send INFO and WAIT, which have no key, to any node, and can't
// borrow a connection. It would also take a grant to another node, without WAIT or a question about a restart. The senders of
// the batches that bypass it follow redirections themselves.
func (t *Transport) clientFor(s *server, b *batch) redis.UniversalClient {
	hasGrants := b.class == replicated || b.key != "" && s.node != nil
	if t.cluster == nil || !hasGrants && !b.needsNode && !b.route.borrows {
		return t.rdb
	}
	return s.node
}

// targetOf returns the server to which a batch of s is written. Another node may have taken over while the batch waited.
func (t *Transport) targetOf(s *server, b *batch) *server {
	if t.cluster != nil && b.key != "" && !b.needsNode && !b.staysAtNode && b.sentAt.Sub(b.queuedAt) > silentTime {
		if current := t.serverOf(b.key); current.node != nil {
			return current
		}
	}
	return s
}

// exec sends commands in a pipeline and leaves each with its own result. Commands that a hook blocked get the
// hook's error. When a cluster pipeline is canceled during a redirection, go-redis sets the context's error on
// all commands, so exec clears it from those that got a reply.
func exec(ctx context.Context, pipe redis.Pipeliner, cmds []redis.Cmder) {
	_ = pipe.BatchProcess(ctx, cmds...) // only queues them
	_, err := pipe.Exec(ctx)
	isBlocked := err != nil && !slices.ContainsFunc(cmds, hasFailed)
	for _, cmd := range cmds {
		switch script, ok := cmd.(*command); {
		case !ok && isBlocked, ok && cmd.Err() == nil && script.Val() == nil:
			cmd.SetErr(err)
		case ok && script.Val() != nil && errors.Is(mapConnectTimeout(cmd.Err()), errNoConnection):
			cmd.SetErr(nil)
		}
	}
}

// readWithRole sends cmds and HELLO on one connection.
func readWithRole(ctx context.Context, pipe redis.Pipeliner, cmds ...redis.Cmder) role {
	hello := newPlainCommand(ctx, "hello")
	if !execReads(ctx, pipe, append(slices.Clip(cmds), hello)) {
		return roleUnknown
	}
	return roleOf(&hello.Cmd)
}

// execReads sends cmds in a pipeline. If a hook blocks them, it gives each the hook's error, and returns false.
func execReads(ctx context.Context, pipe redis.Pipeliner, cmds []redis.Cmder) bool {
	for _, cmd := range cmds {
		cmd.SetErr(nil) // of an earlier attempt
	}
	_ = pipe.BatchProcess(ctx, cmds...) // only queues them
	if _, err := pipe.Exec(ctx); err != nil && !slices.ContainsFunc(cmds, hasFailed) {
		for _, cmd := range cmds {
			cmd.SetErr(err)
		}
		return false
	}
	return true
}

func hasFailed(cmd redis.Cmder) bool { return cmd.Err() != nil }
