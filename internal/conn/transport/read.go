package transport

import (
	"context"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Read implements script.Transport.
func (t *Transport) Read(ctx context.Context, q script.Query) (value script.Value, err error) {
	err = t.skipBrokenConns(ctx, func() error {
		cmd := commandFor(ctx, q)
		err := t.avoidDeadConns(ctx, q.Key, func(ctx context.Context) error { return t.read(ctx, q.Key, cmd) })
		value = valueOf(q, cmd)
		value.IsNil = IsNil(err) && (q.Command == script.Get || q.Command == script.HGet)
		if value.IsNil {
			return nil
		}
		return Named(cmd.Name(), err)
	})
	return value, err
}

// ReadWith calls read, which sends read-only commands through go-redis, and classifies its error. It calls read again if
// either side has closed its connection.
func (t *Transport) ReadWith(ctx context.Context, read func() error) error {
	return t.skipBrokenConns(ctx, func() error { return resendAfterClosed(read) })
}

// skipBrokenConns calls read and classifies its error. It calls read again if that fails on idle connections that the other
// side has closed. With TLS go-redis doesn't notice that before it uses a connection, and it tries only four.
func (t *Transport) skipBrokenConns(ctx context.Context, read func() error) error {
	err := read()
	// Count idle connections only after a failure: counting makes a cluster client load its topology without a timeout.
	if script.IsBrokenConn(err) {
		for left := idleConns(t.bare) + 1; left > 0 && script.IsBrokenConn(err) && ctx.Err() == nil; left = min(left-1, idleConns(t.bare)+1) {
			err = read()
		}
	}
	if err == nil {
		return nil
	}
	return WrapError(t.diagnose(ctx, err))
}

// avoidDeadConns calls read, which sends read-only commands to the server of key. If the reply is overdue, it
// calls read again. First it closes the idle connections, because go-redis would retry on one after the other. But it keeps
// them if go-redis has tried to connect meanwhile, because that may be what timed out.
func (t *Transport) avoidDeadConns(ctx context.Context, key string, read func(context.Context) error) error {
	if t.cfg.Timeouts.Overdue <= 0 {
		return read(ctx)
	}
	attempt := func() (timedOut bool, err error) {
		sentAt := time.Now()
		bound, cancel := t.sendContext(ctx)
		defer cancel()
		err = read(bound)
		isLate := time.Since(sentAt) >= t.cfg.Timeouts.Overdue || script.IsKernelTimeout(err)
		if timedOut = err != nil && !IsReply(err) && isLate; timedOut {
			err = os.ErrDeadlineExceeded // go-redis may report the end of bound instead
		}
		if IsNil(err) {
			t.serverOf(key).recordError(nil)
		} else if timedOut || ctx.Err() == nil {
			t.serverOf(key).recordError(err)
		}
		return timedOut, err
	}
	s := t.serverOf(key)
	sentAt, misses := time.Now(), s.poolCounts().Misses
	timedOut, err := attempt()
	if !timedOut || ctx.Err() != nil {
		return err
	}
	if s.node != nil && s.poolCounts().Misses == misses {
		t.serverOf(key).discardIdleConns(sentAt)
	}
	_, err = attempt()
	return err
}

// read sends a command that only reads key, and refuses the answer of a demoted primary.
func (t *Transport) read(ctx context.Context, key string, cmd redis.Cmder) error {
	if err := t.awaitSlotMap(ctx); err != nil {
		return err
	}
	sentAt := time.Now()
	got := t.readOnce(ctx, key, cmd)
	if t.readsFromReplicas() {
		// A node that was demoted answers such a client instead of redirecting it, and go-redis doesn't retry for a chosen node.
		err := cmd.Err()
		if mayHaveMoved := got == roleReplica || err != nil && (!IsReply(err) || hasReplyPrefix(err, temporaryPrefixes...)); mayHaveMoved && ctx.Err() == nil && len(t.loadPrimaries(ctx)) > 0 {
			got = t.readOnce(ctx, key, cmd)
		}
	} else {
		if got == roleReplica && t.knownRole() != roleReplica {
			t.serverOf(key).discardIdleConns(sentAt)
			got = t.readOnce(ctx, key, cmd)
		}
		t.recordRole(got)
	}
	if got == roleReplica && t.knownRole() != roleReplica {
		return errDemoted
	}
	return cmd.Err()
}

// readsFromReplicas reports whether the client is a cluster client that routes read-only commands to replicas.
func (t *Transport) readsFromReplicas() bool { return t.cluster != nil && t.cluster.Options().ReadOnly }

// readOnce sends cmd to the primary of key, and follows a redirection. It returns the server's role, if that needs a check.
func (t *Transport) readOnce(ctx context.Context, key string, cmd redis.Cmder) role {
	s, asksRole := t.serverOf(key), t.knownRole() != roleHidden || t.readsFromReplicas()
	if s.node == nil && asksRole {
		node, err := t.masterFor(ctx, key)
		if err != nil {
			cmd.SetErr(err)
			return roleUnknown
		}
		s = t.serverAt(node)
	}
	got := t.sendRead(ctx, s, key, asksRole, cmd)
	if node, first := t.redirection(ctx, s, cmd.Err()); node != nil {
		return t.sendRead(ctx, t.serverAt(node), key, asksRole, cmd, first...)
	}
	return got
}

// sendRead sends first and then cmd, which only reads key, in a batch of queries. With asksRole it returns the server's role.
func (t *Transport) sendRead(ctx context.Context, s *server, key string, asksRole bool, cmd redis.Cmder, first ...redis.Cmder) role {
	// Without a node it is sent alone, as in sendTo.
	b := &batch{class: readOnly, isUrgent: s.node == nil, asksRole: asksRole, needsNode: asksRole || len(first) > 0}
	b.cmds = append(append(b.own[:0], first...), cmd)
	if _, isScript := cmd.(*command); isScript {
		return t.sendBatch(ctx, s, key, b).role
	}
	// Only scripts pass a gate. Other reads must leave the queue when they are canceled, or it would grow without limit.
	b.canceled = ctx.Done()
	sent := t.sendBatch(ctx, s, key, b)
	if !sent.sentAt.IsZero() { // it has left, so a context error isn't the caller's
		cmd.SetErr(mapConnectTimeout(cmd.Err()))
	}
	return sent.role
}
