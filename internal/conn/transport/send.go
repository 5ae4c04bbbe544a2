package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// send sends one command, alone or in a batch, and blocks until it has a result.
func (t *Transport) send(ctx context.Context, c *script.Call, text script.Text, f form) (got outcome) {
	s, err := t.locate(ctx, c)
	switch {
	case err != nil:
		return outcome{err: err}
	case c.Inline:
		ctx = t.inline.context()
		defer func() { // the caller might recover a panic, and the reply would never be handled
			if p := recover(); p != nil {
				got.err = fmt.Errorf("a hook of the go-redis client panicked: %v", p)
			}
		}()
	}
	got = t.sendTo(ctx, s, c, t.commandOf(ctx, c, text, f))
	return t.followRedirection(ctx, s, c, text, f, &got)
}

// followRedirection sends the command of c to the node to which s has redirected it. Without a redirection it returns got.
// It is separate, and takes a pointer, to keep its caller's frame small; see doc.go.
func (t *Transport) followRedirection(ctx context.Context, s *server, c *script.Call, text script.Text, f form, got *outcome) outcome {
	if node, first := t.redirection(ctx, s, got.err); node != nil {
		return t.sendTo(ctx, t.serverAt(node), c, t.commandOf(ctx, c, text, f), first...).after(*got)
	}
	return *got
}

// locate returns the server of a call. It loads a cluster's topology if INFO or WAIT needs the node.
func (t *Transport) locate(ctx context.Context, c *script.Call) (*server, error) {
	if s := t.serverOf(c.Keys[0]); s.node != nil || c.IsGrant == nil {
		return s, nil
	}
	node, err := t.masterFor(ctx, c.Keys[0])
	if err != nil {
		return nil, err
	}
	return t.serverAt(node), nil
}

// classOf returns the class of the batches that c may join. A grant in a plain batch is sent again if it turns out to need WAIT.
func (s *server) classOf(c *script.Call) class {
	if c.IsGrant != nil && !c.Inline && s.Need() > 0 {
		return replicated
	}
	return plain
}

// hasOwnTimeout reports whether a call has a short timeout. Such a call is sent alone, as soon as there is a connection.
func hasOwnTimeout(c *script.Call) bool { return c.Inline || c.Timeout > 0 }

// sendTo sends cmd, the command of c, to s and returns its outcome. first is ASKING after a redirection, and precedes cmd on
// its connection.
func (t *Transport) sendTo(ctx context.Context, s *server, c *script.Call, cmd *command, first ...redis.Cmder) outcome {
	b := t.batchOf(s, c, cmd, first)
	sent := t.sendBatch(ctx, s, c.Keys[0], b)
	if sent == b.leader {
		t.spareBatches.Put(b)
	}
	return sent.outcomeOf(cmd)
}

// batchOf returns the batch of sendTo.
func (t *Transport) batchOf(s *server, c *script.Call, cmd *command, first []redis.Cmder) *batch {
	// Until a cluster's slot map is loaded, s has no node. The command is then sent alone, because a shared batch could span
	// several nodes, and would wait for the slowest.
	b := t.spareBatches.Get()
	*b = batch{class: s.classOf(c), isUrgent: hasOwnTimeout(c) || s.node == nil, isInline: c.Inline, hasShortTimeout: c.Timeout > 0, ready: b.ready}
	b.cmds = append(append(b.own[:0], first...), cmd)
	b.needsNode = len(first) > 0
	b.goesFirst = cmd.form == bySharedSource && !b.isUrgent
	if c.IsGrant != nil {
		b.key = c.Keys[0]
	}
	return b
}

// sendBatch blocks until the commands of b have their results, and returns the batch in which they were sent. s is the server
// of key, or the one to which a command for key was redirected.
func (t *Transport) sendBatch(ctx context.Context, s *server, key string, b *batch) *batch {
	unsent := *b
	sent := t.sendBatchOnce(ctx, s, b)
	if unsent.cmds[0].Err() == nil {
		return sent
	}
	return t.resend(ctx, s, key, &unsent, sent)
}

// resend queues the commands of a failed batch again at once, if only their connection has kept them from being written. Such a
// connection then costs no attempt, and a handshake still obeys the limits. resend returns the last batch in which they were sent.
//
// Without TLS, go-redis skips the idle connections that the server has closed. A checked TLS connection of package dial fails its
// batch instead. But go-redis first retries a batch of plain reads by itself. For redis.ErrClosed, see closed.go.
func (t *Transport) resend(ctx context.Context, s *server, key string, unsent, sent *batch) *batch {
	for idleLeft, closedLeft := s.conns.total, maxResendsAfterClosed; ; {
		switch {
		case idleLeft > 0 && allFailedWith(unsent.cmds, ErrClosedIdle) && ctx.Err() == nil:
			idleLeft--
			t.failed(ErrClosedIdle)
		case closedLeft > 0 && mayResendAfterClosed(unsent.cmds): // even if ctx has ended, which is then the error
			closedLeft--
			if s = t.rerouteAfterClosed(s, key, unsent); s == nil {
				return sent
			}
		default:
			return sent
		}
		for _, cmd := range unsent.cmds {
			cmd.SetErr(nil)
		}
		sent = t.sendBatchOnce(ctx, s, new(*unsent)) // followers may still read the last batch
	}
}

func allFailedWith(cmds []redis.Cmder, target error) bool {
	return !slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return !errors.Is(cmd.Err(), target) })
}

// sendBatchOnce is sendBatch on one connection. It returns b or its leader.
func (t *Transport) sendBatchOnce(ctx context.Context, s *server, b *batch) *batch {
	s.enqueue(b)
	if !s.await(b) {
		b.failUnsent(ctx)
		return b
	}
	if b.leader != nil {
		return b.leader
	}
	defer s.finish(b) // even if a hook panics
	if len(b.followers) > 0 {
		b.mergeFollowers()
	}
	b.addSharedSources()
	t.write(ctx, s, b)
	return b
}

// failUnsent gives the commands of a batch that was withdrawn from the queue their error.
func (b *batch) failUnsent(ctx context.Context) {
	for _, cmd := range b.cmds {
		cmd.SetErr(cmp.Or(ctx.Err(), errNoConnection))
	}
}

// mergeFollowers adds the commands and needs of the followers to b. Inlining would enlarge its caller's frame; see doc.go.
//
//go:noinline
func (b *batch) mergeFollowers() {
	b.cmds = slices.Grow(b.cmds, len(b.followers)+2) // and INFO and WAIT
	for _, follower := range b.followers {
		b.cmds, b.key = append(b.cmds, follower.cmds...), cmp.Or(b.key, follower.key)
		b.asksRole, b.needsNode = b.asksRole || follower.asksRole, b.needsNode || follower.needsNode
	}
}
