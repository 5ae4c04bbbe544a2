package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

const (
	// sampledRanges is how many equal ranges of slots are probed if the cluster doesn't reveal its layout.
	sampledRanges = 128
	// maxNames is how many names are tried to find a key for each primary. It misses a primary with a single slot
	// once in nine million runs.
	maxNames = 16 * keys.Slots
	// namesForOneSlot is after how many names in the same slot the client's prefix is taken to have a hash tag.
	namesForOneSlot = 8
)

// layout assigns each slot to a group. One probe per group covers the cluster.
type layout [keys.Slots]int16

// layoutOf groups slots by their primary. The slots without one are group 0.
func layoutOf(ranges []redis.ClusterSlot) *layout {
	var l layout
	groups := make(map[string]int16)
	for _, r := range ranges {
		if len(r.Nodes) == 0 {
			continue
		}
		primary := r.Nodes[0].Addr
		if groups[primary] == 0 {
			groups[primary] = int16(len(groups) + 1)
		}
		for slot := max(r.Start, 0); slot <= min(r.End, keys.Slots-1); slot++ {
			l[slot] = groups[primary]
		}
	}
	return &l
}

// sampledLayout groups slots into equal ranges.
func sampledLayout() *layout {
	var l layout
	for slot := range l {
		l[slot] = int16(slot * sampledRanges / keys.Slots)
	}
	return &l
}

// cover returns one unique key for each group that the client's names can reach. toKey maps a name to its key.
func (l *layout) cover(toKey func(name string) (string, error)) ([]string, error) {
	missing := make(map[int16]bool)
	for _, group := range l {
		missing[group] = true
	}
	var found []string
	base, firstSlot, oneSlot := probeName()+":", 0, true
	for i := 0; i < maxNames && len(missing) > 0 && (!oneSlot || i < namesForOneSlot); i++ {
		key, err := toKey(base + strconv.Itoa(i))
		if err != nil {
			return nil, err
		}
		slot := keys.Slot(key)
		if i == 0 {
			firstSlot = slot
		}
		oneSlot = oneSlot && slot == firstSlot
		if missing[l[slot]] {
			delete(missing, l[slot])
			found = append(found, key)
		}
	}
	return found, nil
}

// probeName returns a name that no lock has.
func probeName() string { return "holdfast-ping:" + uuid.NewString() }

// readLayout returns the cluster's layout. If it can't be read, exact is false and the layout is a sample.
func (c checkup) readLayout(ctx context.Context) (l *layout, exact bool) {
	var seemsClosed bool // read it only if query returns nil; otherwise the function may still be running
	ranges, err := query(ctx, c, func(ctx context.Context) ([]redis.ClusterSlot, error) {
		if cluster, ok := c.transport.Bare().(*redis.ClusterClient); ok {
			// This reloads the client's view and waits for it, so that a former primary isn't examined.
			if err := cluster.ForEachMaster(ctx, func(context.Context, *redis.Client) error { return nil }); err != nil {
				return nil, err
			}
		}
		ranges, err := c.transport.Redis().ClusterSlots(ctx).Result()
		if seemsClosed = c.svc.Runner.IsCluster && errors.Is(err, redis.ErrClosed); seemsClosed {
			return nil, nil // the cluster client has retried with pauses, and query would repeat those
		}
		return ranges, err
	})
	if err != nil || seemsClosed { // if it also affects locks, the probes report it
		return sampledLayout(), false
	}
	return layoutOf(ranges), true
}

// probeKeys returns a key on each primary that can get this client's locks, and one in a slot without a primary
// if there is such a slot.
func (c checkup) probeKeys(ctx context.Context) ([]string, error) {
	if !c.svc.Runner.IsCluster {
		key, err := c.svc.Key(probeName())
		return []string{key}, err
	}
	l, exact := c.readLayout(ctx)
	found, err := l.cover(c.svc.Key)
	if err != nil || exact {
		return found, err
	}
	var distinct []string
	seen := make(map[string]bool)
	for _, key := range found {
		if addr := c.svc.Runner.Server(key).NodeAddr(); !seen[addr] {
			seen[addr] = true
			distinct = append(distinct, key)
		}
	}
	return distinct, nil
}

// primary returns the client for commands without a key to the primary that serves key, and its options. They are
// nil if a wrapper hides them.
func (c checkup) primary(ctx context.Context, key string) (redis.UniversalClient, *redis.Options, error) {
	switch bare := c.transport.Bare().(type) {
	case *redis.Client:
		return c.transport.Redis(), bare.Options(), nil
	case *redis.ClusterClient:
		node, err := query(ctx, c, func(ctx context.Context) (*redis.Client, error) { return bare.MasterForKey(ctx, key) })
		if err != nil {
			return nil, nil, err
		}
		return node, node.Options(), nil
	}
	return c.transport.Redis(), nil, nil
}

// wrongClient returns a permanent error if err is a redirection that this client can't follow, and nil otherwise.
func (c checkup) wrongClient(err error) error {
	reply, isReply := errors.AsType[redis.Error](err)
	if c.svc.Runner.IsCluster || !isReply || !strings.HasPrefix(reply.Error(), "MOVED ") {
		return nil
	}
	return fmt.Errorf("%w: the server is one node of a cluster: %w", errs.ErrDenied, reply)
}

// checkTopology checks that the server is a primary, and that the client is of the kind that it needs.
func (c checkup) checkTopology(ctx context.Context, srv server) Check {
	switch {
	case srv.mode() == "sentinel":
		err := fmt.Errorf("%w: the server is a sentinel", errs.ErrDenied)
		return problem(Topology, Failed, err, "use a redis+sentinel:// URL or a failover client")
	case srv.isReplica(): // even if it accepts writes: the clients of its primary don't see its locks
		return problem(Topology, Failed, fmt.Errorf("%w: the server is a replica", errs.ErrUnavailable), c.replicaAdvice())
	case c.svc.Runner.IsCluster:
		return passed(Topology, "a cluster; every primary that can get a lock was checked")
	case srv.mode() == "cluster":
		return c.checkLoneNode(ctx, srv)
	}
	return passed(Topology, "one primary")
}

// checkLoneNode checks a cluster node for a client that doesn't follow redirections. Locks work only if the node
// serves every slot that the client's names can reach.
func (c checkup) checkLoneNode(ctx context.Context, srv server) Check {
	l, _ := c.readLayout(ctx)
	probes, err := l.cover(c.svc.Key)
	if err != nil {
		return problem(Topology, Failed, err, "make the name mapper return valid keys")
	}
	calls := make([]script.Call, len(probes))
	for i, key := range probes {
		calls[i] = script.NewCall(commandsScript, []string{key})
	}
	replies, err := query(ctx, c, func(ctx context.Context) ([]script.Reply, error) {
		return c.svc.Runner.Batch(ctx, calls, 0), nil
	})
	if err != nil {
		return blame(err)
	}
	for _, reply := range replies {
		if reply.Err != nil {
			return blame(cmp.Or(c.wrongClient(reply.Err), reply.Err))
		}
	}
	if srv.hello.Field("mode") == "standalone" { // Envoy's INFO says cluster, whatever is behind it
		return passed(Topology, "one address that serves all of this client's keys")
	}
	return advised(Topology, "a cluster node that serves all of this client's slots, until one of them moves", useClusterClient)
}
