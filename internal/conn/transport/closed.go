package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// redis.ErrClosed doesn't prove that the client is closed, but callers stop for good when they see it. An open client returns it too:
//
//   - for a connection that go-redis closes during its handshake, because a sentinel has announced a new primary, or a streaming
//     provider of credentials has failed
//   - for a node that go-redis has collected, a minute after the node left the cluster's slot map
//
// So the command is sent again. A closed client fails each time and at once, whatever hooks and wrappers it has. CheckClosed can't
// tell the cases apart: a closed client seems open behind a hook that looks at the context first, or if it never loaded its slot map.
//
// The error precedes the write of a command, unless the command had several attempts, in a cluster client's pipeline or behind a
// hook that retries. A script that may have run is never sent again here. It counts as a lost reply; see result.

// maxResendsAfterClosed is how often one failover can make go-redis switch, and each switch can close a handshake: to the new
// primary, to the old primary because of a dial that began before the failover, and back again.
const maxResendsAfterClosed = 3

// resendAfterClosed calls send again while it returns redis.ErrClosed, up to the limit. send must be safe to repeat.
func resendAfterClosed(send func() error) error {
	err := send()
	for left := maxResendsAfterClosed; left > 0 && errors.Is(err, redis.ErrClosed); left-- {
		err = send()
	}
	return err
}

// mayResendAfterClosed reports whether all commands have failed with redis.ErrClosed, and none can have changed anything.
func mayResendAfterClosed(cmds []redis.Cmder) bool {
	mayHaveRun := func(cmd redis.Cmder) bool {
		script, ok := cmd.(*command)
		return ok && script.possibleRuns() > 0
	}
	return allFailedWith(cmds, redis.ErrClosed) && !slices.ContainsFunc(cmds, mayHaveRun)
}

// rerouteAfterClosed returns the server to which b is sent again. On a cluster it looks up the node of key, and makes b bypass
// the cluster client, whose own retries would delay the report of a closed client. It returns nil if no node has the key any
// more, and then leaves the commands with that error.
//
// A batch that was redirected goes back to the node that the slot map names. A second redirection then costs the call an attempt.
func (t *Transport) rerouteAfterClosed(s *server, key string, b *batch) *server {
	if t.cluster == nil || s.node == nil {
		return s
	}
	if b.isAside { // it is about that node
		return nil
	}
	node, err := t.cluster.MasterForKey(task.CanceledContext, key)
	if err != nil {
		for _, cmd := range b.cmds {
			cmd.SetErr(err)
		}
		return nil
	}
	b.needsNode = true
	return t.serverAt(node)
}

// masterFor returns the primary of key in a cluster. It blocks while go-redis loads the first slot map.
func (t *Transport) masterFor(ctx context.Context, key string) (node *redis.Client, err error) {
	err = resendAfterClosed(func() (err error) {
		node, err = t.cluster.MasterForKey(ctx, key)
		return err
	})
	return node, err
}

// read is Transport.ReadWith for the commands of a scan, which can outlast its node's place in a cluster.
func (n node) read(ctx context.Context, read func() error) error {
	t := n.transport
	err := t.ReadWith(ctx, read)
	client, isNode := n.client.(*redis.Client)
	if t.cluster == nil || !isNode || !errors.Is(err, redis.ErrClosed) {
		return err
	}
	// A closed cluster client keeps its last slot map.
	if addr := client.Options().Addr; t.loadPrimaries(ctx)[addr] != client {
		return fmt.Errorf("%w: the node %s has left the cluster during the scan", errs.ErrUnavailable, addr)
	}
	return err
}
