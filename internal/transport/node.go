package transport

import (
	"context"
	"errors"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// node implements script.Node.
type node struct {
	transport *Transport
	client    redis.UniversalClient
}

// Primaries implements script.Transport.
func (t *Transport) Primaries(ctx context.Context) (nodes []script.Node, err error) {
	if t.cluster == nil {
		return []script.Node{node{t, t.rdb}}, nil
	}
	var mu sync.Mutex
	err = t.ReadWith(ctx, func() error {
		nodes = nil
		return t.cluster.ForEachMaster(ctx, func(_ context.Context, client *redis.Client) error {
			mu.Lock()
			defer mu.Unlock()
			nodes = append(nodes, node{t, client})
			return nil
		})
	})
	return nodes, err
}

// CheckRole implements script.Node.
func (n node) CheckRole(ctx context.Context) error {
	t := n.transport
	if t.knownRole() == roleHidden {
		return nil
	}
	hello := func(ctx context.Context) error { return t.read(ctx, "", redis.NewCmd(ctx, "hello")) } // only a cluster needs a key
	if err := t.avoidDeadConns(ctx, "", hello); errors.Is(err, errDemoted) {
		return WrapError(t.diagnose(ctx, err))
	}
	return nil // the reads that follow report any other failure
}

// Size implements script.Node.
func (n node) Size(ctx context.Context) (size int64, err error) {
	err = n.transport.ReadWith(ctx, func() (err error) {
		size, err = Send(ctx, n.client, func(to redis.Cmdable) *redis.IntCmd { return to.DBSize(ctx) }).Result()
		return err
	})
	return size, err
}

// Scan implements script.Node.
func (n node) Scan(ctx context.Context, cursor uint64, pattern string, count int64) (page script.Page, err error) {
	err = n.transport.ReadWith(ctx, func() (err error) {
		page.Keys, page.Next, err = Send(ctx, n.client, func(to redis.Cmdable) *redis.ScanCmd { return to.Scan(ctx, cursor, pattern, count) }).Result()
		return Named("scan", err)
	})
	return page, err
}

// Pipeline implements script.Node.
func (n node) Pipeline(ctx context.Context, queries []script.Query) ([]script.Value, error) {
	values := make([]script.Value, len(queries))
	err := n.transport.ReadWith(ctx, func() error {
		cmds := make([]redis.Cmder, len(queries))
		for i, q := range queries {
			cmds[i] = commandFor(ctx, q)
		}
		pipe := n.client.Pipeline()
		_ = pipe.BatchProcess(ctx, cmds...) // only queues them
		_, err := pipe.Exec(ctx)
		for i, cmd := range cmds {
			values[i] = valueOf(queries[i], cmd)
			if cmd.Err() != nil { // otherwise err is that of a hook, which has blocked all commands
				values[i].IsNil, values[i].HasFailed, err = IsNil(cmd.Err()), !IsNil(cmd.Err()), nil
			}
		}
		return err
	})
	return values, err
}
