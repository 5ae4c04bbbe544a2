package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// node implements script.Node.
type node struct {
	transport *Transport
	client    redis.UniversalClient
	addr      string
	isRouted  bool // go-redis sends it the commands of a slot
}

// Primaries implements script.Transport.
func (t *Transport) Primaries(ctx context.Context) (nodes []script.Node, err error) {
	if t.cluster == nil {
		return []script.Node{node{t, t.rdb, "", true}}, nil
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
	routed := t.routedPrimaries(ctx, len(byAddr))
	for _, isRouted := range []bool{true, false} {
		for _, addr := range slices.Sorted(maps.Keys(byAddr)) {
			if routed[addr] == isRouted {
				nodes = append(nodes, node{t, byAddr[addr], addr, isRouted})
			}
		}
	}
	return nodes, nil
}

// routedPrimaries returns the addresses to which go-redis sends the slots, of which there are at most the given number. With
// CLUSTER SHARDS it also lists primaries without a slot, such as a dead one that was replaced.
func (t *Transport) routedPrimaries(ctx context.Context, most int) map[string]bool {
	var isSeen [keys.Slots]bool
	routed := make(map[string]bool)
	for i, seen := 0, 0; seen < keys.Slots && len(routed) < most; i++ {
		key := strconv.Itoa(i)
		if slot := keys.Slot(key); !isSeen[slot] {
			isSeen[slot], seen = true, seen+1
			if client, err := t.cluster.MasterForKey(ctx, key); err == nil { // otherwise its primary has failed
				routed[client.Options().Addr] = true
			}
		}
	}
	return routed
}

// MayOwnSlots implements script.Node.
func (n node) MayOwnSlots() bool { return n.isRouted }

// Covers implements script.Node. Unlike CLUSTER SHARDS, CLUSTER SLOTS always has the slots of a failed primary.
func (n node) Covers(ctx context.Context, nodes []script.Node) (script.Coverage, error) {
	ranges, err := n.client.ClusterSlots(ctx).Result()
	if err != nil {
		return script.SomeSlots, WrapError(err)
	}
	addrs := make(map[string]bool)
	for _, other := range nodes {
		addrs[other.(node).client.(*redis.Client).NodeAddress()] = true
	}
	_, port, _ := net.SplitHostPort(n.client.(*redis.Client).Options().Addr) // it was dialed
	addrs[":"+port] = true                                                   // a node may not know its own host
	isElsewhere := func(r redis.ClusterSlot) bool { return len(r.Nodes) == 0 || !addrs[r.Nodes[0].Addr] }
	hasNoAddr := func(r redis.ClusterSlot) bool { return len(r.Nodes) > 0 && strings.HasSuffix(r.Nodes[0].Addr, ":0") }
	switch {
	case slices.ContainsFunc(ranges, hasNoAddr): // another node has taken its address
		return script.OwnerIsLost, nil
	case len(ranges) == 0 || slices.ContainsFunc(ranges, isElsewhere):
		return script.SomeSlots, nil
	}
	return script.AllSlots, nil
}

// CheckRole implements script.Node.
func (n node) CheckRole(ctx context.Context) error {
	t := n.transport
	if t.knownRole() == roleHidden {
		return nil
	}
	hello := func(ctx context.Context) error { return t.read(ctx, "", newPlainCommand(ctx, "hello")) } // only a cluster needs a key
	if err := t.avoidDeadConns(ctx, "", hello); errors.Is(err, errDemoted) {
		return WrapError(t.diagnose(ctx, err))
	}
	return nil // the reads that follow report any other failure
}

// Addr implements script.Node.
func (n node) Addr() string { return n.addr }

// Size implements script.Node.
func (n node) Size(ctx context.Context) (size int64, err error) {
	err = n.read(ctx, func() (err error) {
		size, err = Send(ctx, n.client, func(to redis.Cmdable) *redis.IntCmd { return to.DBSize(ctx) }).Result()
		return err
	})
	return size, err
}

// SeeksByPrefix implements script.Node. Only INFO names Kvrocks, but a user of Redis may lack that permission, and each
// refusal would be logged. So HELLO comes first, whose reply has a connection ID on Redis and Valkey.
//
// A cluster of Kvrocks doesn't count: it would seek in every slot, and take a wildcard in braces for a hash tag.
func (n node) SeeksByPrefix(ctx context.Context) (isKvrocks bool, err error) {
	err = n.read(ctx, func() error {
		cmd := SendArgs(ctx, n.client, "hello")
		if hello := HelloOf(cmd); cmd.Err() != nil || hello.Field("id") != "" || hello.Field("mode") == "cluster" {
			return cmd.Err()
		}
		info, err := Send(ctx, n.client, func(to redis.Cmdable) *redis.StringCmd { return to.Info(ctx, "server") }).Result()
		isKvrocks = strings.Contains(info, "kvrocks_version:")
		return err
	})
	if err != nil && (classify(err) == retryable || script.IsTimeout(err) || script.IsBrokenConn(err)) {
		return false, err
	}
	return isKvrocks, nil // a proxy or a hook may refuse either command
}

// Scan implements script.Node.
func (n node) Scan(ctx context.Context, cursor uint64, pattern string, count int64) (page script.Page, err error) {
	err = n.read(ctx, func() (err error) {
		page.Keys, page.Next, err = Send(ctx, n.client, func(to redis.Cmdable) *redis.ScanCmd { return to.Scan(ctx, cursor, pattern, count) }).Result()
		return Named("scan", err)
	})
	return page, err
}

// Pipeline implements script.Node.
func (n node) Pipeline(ctx context.Context, queries []script.Query) ([]script.Value, error) {
	values := make([]script.Value, len(queries))
	err := n.read(ctx, func() error {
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
