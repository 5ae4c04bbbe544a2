package script

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// A replica answers reads from data that may be stale, and one with replica-read-only off also accepts writes that
// no client of the primary sees. Neither shows in the reply, so the runner asks with HELLO, which every user may send:
// along with each read, and after the first write. A cluster needs no check, because its replicas redirect,
// unless the go-redis client has enabled reads from them.

// role is what HELLO has said about the server at the client's address.
type role int32

const (
	roleUnknown role = iota
	rolePrimary      // at least once, so a replica at this address means a failover
	roleReplica      // so far always
	roleHidden       // the server or proxy doesn't tell
)

// replicaError stands in for the READONLY reply that a replica didn't give.
type replicaError string

func (e replicaError) Error() string { return string(e) }

// RedisError implements redis.Error.
func (replicaError) RedisError() {}

const (
	errWritableReplica = replicaError("READONLY the server is a replica, although it accepts writes")
	errDemoted         = replicaError("READONLY the server has become a replica, and its data may be stale")
)

func (r *Runner) knownRole() role { return role(r.role.Load()) }

// hasWorked reports whether a script has succeeded on a server that isn't known to be a replica.
func (r *Runner) hasWorked() bool { return r.hasSucceeded.Load() && r.knownRole() != roleReplica }

// ParseHello returns the fields of a reply to HELLO, which is a map in RESP3 and a list of pairs in RESP2.
func ParseHello(reply any) map[string]string {
	fields := make(map[string]string)
	switch reply := reply.(type) {
	case map[any]any:
		for name, value := range reply {
			fields[fmt.Sprint(name)] = fmt.Sprint(value)
		}
	case []any:
		for i := 0; i+1 < len(reply); i += 2 {
			fields[fmt.Sprint(reply[i])] = fmt.Sprint(reply[i+1])
		}
	}
	return fields
}

// roleOf returns the role in the outcome of a HELLO.
func roleOf(hello *redis.Cmd) role {
	switch err, told := hello.Err(), ParseHello(hello.Val())["role"]; {
	case mayConcernCommand(err):
		// HELLO was refused. Stop asking, because a HELLO after every write would halve the speed.
		return roleHidden
	case err != nil:
		return roleUnknown
	case told == "replica":
		return roleReplica
	case told == "master":
		return rolePrimary
	}
	return roleHidden
}

// recordRole records what one connection has said. Only a primary overrides an earlier answer.
func (r *Runner) recordRole(got role) {
	if got == rolePrimary {
		r.role.Store(int32(got))
	} else {
		r.role.CompareAndSwap(int32(roleUnknown), int32(got))
	}
}

// refuseReplica returns errWritableReplica if the server is a replica. Concurrent callers share one HELLO. If that
// fails, the next write checks again.
func (r *Runner) refuseReplica(ctx context.Context) error {
	_, err, _ := r.askingRole.Do("", func() (any, error) {
		ctx, cancel := r.sendContext(context.WithoutCancel(ctx))
		defer cancel()
		hello := newCommand(ctx, "hello")
		hello.SetErr(r.process(ctx, r.fallback, hello))
		r.recordRole(roleOf(&hello.Cmd))
		if r.knownRole() == roleReplica {
			return nil, errWritableReplica
		}
		return nil, nil
	})
	return err
}

// sendToPrimary is like send, but fails if the server has only ever been a replica.
func (r *Runner) sendToPrimary(ctx context.Context, c *Call, t text, load bool) outcome {
	if c.readOnly && (r.knownRole() != roleHidden || r.readsFromReplicas()) {
		ctx, cancel := r.sendContext(ctx)
		defer cancel()
		cmd := c.command(ctx, t, load)
		return result(cmd, r.read(ctx, c.keys[0], cmd))
	}
	if r.knownRole() == roleReplica {
		if err := r.refuseReplica(ctx); err != nil {
			return outcome{err: err}
		}
	}
	got := r.send(ctx, c, t, load)
	if got.err == nil && r.knownRole() == roleUnknown {
		got.err = r.refuseReplica(ctx) // the script ran, possibly on a primary, so after an error the caller must undo it
	}
	return got
}

// ReadOnly returns c marked as a query, which is new work. Like Get, it doesn't accept the answer of a demoted primary.
func (c Call) ReadOnly() Call {
	c.readOnly, c.IsNew = true, true
	return c
}

// Get sends a command that only reads the key in its first argument, and returns its result. If a demoted primary
// answers, Get checks again on a new connection, and fails if that leads to a replica too. A client whose address has
// never led to a primary gets the replica's answer.
func Get[T any](ctx context.Context, r *Runner, cmd interface {
	redis.Cmder
	Result() (T, error)
},
) (T, error) {
	key := fmt.Sprint(cmd.Args()[1])
	err := r.AvoidDeadConns(ctx, key, func(ctx context.Context) error { return r.read(ctx, key, cmd) })
	val, _ := cmd.Result() // err includes this error
	return val, Named(cmd.Name(), err)
}

// CheckPrimary returns the error of Get at a demoted primary. Call it before reads that can't use Get.
func (r *Runner) CheckPrimary(ctx context.Context) error {
	if r.knownRole() == roleHidden {
		return nil
	}
	hello := func(ctx context.Context) error { return r.read(ctx, "", redis.NewCmd(ctx, "hello")) } // only a cluster needs a key
	if err := r.AvoidDeadConns(ctx, "", hello); errors.Is(err, errDemoted) {
		return err
	}
	return nil // the reads that follow report any other failure
}

// read sends a command that only reads key, and refuses the answer of a demoted primary.
func (r *Runner) read(ctx context.Context, key string, cmd redis.Cmder) error {
	if err := r.awaitSlotMap(ctx); err != nil {
		return err
	}
	switch {
	case r.readsFromReplicas():
		return r.readFromShardPrimary(ctx, key, cmd)
	case r.knownRole() == roleHidden:
		s := r.serverOf(key)
		if !s.conns.hasTLS {
			return r.process(ctx, s, cmd)
		}
		r.readInBatch(ctx, s, cmd, func(ctx context.Context, b *batch) {
			for _, cmd := range b.cmds {
				if r.cluster != nil {
					skipCommandInfo(cmd)
				}
			}
			execReads(ctx, r.rdb.Pipeline(), b.cmds)
		})
		return cmd.Err()
	}
	sentAt := time.Now()
	got := r.query(ctx, cmd)
	if got == roleReplica && r.knownRole() != roleReplica {
		r.discardIdleConns(key, sentAt)
		got = r.query(ctx, cmd)
	}
	r.recordRole(got)
	if got == roleReplica && r.knownRole() == rolePrimary {
		return errDemoted
	}
	return cmd.Err()
}

// readsFromReplicas reports whether the client is a cluster client that routes read-only commands to replicas.
func (r *Runner) readsFromReplicas() bool { return r.cluster != nil && r.cluster.Options().ReadOnly }

// readFromShardPrimary implements read for such a client, by choosing the node itself. A node that was demoted
// answers that client instead of redirecting it, so its role is checked too.
func (r *Runner) readFromShardPrimary(ctx context.Context, key string, cmd redis.Cmder) error {
	const attempts = 2
	for attempt := 1; ; attempt++ {
		node, err := r.cluster.MasterForKey(ctx, key)
		if err != nil {
			return err
		}
		got := readWithRole(ctx, node.Pipeline(), cmd)
		if node, first := r.redirection(ctx, cmd.Err()); node != nil {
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
			r.cluster.ForEachMaster(ctx, func(context.Context, *redis.Client) error { return nil }) != nil {
			return err
		}
	}
}

// query is readWithRole on a single server. Scripts share batches. So do other commands with TLS, where each would
// otherwise start a handshake while Redis is slow.
func (r *Runner) query(ctx context.Context, cmd redis.Cmder) role {
	if _, isScript := cmd.(*command); !isScript && !r.fallback.conns.hasTLS {
		return readWithRole(ctx, r.rdb.Pipeline(), cmd)
	}
	return r.readInBatch(ctx, r.fallback, cmd, func(ctx context.Context, b *batch) {
		b.role = readWithRole(ctx, r.rdb.Pipeline(), b.cmds...)
	}).role
}

// readInBatch is server.send for a command that only reads.
func (r *Runner) readInBatch(ctx context.Context, s *server, cmd redis.Cmder, exec func(context.Context, *batch)) *batch {
	b := &batch{class: query, cmds: []redis.Cmder{cmd}}
	// Only scripts pass a gate. Other reads must leave the queue when they are canceled, or it would grow without limit.
	if _, isScript := cmd.(*command); !isScript {
		b.canceled = ctx.Done()
		defer func() {
			if b.carrier != nil || !b.sentAt.IsZero() { // it has left, so a context error isn't the caller's
				cmd.SetErr(mapConnectTimeout(cmd.Err()))
			}
		}()
	}
	return s.send(ctx, b, func(ctx context.Context, b *batch) {
		// Ignore a cancellation from here on. It would abandon a TLS handshake that the next read must repeat.
		if b.canceled != nil {
			ctx = context.WithoutCancel(ctx)
		}
		ctx, cancel := r.sendContext(ctx)
		defer cancel()
		exec(ctx, b)
	})
}

// readWithRole sends cmds and HELLO on one connection.
func readWithRole(ctx context.Context, pipe redis.Pipeliner, cmds ...redis.Cmder) role {
	hello := redis.NewCmd(ctx, "hello")
	if !execReads(ctx, pipe, append(slices.Clip(cmds), hello)) {
		return roleUnknown
	}
	return roleOf(hello)
}

// execReads sends cmds in a pipeline. If a hook blocks them, it gives each the hook's error, and returns false.
func execReads(ctx context.Context, pipe redis.Pipeliner, cmds []redis.Cmder) bool {
	for _, cmd := range cmds {
		cmd.SetErr(nil) // of an earlier attempt
	}
	_ = pipe.BatchProcess(ctx, cmds...) // only queues them
	hasFailed := func(cmd redis.Cmder) bool { return cmd.Err() != nil }
	if _, err := pipe.Exec(ctx); err != nil && !slices.ContainsFunc(cmds, hasFailed) {
		for _, cmd := range cmds {
			cmd.SetErr(err)
		}
		return false
	}
	return true
}
