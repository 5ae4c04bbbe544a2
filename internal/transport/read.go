package transport

import (
	"context"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Read implements script.Transport.
func (t *Transport) Read(ctx context.Context, q script.Query) (value script.Value, err error) {
	err = t.ReadWith(ctx, func() error {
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

// ReadWith calls read, which sends read-only commands through go-redis, and classifies its error. It calls read again if that
// fails on idle connections that the other side has closed. With TLS go-redis doesn't notice that before it uses a
// connection, and it tries only four.
func (t *Transport) ReadWith(ctx context.Context, read func() error) error {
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

// avoidDeadConns calls read, which sends read-only commands to the server of key. If that takes the read timeout, it
// calls read again. First it closes the idle connections, because go-redis would retry on one after the other. But it keeps
// them if go-redis has tried to connect meanwhile, because that may be what timed out.
func (t *Transport) avoidDeadConns(ctx context.Context, key string, read func(context.Context) error) error {
	if t.cfg.ReadTimeout <= 0 {
		return read(ctx)
	}
	attempt := func() (timedOut bool, err error) {
		sentAt := time.Now()
		bound, cancel := t.sendContext(ctx)
		defer cancel()
		err = read(bound)
		if timedOut = err != nil && !IsReply(err) && time.Since(sentAt) >= t.cfg.ReadTimeout; timedOut {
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
	sentAt, misses := time.Now(), s.poolMisses()
	timedOut, err := attempt()
	if !timedOut || ctx.Err() != nil {
		return err
	}
	if s.node != nil && s.poolMisses() == misses {
		t.discardIdleConns(key, sentAt)
	}
	_, err = attempt()
	return err
}

// read sends a command that only reads key, and refuses the answer of a demoted primary.
func (t *Transport) read(ctx context.Context, key string, cmd redis.Cmder) error {
	if err := t.awaitSlotMap(ctx); err != nil {
		return err
	}
	switch {
	case t.readsFromReplicas():
		return t.readFromShardPrimary(ctx, key, cmd)
	case t.knownRole() == roleHidden:
		return t.readWithoutRole(ctx, t.serverOf(key), cmd)
	}
	sentAt := time.Now()
	got := t.readAndAskRole(ctx, cmd)
	if got == roleReplica && t.knownRole() != roleReplica {
		t.discardIdleConns(key, sentAt)
		got = t.readAndAskRole(ctx, cmd)
	}
	t.recordRole(got)
	if got == roleReplica && t.knownRole() == rolePrimary {
		return errDemoted
	}
	return cmd.Err()
}

// readsFromReplicas reports whether the client is a cluster client that routes read-only commands to replicas.
func (t *Transport) readsFromReplicas() bool { return t.cluster != nil && t.cluster.Options().ReadOnly }

// readFromShardPrimary implements read for such a client, by choosing the node itself. A node that was demoted
// answers that client instead of redirecting it, so its role is checked too.
func (t *Transport) readFromShardPrimary(ctx context.Context, key string, cmd redis.Cmder) error {
	const attempts = 2
	for attempt := 1; ; attempt++ {
		node, err := t.cluster.MasterForKey(ctx, key)
		if err != nil {
			t.cluster.ReloadState(ctx) // the slot map may say that the primary has failed
			return err
		}
		got := readWithRole(ctx, node.Pipeline(), cmd)
		if node, first := t.redirection(ctx, cmd.Err()); node != nil {
			pipe := node.Pipeline()
			_ = pipe.BatchProcess(ctx, first...) // only queues them
			got = readWithRole(ctx, pipe, cmd)
		}
		err = cmd.Err()
		switch {
		case got == roleReplica:
			err = errDemoted
		case err == nil, IsReply(err) && !hasReplyPrefix(err, temporaryPrefixes...):
			return err
		}
		// Unlike ReloadState, ForEachMaster waits for the new topology.
		if attempt == attempts || ctx.Err() != nil ||
			t.cluster.ForEachMaster(ctx, func(context.Context, *redis.Client) error { return nil }) != nil {
			return err
		}
	}
}

// readWithoutRole sends a command that only reads. With TLS it waits in the queue, where it starts no handshake of its own.
func (t *Transport) readWithoutRole(ctx context.Context, s *server, cmd redis.Cmder) error {
	if !s.conns.hasTLS {
		return t.writeAlone(ctx, s, cmd)
	}
	t.readInBatch(ctx, s, &batch{class: readOnly, cmds: []redis.Cmder{cmd}})
	return cmd.Err()
}

// readAndAskRole is readWithRole on a single server. Scripts share batches. So do other commands with TLS, where each would
// otherwise start a handshake while Redis is slow.
func (t *Transport) readAndAskRole(ctx context.Context, cmd redis.Cmder) (got role) {
	s := t.defaultServer
	if _, isScript := cmd.(*command); isScript || s.conns.hasTLS {
		return t.readInBatch(ctx, s, &batch{class: readOnly, asksRole: true, cmds: []redis.Cmder{cmd}}).role
	}
	free, _ := s.conns.lookUnreserved(s.node)
	r := route{borrows: free[pipelinePool].idle <= 0 && free[mainPool].idle > 0}
	r.pipeline(ctx, t.rdb, func(pipe redis.Pipeliner) { got = readWithRole(ctx, pipe, cmd) })
	return got
}

// readInBatch is sendBatch for a batch of one command that only reads.
func (t *Transport) readInBatch(ctx context.Context, s *server, b *batch) *batch {
	cmd := b.cmds[0]
	if _, isScript := cmd.(*command); isScript {
		return t.sendBatch(ctx, s, b)
	}
	// Only scripts pass a gate. Other reads must leave the queue when they are canceled, or it would grow without limit.
	b.canceled = ctx.Done()
	sent := t.sendBatch(ctx, s, b)
	if !sent.sentAt.IsZero() { // it has left, so a context error isn't the caller's
		cmd.SetErr(mapConnectTimeout(cmd.Err()))
	}
	return sent
}
