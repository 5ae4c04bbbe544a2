package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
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
	var byAddr map[string]*redis.Client
	if err := t.ReadWith(ctx, func() (err error) {
		byAddr, err = t.reloadPrimaries(ctx)
		return err
	}); err != nil {
		return nil, err
	}
	if len(byAddr) == 0 {
		return nil, fmt.Errorf("%w: a node of the cluster knows no primary; check that the addresses belong to the cluster", errs.ErrUnavailable)
	}
	for _, addr := range slices.Sorted(maps.Keys(byAddr)) {
		nodes = append(nodes, node{t, byAddr[addr]})
	}
	return nodes, nil
}

// ServeAllSlots implements script.Node. Unlike CLUSTER SHARDS, CLUSTER SLOTS always has the slots of a failed primary.
func (n node) ServeAllSlots(ctx context.Context, nodes []script.Node) (bool, error) {
	ranges, err := n.client.ClusterSlots(ctx).Result() //nolint:staticcheck // see above
	if err != nil {
		return false, WrapError(err)
	}
	addrs := make(map[string]bool)
	for _, other := range nodes {
		addrs[other.(node).client.(*redis.Client).NodeAddress()] = true
	}
	_, port, _ := net.SplitHostPort(n.client.(*redis.Client).Options().Addr) // it was dialed
	addrs[":"+port] = true                                                   // a node may not know its own host
	isElsewhere := func(r redis.ClusterSlot) bool { return len(r.Nodes) == 0 || !addrs[r.Nodes[0].Addr] }
	return len(ranges) > 0 && !slices.ContainsFunc(ranges, isElsewhere), nil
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
