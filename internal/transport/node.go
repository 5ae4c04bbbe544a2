package transport

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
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
	err = t.ReadWith(ctx, func() error {
		var primaries atomic.Int32
		if err := t.cluster.ForEachMaster(ctx, func(context.Context, *redis.Client) error {
			primaries.Add(1)
			return nil
		}); err != nil {
			return err
		}
		nodes, err = t.slotOwners(ctx, int(primaries.Load()))
		return err
	})
	return nodes, err
}

// slotOwners returns the primaries that have a slot, of which there are at most the given number. go-redis also lists those
// without one, such as a dead primary that was replaced. It sends nothing once the slot map is loaded.
func (t *Transport) slotOwners(ctx context.Context, most int) (owners []script.Node, _ error) {
	const slots = 16384
	var isSeen [slots]bool
	for i, seen := 0, 0; seen < slots && len(owners) < most; i++ {
		key := strconv.Itoa(i)
		if slot := keys.Slot(key); !isSeen[slot] {
			isSeen[slot], seen = true, seen+1
			client, err := t.cluster.MasterForKey(ctx, key)
			if err != nil {
				return nil, err
			}
			if owner := script.Node(node{t, client}); !slices.Contains(owners, owner) {
				owners = append(owners, owner)
			}
		}
	}
	return owners, nil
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
